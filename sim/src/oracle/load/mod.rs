//! Oracles of a site under load. They apply to schedules with `load`.

pub(super) mod fair_goodput;
pub(super) mod goodput_recovery;
pub(super) mod harmless_distance;
pub(super) mod harmless_load;
pub(super) mod sustained_goodput;

#[cfg(test)]
mod tests;
