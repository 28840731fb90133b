//! Spinners, bars and notes on standard error. If that is no terminal, only notes are written, and a line
//! now and then during a long upload.

use doyen_support::text;
use indicatif::{HumanBytes, ProgressBar, ProgressFinish, ProgressStyle};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::io::AsyncRead;

const TICK: Duration = Duration::from_millis(120);
const SPINNER: &str = "{spinner} {elapsed:>3} {wide_msg}";
const BYTES: &str = "{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec}, {eta} left";
const SENT: &str = "{spinner} {elapsed:>3} {msg}: the server stores it";
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// What a command is doing.
#[derive(Default)]
pub(crate) struct Progress {
    bar: RefCell<Option<ProgressBar>>,
    noted: RefCell<BTreeSet<String>>,
}

impl Progress {
    /// Shows this activity until the next one, or until [`Self::clear`].
    pub(crate) fn show(&self, activity: &str) {
        let bar = self.bar();
        bar.set_style(style(SPINNER));
        bar.set_message(activity.replace(char::is_control, " "));
    }

    /// Turns the spinner into a bar that counts the bytes read from `source`.
    pub(crate) fn count<R: AsyncRead + Unpin>(
        &self,
        source: R,
        length: u64,
    ) -> impl AsyncRead + use<R> {
        let bar = self.bar();
        bar.set_style(style(BYTES));
        bar.set_length(length);
        bar.reset();
        let mut last_line = Instant::now();
        tokio_util::io::InspectReader::new(source, move |bytes: &[u8]| {
            bar.inc(bytes.len() as u64);
            if bar.position() == length {
                bar.set_style(style(SENT));
            }
            if bar.is_hidden() && last_line.elapsed() >= LINE_INTERVAL {
                last_line = Instant::now();
                let sent = HumanBytes(bar.position());
                let all = HumanBytes(length);
                text::error(&format!("doyen: {}: {sent} of {all}", bar.message()));
            }
        })
    }

    /// The bytes that [`Self::count`] has counted.
    pub(super) fn counted(&self) -> Option<u64> {
        self.bar.borrow().as_ref().map(ProgressBar::position)
    }

    /// Writes a line that stays, unless it was written before.
    pub(crate) fn note(&self, note: &str) {
        if !self.noted.borrow_mut().insert(note.to_owned()) {
            return;
        }
        let write = || text::error(&format!("doyen: {note}"));
        match self.bar.borrow().as_ref() {
            Some(bar) => bar.suspend(write),
            None => write(),
        }
    }

    /// Lets notes be written again, for the next statement of a prompt.
    pub(crate) fn forget_notes(&self) {
        self.noted.take();
    }

    /// Makes room for the command's output.
    pub(crate) fn clear(&self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }

    fn bar(&self) -> ProgressBar {
        let mut bar = self.bar.borrow_mut();
        let bar = bar.get_or_insert_with(|| {
            let bar = ProgressBar::new_spinner().with_style(style(SPINNER));
            bar.enable_steady_tick(TICK);
            bar.with_finish(ProgressFinish::AndClear)
        });
        bar.clone()
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner())
}
