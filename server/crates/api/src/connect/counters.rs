//! What the gateway counts for the metrics.

use super::grpc::Code;
use doyen_support::lock::lock;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

/// The highest status code of gRPC.
const CODE_MAX: u8 = Code::Unauthenticated as u8;

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) connections: AtomicU64,
    pub(crate) request_bytes: AtomicU64,
    pub(crate) response_bytes: AtomicU64,
    calls: Mutex<BTreeMap<(&'static str, u8), u64>>,
}

impl Counters {
    /// The calls that have ended, by method and status code. The count of successful queries is
    /// present even if it is zero.
    pub(crate) fn calls(&self) -> BTreeMap<(&'static str, u8), u64> {
        let mut calls = lock(&self.calls).clone();
        calls.entry(("ExecutePlan", 0)).or_default();
        calls
    }
}

/// Counts a call when it is dropped: as cancelled, unless it got a status.
pub(super) struct CountedCall {
    counters: Arc<Counters>,
    method: &'static str,
    code: u8,
}

impl CountedCall {
    pub(super) fn begin(counters: &Arc<Counters>, method: &'static str) -> Self {
        Self {
            counters: Arc::clone(counters),
            method,
            code: Code::Cancelled as u8,
        }
    }

    pub(super) fn end(mut self, code: u8) {
        self.code = code.min(CODE_MAX);
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        let mut calls = lock(&self.counters.calls);
        *calls.entry((self.method, self.code)).or_default() += 1;
    }
}
