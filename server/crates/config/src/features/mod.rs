//! Settings that are private to this crate, one module for each feature.
//!
//! `Settings` is public and has public fields, so it cannot grow without breaking its users.

pub mod access;
pub mod callbacks;
pub mod cluster_mode;
pub mod connect;
pub mod data;
pub(crate) mod downing;
pub mod engine_user;
pub(crate) mod lifecycle;
pub mod livy;
pub mod locks;
pub mod memory;
pub(crate) mod object_stores;
pub(crate) mod observe;
pub mod quotas;
pub mod recorder;
pub mod spares;
pub(crate) mod tls;

use super::checks::Context;
use super::hocon::Snapshot;
use super::key::KeyDoc;
use std::sync::Arc;

/// The settings of all features.
#[derive(Clone, Debug, Default)]
pub struct Features {
    pub access: access::AccessSettings,
    pub callbacks: callbacks::CallbackSettings,
    pub cluster_mode: cluster_mode::ClusterModeSettings,
    pub connect: Option<connect::ConnectSettings>,
    pub data: data::DataSettings,
    pub livy: livy::LivySettings,
    pub locks: locks::Locks,
    pub memory: memory::RequestMemory,
    pub observe: observe::ObserveSettings,
    pub quotas: quotas::QuotaSettings,
    pub recorder: recorder::RecorderSettings,
    pub spares: Vec<spares::PoolSettings>,
    pub stops_drivers: bool,
    pub tls: tls::TlsSettings,
    /// The texts that all settings came from.
    pub snapshot: Arc<Snapshot>,
}

/// The rows that features add to the table of keys.
pub(super) fn keys() -> impl Iterator<Item = &'static KeyDoc> {
    [
        access::KEYS,
        callbacks::KEYS,
        cluster_mode::KEYS,
        connect::KEYS,
        data::KEYS,
        downing::KEYS,
        lifecycle::KEYS,
        livy::KEYS,
        locks::KEYS,
        memory::KEYS,
        object_stores::KEYS,
        observe::KEYS,
        quotas::KEYS,
        recorder::KEYS,
        spares::KEYS,
        engine_user::KEYS,
        tls::KEYS,
    ]
    .into_iter()
    .flatten()
}

impl Features {
    /// Reads and checks them; what is wrong goes to the report.
    pub(super) fn read(context: &mut Context<'_>, locks: locks::Locks) -> Self {
        let access = access::read(context);
        Self {
            quotas: quotas::read(context, &access),
            access,
            callbacks: callbacks::read(context),
            cluster_mode: cluster_mode::read(context),
            connect: connect::read(context),
            data: data::read(context),
            livy: livy::read(context),
            locks,
            memory: memory::read(context),
            observe: observe::read(context),
            recorder: recorder::read(context),
            spares: spares::read(context),
            stops_drivers: lifecycle::stops_drivers(context),
            tls: tls::read(context),
            snapshot: Arc::default(),
        }
    }

    /// Checks the files that only servers need; a driver's host may lack them.
    pub(super) fn verify(&self, context: &mut Context<'_>) {
        self.callbacks.verify(context);
        self.data.verify(context);
        self.tls.verify(context);
        engine_user::verify(self.access.engine_user.as_deref(), context);
        self.access.verify(context);
        self.quotas.verify(&self.access, context);
        self.locks.verify(&self.access, context.report);
    }
}
