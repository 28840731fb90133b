//! Properties of Livy's batches, sessions and statements.

pub(super) mod clean_livy_ends;
mod objects;
pub(super) mod ordered_livy_runs;
pub(super) mod truthful_livy_states;
pub(super) mod unique_livy_ids;
