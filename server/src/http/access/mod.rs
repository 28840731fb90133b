//! Who may do what.

mod caller;

pub(crate) use caller::Caller;

#[derive(Default)]
pub(crate) struct Access {}
