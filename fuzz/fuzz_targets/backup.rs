//! Fuzzes [`doyen_fuzz::backup`].
#![cfg_attr(feature = "libfuzzer", no_main)]

doyen_fuzz::target!(backup);
