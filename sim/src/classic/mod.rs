//! The baseline `classic`: keep-oldest as spark-jobserver has it.
