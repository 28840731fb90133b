//! The switch of `cargo xtask sim mutants`, which inserts calls of these functions into a copy of
//! this crate. At most one mutant is on, for the thread that runs the trial.

use std::cell::{Cell, RefCell};

thread_local! {
    static ACTIVE: Cell<Option<usize>> = const { Cell::new(None) };
    /// By mutant: whether it would have had an effect. Kept only while none is on.
    static REACHED: RefCell<Vec<bool>> = const { RefCell::new(Vec::new()) };
}

/// Turns one mutant on, or none.
pub fn activate(mutant: Option<usize>) {
    ACTIVE.set(mutant);
}

/// The mutants that would have changed a value or skipped a statement since the last call. With any
/// other mutant, the run would have been the same.
#[must_use]
pub fn take_reached() -> Vec<usize> {
    let reached = REACHED.take().into_iter().enumerate();
    reached
        .filter_map(|(mutant, is_reached)| is_reached.then_some(mutant))
        .collect()
}

/// Whether this mutant is on. Call it only where the mutant would have an effect.
#[must_use]
pub fn is_on(mutant: usize) -> bool {
    if let Some(active) = ACTIVE.get() {
        return active == mutant;
    }
    REACHED.with_borrow_mut(|reached| {
        reached.resize(reached.len().max(mutant + 1), false);
        reached[mutant] = true;
    });
    false
}

/// The condition's value, or its opposite under this mutant.
#[must_use]
pub fn negate(mutant: usize, value: bool) -> bool {
    value != is_on(mutant)
}

/// The condition's value, or `forced` under this mutant.
#[must_use]
pub fn force(mutant: usize, forced: bool, value: bool) -> bool {
    if value == forced {
        return value;
    }
    negate(mutant, value)
}
