//! Tokens in the store (rules T). Any server changes them, without a fence.
//!
//! | part | decides |
//! | --- | --- |
//! | [`TokenChange`] | a creation or a revocation |
//! | [`TokenCheck`] | how a server brings its [`TokenList`] up to date |
//! | [`Freshness`] | whether that list may still admit |
//! | [`FileComparison`] | which servers have another token file |
//!
//! A login must not cost a read of the store, and a revocation must reach a server that was off. So
//! each server keeps a list of all stored tokens, and knows how old that list is. The tests run the
//! changes against each other, with a crash or an unknown outcome at every step.

mod change;
mod check;
mod files;
mod freshness;
mod list;
#[cfg(test)]
mod tests;

pub use change::{Selection, TOKENS_MAX, TokenChange, TokenEdit, TokenError, USER_TOKENS_MAX};
pub use check::{FIRST_TOKENS_MAX, TokenCheck};
pub use files::{FileComparison, OtherFiles};
pub use freshness::{CHECK_INTERVAL, FRESH_FOR, Freshness, Standing};
pub use list::TokenList;
