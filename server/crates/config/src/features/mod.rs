//! One module for each feature: its keys, and how they are read and checked.

pub mod access;
pub mod application_files;
pub mod callbacks;
pub(crate) mod cleanup;
pub mod cluster_mode;
pub mod connect;
pub mod data;
pub(crate) mod downing;
pub mod driver_access;
pub mod engine_user;
pub mod isolation;
pub(crate) mod lifecycle;
pub mod livy;
pub mod locks;
pub mod memory;
pub(crate) mod object_stores;
pub(crate) mod observe;
pub mod personal;
pub mod projects;
pub mod quotas;
pub mod recorder;
pub mod runs;
pub mod spares;
pub mod spark_ui;
pub(crate) mod store_budget;
pub(crate) mod tls;
pub(crate) mod urls;

use super::key::KeyDoc;

/// The rows that features add to the table of keys.
pub(super) fn keys() -> impl Iterator<Item = &'static KeyDoc> {
    [
        access::KEYS,
        access::sign_on::KEYS,
        application_files::KEYS,
        callbacks::KEYS,
        cleanup::KEYS,
        cluster_mode::KEYS,
        connect::KEYS,
        data::KEYS,
        downing::KEYS,
        driver_access::KEYS,
        lifecycle::KEYS,
        livy::KEYS,
        locks::KEYS,
        memory::KEYS,
        object_stores::KEYS,
        observe::KEYS,
        personal::KEYS,
        projects::KEYS,
        quotas::KEYS,
        recorder::KEYS,
        runs::KEYS,
        spares::KEYS,
        spark_ui::KEYS,
        store_budget::KEYS,
        engine_user::KEYS,
        isolation::KEYS,
        tls::KEYS,
    ]
    .into_iter()
    .flatten()
}
