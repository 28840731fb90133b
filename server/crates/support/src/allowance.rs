//! Limits the memory that parsers take on the current thread. They announce what they are about to
//! allocate, because the length of a text says little about the size of its tree.
//!
//! It is no argument of the parsers, since `HttpSettings::parse_body` is public and takes only a text.

use std::cell::{Cell, RefCell};

/// A JSON value or key, with the copies that a request makes of it.
const JSON_VALUE_BYTES: usize = 250;
/// One node of a B-tree.
const JSON_OBJECT_BYTES: usize = 700;

/// The min amount by which a limit is raised.
const STEP_BYTES: usize = 1 << 20;

type Extend = Box<dyn Fn(usize) -> bool>;

thread_local! {
    static EXTEND: RefCell<Option<Extend>> = const { RefCell::new(None) };
    static LIMIT: Cell<usize> = const { Cell::new(usize::MAX) };
    static SPENT: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
}

#[derive(Debug, thiserror::Error)]
#[error("the text needs more memory than is reserved for it")]
pub struct LimitExceeded;

/// Returns the peak number of bytes that `work` has announced, and its result unless they exceed
/// the limit. The limit rises for as long as `extend` grants more bytes.
pub fn within<T>(
    limit: usize,
    extend: impl Fn(usize) -> bool + 'static,
    work: impl FnOnce() -> T,
) -> (usize, Option<T>) {
    struct Lift;
    impl Drop for Lift {
        fn drop(&mut self) {
            LIMIT.set(usize::MAX);
            EXTEND.set(None);
        }
    }
    let _lift = Lift;
    LIMIT.set(limit);
    EXTEND.set(Some(Box::new(extend)));
    SPENT.set(0);
    PEAK.set(0);
    let result = work();
    (PEAK.get(), (PEAK.get() <= LIMIT.get()).then_some(result))
}

/// After one failure all further calls fail. Outside [`within`] none does.
pub fn spend(bytes: usize) -> Result<(), LimitExceeded> {
    let spent = SPENT.get().saturating_add(bytes);
    let peak = PEAK.get().max(spent);
    SPENT.set(spent);
    PEAK.set(peak);
    if peak > LIMIT.get() {
        let more = (peak - LIMIT.get()).max(STEP_BYTES);
        let extend = EXTEND
            .take()
            .filter(|extend| extend(more))
            .ok_or(LimitExceeded)?;
        EXTEND.set(Some(extend));
        LIMIT.set(LIMIT.get() + more);
    }
    Ok(())
}

/// Announces the `serde_json::Value` of this text.
pub fn spend_on_json(text: &str) -> Result<(), LimitExceeded> {
    let mut bytes = 0;
    let mut is_in_string = false;
    let mut rest = text.as_bytes();
    while let [byte, following @ ..] = rest {
        rest = following;
        match (byte, is_in_string) {
            (b'"', _) => is_in_string = !is_in_string,
            (b'\\', true) => rest = rest.get(1..).unwrap_or_default(),
            (b'{', false) => bytes += JSON_OBJECT_BYTES,
            (b'[' | b',' | b':', false) => bytes += JSON_VALUE_BYTES,
            _ => {}
        }
    }
    spend(bytes)
}

/// When dropped, returns the bytes that were spent since its creation.
pub struct Scope(usize);

impl Scope {
    pub fn begin() -> Self {
        Self(SPENT.get())
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        SPENT.set(self.0);
    }
}
