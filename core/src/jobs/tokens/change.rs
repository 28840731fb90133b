//! Creates and revokes tokens (rule T1). Both can be repeated, so an unknown outcome is read again.
//!
//! # Rules
//!
//! **T1** A change reads `token-changes`, then all tokens. It commits under that version and that
//! of `cluster`, and writes `token-changes`. After a refusal or an unknown outcome it reads and
//! decides again. A revocation marks the record, and nothing takes the mark back. A creation
//! deletes records that were revoked or have expired over 30 days ago. A token that came from a
//! file keeps its record until it has expired, because a copy of that file may still have it.

use super::list::{BATCH_MAX, Head, TokenList};
use crate::jobs::sequence::{Host, Sequence};
use crate::records::layout::Layout;
use crate::records::tokens::TokenRecord;
use crate::store::transaction::{CommitOutcome, Transaction, TransactionId};
use crate::time::Stamp;
use std::convert::Infallible;
use std::time::Duration;

/// The maximum number of tokens of a site, with those that are kept after their end. It refuses no
/// revocation.
pub const TOKENS_MAX: usize = 10_000;
/// The same for one user.
pub const USER_TOKENS_MAX: usize = 1_000;
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// A requested change.
#[derive(Clone, Debug)]
pub enum TokenEdit {
    /// Stores a token. If it was revoked, it stays so.
    Add(TokenRecord),
    /// Revokes tokens.
    Revoke {
        /// The tokens to revoke.
        selection: Selection,
        /// The server's token file. The store gets a revoked record for each that is selected.
        file: Vec<TokenRecord>,
    },
}

/// Tokens that have this id and this user. `None` matches all.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// An id, or a whole hash.
    pub id: Option<String>,
    /// The exact name.
    pub user: Option<String>,
}

impl Selection {
    /// Whether it selects this token.
    #[must_use]
    pub fn includes(&self, token: &TokenRecord) -> bool {
        let is_named = |id: &String| id == token.id() || *id == token.sha256;
        self.id.as_ref().is_none_or(is_named)
            && self.user.as_ref().is_none_or(|user| *user == token.user)
    }
}

/// Why a change was not made, or not whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenError {
    /// The store failed until the timeout, and nothing was changed.
    Unavailable(String),
    /// The same after a commit that was made, or still may be.
    InDoubt(String),
    /// The store has this hash with another user, or other rights.
    Differs,
    /// The site has [`TOKENS_MAX`].
    Full,
    /// The user has [`USER_TOKENS_MAX`].
    UserFull,
}

/// The task of one [`TokenEdit`]. It ends with the tokens that the edit names, as they are stored.
pub type TokenChange = Sequence<Infallible, Infallible, Result<Vec<TokenRecord>, TokenError>>;

impl TokenChange {
    /// `id` must be unique.
    #[must_use]
    pub fn new(layout: Layout, edit: TokenEdit, id: TransactionId, timeout: Duration) -> Self {
        Self::of(|host| change(host, layout, edit, id, timeout))
    }
}

struct Plan {
    /// `None` if the store has the change.
    transaction: Option<Transaction>,
    /// `None` if more is to be written after this transaction.
    result: Option<Vec<TokenRecord>>,
}

async fn change(
    host: Host<TokenChange>,
    layout: Layout,
    edit: TokenEdit,
    id: TransactionId,
    timeout: Duration,
) -> Result<Vec<TokenRecord>, TokenError> {
    let deadline = host.now().after(timeout);
    let mut attempt = 0_u64;
    let mut has_written = false;
    loop {
        attempt += 1;
        let reason = match read(&host, &layout).await {
            Err(reason) => reason,
            Ok((head, list)) => {
                let id = TransactionId(format!("{}/{attempt}", id.0));
                let plan = match &edit {
                    TokenEdit::Add(token) => add(&layout, &head, &list, token, id)?,
                    TokenEdit::Revoke { selection, file } => {
                        revoke(&head, &list, selection, file, id)
                    }
                };
                let Some(transaction) = plan.transaction else {
                    return Ok(plan.result.unwrap_or_default());
                };
                match (host.commit(transaction).await, plan.result) {
                    (CommitOutcome::Committed { .. }, Some(result)) => return Ok(result),
                    (CommitOutcome::Committed { .. }, None) => {
                        has_written = true;
                        "more tokens are left".to_owned()
                    }
                    (CommitOutcome::Unknown, _) => {
                        has_written = true;
                        "the outcome of the commit is unknown".to_owned()
                    }
                    (CommitOutcome::Refused { .. }, _) => "concurrent changes conflict".to_owned(),
                    (CommitOutcome::NotSent { reason }, _) => reason,
                }
            }
        };
        if host.now() >= deadline {
            return Err(match has_written {
                true => TokenError::InDoubt(reason),
                false => TokenError::Unavailable(reason),
            });
        }
        host.wait(RETRY_INTERVAL).await;
    }
}

async fn read(host: &Host<TokenChange>, layout: &Layout) -> Result<(Head, TokenList), String> {
    let head = Head::read(host, layout).await?;
    let list = head.read_list(host).await?;
    Ok((head, list))
}

/// A creation also deletes some obsolete records, so they need no task of their own.
fn add(
    layout: &Layout,
    head: &Head,
    list: &TokenList,
    token: &TokenRecord,
    id: TransactionId,
) -> Result<Plan, TokenError> {
    if list.has(&token.sha256) {
        let stored = list.get(&token.sha256);
        let same = stored.filter(|stored| stored.grants_the_same(token));
        return Ok(Plan {
            transaction: None,
            result: Some(vec![same.ok_or(TokenError::Differs)?.clone()]),
        });
    }
    let (obsolete, kept): (Vec<_>, Vec<_>) =
        list.tokens().partition(|old| old.is_obsolete(head.now));
    if kept.iter().filter(|old| old.user == token.user).count() >= USER_TOKENS_MAX {
        return Err(TokenError::UserFull);
    }
    if kept.len() >= TOKENS_MAX {
        return Err(TokenError::Full);
    }
    let result = vec![token.clone()];
    let mut transaction = head.write(list, id, &result);
    for old in obsolete.into_iter().take(BATCH_MAX) {
        transaction = transaction.delete_any(layout.tokens().child(&old.sha256));
    }
    Ok(Plan {
        transaction: Some(transaction),
        result: Some(result),
    })
}

fn revoke(
    head: &Head,
    list: &TokenList,
    selection: &Selection,
    file: &[TokenRecord],
    id: TransactionId,
) -> Plan {
    let only_in_file = file.iter().filter(|token| !list.has(&token.sha256));
    let all = list.tokens().chain(only_in_file);
    let selected: Vec<_> = all.filter(|token| selection.includes(token)).collect();
    let open = selected.iter().filter(|token| token.revoked.is_none());
    let mut open: Vec<_> = open.map(|token| revoked(token, head.now)).collect();
    let is_last = open.len() <= BATCH_MAX;
    open.truncate(BATCH_MAX);
    let result = selected.iter().map(|token| revoked(token, head.now));
    Plan {
        transaction: (!open.is_empty()).then(|| head.write(list, id, &open)),
        result: is_last.then(|| result.collect()),
    }
}

fn revoked(token: &TokenRecord, now: Stamp) -> TokenRecord {
    TokenRecord {
        revoked: token.revoked.or(Some(now)),
        ..token.clone()
    }
}
