//! What an operator should know about the lines of a login file that is valid.

/// Further warnings are only counted.
const SHOWN_MAX: usize = 100;

/// No warning quotes a value of the file: it may be a password in the wrong place.
#[derive(Default)]
pub(super) struct Warnings(Vec<(usize, String)>);

impl Warnings {
    pub(super) fn add(&mut self, line: usize, message: impl Into<String>) {
        self.0.push((line, message.into()));
    }

    /// Each as `LINE: MESSAGE`, in the order of the file.
    pub(super) fn finish(mut self) -> Vec<String> {
        self.0.sort();
        self.0.dedup();
        if let Some(&(line, _)) = self.0.get(SHOWN_MAX) {
            let further = self.0.split_off(SHOWN_MAX).len();
            self.add(line, format!("{further} more warnings from here on"));
        }
        let shown = self.0.iter().map(|(line, text)| format!("{line}: {text}"));
        shown.collect()
    }
}
