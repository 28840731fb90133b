//! Rate-limits the warnings that unauthenticated peers can cause, so that they cannot fill a disk.

use std::sync::Mutex;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_secs(1);
/// How many different causes are logged within one pause.
const CAUSES_MAX: usize = 4;

/// Lets one warning of a cause through per second, and counts the others. Peers redial once a
/// second, so with one limit for all causes, one peer could hide another's warning for ever.
#[derive(Debug, Default)]
pub struct Quiet {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    written: Vec<(String, Instant)>,
    left_out: u64,
}

impl Quiet {
    /// If a warning may be logged now, returns how many were suppressed since the last.
    pub fn admit(&self, cause: &str) -> Option<u64> {
        self.admit_at(Instant::now(), cause)
    }

    fn admit_at(&self, now: Instant, cause: &str) -> Option<u64> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let written = &mut state.written;
        written.retain(|(_, at)| now.saturating_duration_since(*at) < PAUSE);
        if written.len() >= CAUSES_MAX || written.iter().any(|(known, _)| known == cause) {
            state.left_out = state.left_out.saturating_add(1);
            return None;
        }
        written.push((cause.to_owned(), now));
        Some(std::mem::take(&mut state.left_out))
    }

    /// Writes a warning, if one may be written.
    pub(crate) fn warn(&self, text: &str) {
        self.warn_of(text, text);
    }

    /// Like `warn`, for a text that varies within one cause, as by a port number.
    pub(crate) fn warn_of(&self, cause: &str, text: &str) {
        if let Some(left_out) = self.admit(cause) {
            tracing::warn!(left_out, "{text}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_suppressed_warnings() {
        let quiet = Quiet::default();
        let start = Instant::now();
        let admit = |ms| quiet.admit_at(start + Duration::from_millis(ms), "garbage");
        assert_eq!(
            [0, 10, 20, 1_001].map(admit),
            [Some(0), None, None, Some(2)]
        );
    }

    #[test]
    fn each_cause_has_its_own_limit() {
        let quiet = Quiet::default();
        let start = Instant::now();
        let admit = |ms, cause| quiet.admit_at(start + Duration::from_millis(ms), cause);
        for ms in [0, 1_002, 2_004] {
            assert_eq!(admit(ms, "it does not use TLS"), Some(0));
            assert_eq!(admit(ms + 300, "invalid peer certificate"), Some(0));
        }
    }

    #[test]
    fn number_of_causes_is_limited() {
        let quiet = Quiet::default();
        let now = Instant::now();
        let written = (0..100).filter_map(|cause| quiet.admit_at(now, &cause.to_string()));
        assert_eq!(written.count(), CAUSES_MAX);
    }
}
