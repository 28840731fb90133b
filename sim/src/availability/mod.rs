//! How available a cluster was during a run, measured in one way for Doyen and for the baseline.
//!
//! A run yields a [`timeline`], for Doyen through an [`observer`]. The [`measures`] are computed
//! from that alone.

pub(crate) mod measures;
pub(crate) mod observer;
pub(crate) mod timeline;
