//! Guided search.
