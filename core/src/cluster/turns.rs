//! Servers that could all do the same thing take turns, so that mostly only one tries. The store's
//! guards decide between those that do, so a turn only spreads attempts.
//!
//! These are all waits and choices that depend on a position or an age:
//!
//! | wait or choice | order | counts | at most |
//! |---|---|---|---|
//! | first bootstrap (F3) | seed list | every earlier seed node: that is the seed nodes' promise | |
//! | bootstrap of a stalled cluster (F4) | seed list | connected seed nodes | 750 ms |
//! | admission of a joiner (F2) | age | reachable members with the store | 5 s |
//! | take-over (S8) | age | the same | 750 ms |
//! | leader (R2), hand-over (S3) | age | the same | no wait |
//! | successor of a holder that leaves without a hand-over (R5) | age | all members, since the record must name one; the others take over from it as from any holder | no wait |
//! | preferred side (R4) | age, or address | all members, since all sides must agree | no wait |

use std::time::Duration;

/// No server waits for more than so many others, however large the cluster is.
const AHEAD_MAX: u32 = 5;

/// The wait of a server that has others `ahead` of it, with one `step` for each.
pub(super) fn wait(step: Duration, ahead: usize) -> Duration {
    let ahead = u32::try_from(ahead).unwrap_or(AHEAD_MAX);
    step.saturating_mul(ahead.min(AHEAD_MAX))
}
