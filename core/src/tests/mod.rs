//! The protocol's rules, one by one, against a single server. The test controls its store, peers, links
//! and clock.

mod adhoc;
mod backlog;
mod calls;
mod cleanup;
mod deadlines;
mod drivers;
mod effects;
mod fast_path;
mod fixtures;
mod formation;
mod invariants;
mod jobs;
mod joining;
mod kills;
mod known_contexts;
mod large_clusters;
mod large_sites;
mod laws;
mod leave;
mod load;
mod overdue;
mod overtaken;
mod propagation;
mod races;
mod rebootstrap;
mod roster;
mod settings_limits;
mod singleton;
mod splits;
mod store;
mod take_over;
mod unknown_fields;
mod unknown_outcomes;
mod world;
mod writing;
