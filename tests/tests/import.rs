//! `doyen import`.
