//! The baseline `classic`.
