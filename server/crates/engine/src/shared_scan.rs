//! Lets threads that need the same expensive scan share one.

use doyen_support::lock::lock;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// The last result, and when its scan began.
pub(super) struct SharedScan<T>(Mutex<Option<(Instant, Arc<T>)>>);

impl<T> SharedScan<T> {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// The result of a scan that began after `asked`. An earlier one could miss a live process.
    pub(super) fn after(&self, asked: Instant, scan: impl FnOnce() -> T) -> Arc<T> {
        let mut last = lock(&self.0);
        last.take_if(|(began, _)| *began <= asked);
        let (_, found) = last.get_or_insert_with(|| (Instant::now(), Arc::new(scan())));
        Arc::clone(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn serves_only_earlier_requests() {
        let shared = SharedScan::new();
        let before = Instant::now();
        std::thread::sleep(Duration::from_millis(20));
        let during = *shared.after(before, Instant::now);
        assert_eq!(*shared.after(before, || before), during);
        assert_eq!(*shared.after(during, || before), before);
    }
}
