//! Tokens in the store (rules T). Any server changes them, without a fence.
//!
//! | part | decides |
//! | --- | --- |
//! | [`TokenChange`] | a creation or a revocation |
//! | [`TokenCheck`] | how a server brings its [`TokenList`] up to date |
//! | [`Freshness`] | whether that list may still admit |
//! | [`FileComparison`] | which servers have another token file |

mod change;
mod check;
mod files;
mod freshness;
mod list;
#[cfg(test)]
mod tests;

pub use change::{Selection, TOKENS_MAX, TokenChange, TokenEdit, TokenError, USER_TOKENS_MAX};
pub use check::{FIRST_TOKENS_MAX, TokenCheck};
pub use files::FileComparison;
pub use freshness::{CHECK_INTERVAL, FRESH_FOR, Freshness, Standing};
pub use list::TokenList;
