//! Spark's cluster deploy mode on a standalone master.
