//! Brings a server's list of tokens up to date (rules T2 to T4).
//!
//! # Rules
//!
//! **T2** A server reads `token-changes` every second, and all tokens if it has changed. A list's
//! age counts from the start of that check, on a clock that includes a suspend. A login waits for a
//! check if the list is older than 3 s, or lacks its token. Only while checks fail does an older
//! list admit, up to `stored-tokens-max-age`. A token that the store has a record of is decided by
//! that record. Any other token of the token file is admitted once one check has succeeded.
//!
//! **T3** A check that finds neither `token-changes` nor a token stores those of
//! `first-token-file`, in one transaction. `token-changes` is never deleted.
//!
//! **T4** A server remembers the revocations that it has seen, also across restarts. If a check
//! lacks one, the list keeps it, and the server stores it again.

use super::list::{BATCH_MAX, Head, TokenList};
use crate::jobs::sequence::{Host, Sequence};
use crate::records::layout::Layout;
use crate::records::tokens::TokenRecord;
use crate::store::transaction::{CommitOutcome, TransactionId};
use crate::time::Stamp;
use std::convert::Infallible;
use std::sync::Arc;

/// The first tokens of a site are stored together or not at all.
pub const FIRST_TOKENS_MAX: usize = BATCH_MAX;
/// How often one check tries to store lost revocations, if other changes come first.
const ATTEMPTS_MAX: usize = 3;

/// One check. It ends with a list that has every change which was acknowledged before the check
/// began, or with the store's error.
pub type TokenCheck = Sequence<Infallible, Infallible, Result<Arc<TokenList>, String>>;

impl TokenCheck {
    /// `known` is the result of the last check. `first` are the tokens for a store that never had
    /// any. `id` must be unique.
    #[must_use]
    pub fn new(
        layout: Layout,
        known: Arc<TokenList>,
        first: Vec<TokenRecord>,
        id: TransactionId,
    ) -> Self {
        Self::of(|host| check(host, layout, known, first, id))
    }
}

async fn check(
    host: Host<TokenCheck>,
    layout: Layout,
    known: Arc<TokenList>,
    mut first: Vec<TokenRecord>,
    id: TransactionId,
) -> Result<Arc<TokenList>, String> {
    let mut head = Head::read(&host, &layout).await?;
    let is_unchanged = head.last_change.is_some() && head.last_change == known.last_change;
    if is_unchanged && known.lost_revocations == 0 {
        return Ok(known);
    }
    let mut list = head.read_list(&host).await?;
    first.retain(|token| known.revoked().all(|old| old.sha256 != token.sha256));
    // A backup is no snapshot: it may have tokens without the record of their change.
    let is_new = head.last_change.is_none() && list.tokens.is_empty() && list.damaged.is_empty();
    if is_new && !first.is_empty() {
        let id = TransactionId(format!("{}/first", id.0));
        host.commit(head.write(&list, id, &first)).await;
        head = Head::read(&host, &layout).await?;
        if head.last_change.is_none() {
            return Err("the first tokens could not be stored".to_owned());
        }
        list = head.read_list(&host).await?;
    }
    let mut lost = lost_revocations(&known, &list, head.now);
    for attempt in 0..ATTEMPTS_MAX {
        let Some(batch) = lost.chunks(BATCH_MAX).next() else {
            break;
        };
        let id = TransactionId(format!("{}/{attempt}", id.0));
        // A starting server changes `cluster` at about this time. After any other outcome, the next
        // check finds out whether it was committed.
        let outcome = host.commit(head.write(&list, id, batch)).await;
        if !matches!(outcome, CommitOutcome::Refused { .. }) {
            break;
        }
        head = Head::read(&host, &layout).await?;
        list = head.read_list(&host).await?;
        lost = lost_revocations(&known, &list, head.now);
    }
    list.lost_revocations = lost.len();
    let lost = lost.into_iter().map(|token| (token.sha256.clone(), token));
    list.tokens.extend(lost);
    Ok(Arc::new(list))
}

/// The revocations that were `known`, and that the store's `list` lacks.
fn lost_revocations(known: &TokenList, list: &TokenList, now: Stamp) -> Vec<TokenRecord> {
    let is_lost = |old: &&TokenRecord| match list.get(&old.sha256) {
        Some(stored) => stored.revoked.is_none(),
        None => !old.is_obsolete(now),
    };
    known.revoked().filter(is_lost).cloned().collect()
}
