//! Progress on standard error: a spinner on a terminal, else a line every ten seconds.

use doyen_support::text;
use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressFinish};
use std::time::{Duration, Instant};

const REDRAW_INTERVAL: Duration = Duration::from_millis(120);
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// Counts records and objects, and shows the counts.
pub(super) struct Progress {
    pub(super) records: u64,
    pub(super) objects: u64,
    pub(super) object_bytes: u64,
    pub(super) activity: &'static str,
    bar: ProgressBar,
    shown: Instant,
}

impl Progress {
    pub(super) fn new(activity: &'static str) -> Self {
        let bar = ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear);
        bar.set_message(activity);
        bar.enable_steady_tick(REDRAW_INTERVAL);
        Self {
            records: 0,
            objects: 0,
            object_bytes: 0,
            activity,
            bar,
            shown: Instant::now(),
        }
    }

    pub(super) fn add_record(&mut self) {
        self.add_records(1);
    }

    pub(super) fn add_records(&mut self, count: usize) {
        self.records += count as u64;
        self.show();
    }

    pub(super) fn add_object(&mut self) {
        self.objects += 1;
        self.show();
    }

    pub(super) fn add_bytes(&mut self, bytes: usize) {
        self.object_bytes += bytes as u64;
        self.show();
    }

    fn show(&mut self) {
        let is_log = self.bar.is_hidden();
        if self.shown.elapsed()
            < if is_log {
                LINE_INTERVAL
            } else {
                REDRAW_INTERVAL
            }
        {
            return;
        }
        self.shown = Instant::now();
        let line = format!(
            "{}: {} records, {} objects, {}",
            self.activity,
            HumanCount(self.records),
            HumanCount(self.objects),
            HumanBytes(self.object_bytes)
        );
        match is_log {
            true => text::error(&format!("doyen: {line}")),
            false => self.bar.set_message(line),
        }
    }
}
