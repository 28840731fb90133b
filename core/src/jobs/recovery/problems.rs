//! The problems of a site, as a list of limited length.

/// More problems than this are counted, not listed.
pub const PROBLEMS_MAX: usize = 100;
const PROBLEM_BYTES_MAX: usize = 500;

/// The problems that a backup or a repair has found so far.
#[derive(Debug, Default)]
pub struct Problems {
    shown: Vec<String>,
    omitted: usize,
}

impl Problems {
    /// Lists or counts one more.
    pub fn add(&mut self, text: &str) {
        if self.shown.len() == PROBLEMS_MAX {
            self.omitted = self.omitted.saturating_add(1);
            return;
        }
        let (kept, cut) = text.split_at(text.floor_char_boundary(PROBLEM_BYTES_MAX));
        let ellipsis = if cut.is_empty() { "" } else { "…" };
        self.shown.push(format!("{kept}{ellipsis}"));
    }

    /// One line for each, and a last one for those that are not listed.
    #[must_use]
    pub fn lines(mut self) -> Vec<String> {
        if self.omitted > 0 {
            self.shown.push(format!("and {} more", self.omitted));
        }
        self.shown
    }
}
