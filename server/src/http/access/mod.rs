//! Who may do what.

#[derive(Default)]
pub(crate) struct Access {}
