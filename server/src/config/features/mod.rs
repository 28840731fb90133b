//! Settings that are private to this crate, one module for each feature.
//!
//! [`Settings`] is public and has public fields, so it cannot grow without breaking its users.

pub(crate) mod access;
pub(crate) mod callbacks;
pub(crate) mod cluster_mode;
pub(crate) mod data;
pub(crate) mod downing;
pub(crate) mod engine_user;
pub(crate) mod lifecycle;
pub(crate) mod object_stores;
pub(crate) mod observe;
pub(crate) mod recorder;
pub(crate) mod tls;

use super::checks::Context;
use super::hocon::parse_file;
use super::key::KeyDoc;
use super::report::{ConfigErrors, Report};
use super::settings::{Settings, problem};
use super::values::Values;
use super::{defaults, spray};

/// The settings of all features.
#[derive(Clone, Debug, Default)]
pub(crate) struct Features {
    pub(crate) access: access::AccessSettings,
    pub(crate) callbacks: callbacks::CallbackSettings,
    pub(crate) cluster_mode: cluster_mode::ClusterModeSettings,
    pub(crate) data: data::DataSettings,
    pub(crate) observe: observe::ObserveSettings,
    pub(crate) recorder: recorder::RecorderSettings,
    pub(crate) tls: tls::TlsSettings,
}

/// The rows that features add to the table of keys.
pub(super) fn keys() -> impl Iterator<Item = &'static KeyDoc> {
    [
        access::KEYS,
        callbacks::KEYS,
        cluster_mode::KEYS,
        data::KEYS,
        downing::KEYS,
        lifecycle::KEYS,
        object_stores::KEYS,
        observe::KEYS,
        recorder::KEYS,
        engine_user::KEYS,
        tls::KEYS,
    ]
    .into_iter()
    .flatten()
}

impl Features {
    /// Reads and checks them; what is wrong goes to the report.
    pub(super) fn read(context: &mut Context<'_>) -> Self {
        Self {
            access: access::read(context),
            callbacks: callbacks::read(context),
            cluster_mode: cluster_mode::read(context),
            data: data::read(context),
            observe: observe::read(context),
            recorder: recorder::read(context),
            tls: tls::read(context),
        }
    }

    /// Checks the files that only servers need; a driver's host may lack them.
    pub(super) fn verify(&self, context: &mut Context<'_>) {
        self.callbacks.verify(context);
        self.data.verify(context);
        self.tls.verify(context);
        engine_user::verify(self.access.engine_user.as_deref(), context);
        self.access.verify(context);
    }

    /// Reads them from the file, overrides and variables that `settings` came from.
    pub(crate) fn of(settings: &Settings) -> Result<Self, ConfigErrors> {
        let file = settings.config_file.as_deref();
        let mut environment = defaults::variables();
        environment.extend(settings.environment.clone());
        let mut document = parse_file(file, &settings.overrides, &environment)
            .map_err(|(sources, fault)| ConfigErrors(vec![problem(&sources, file, &fault)]))?;
        let mut report = Report::default();
        spray::rename(&mut document, &mut report);
        let values = Values::read(Some(&document), &mut report);
        let features = Self::read(&mut Context {
            values: &values,
            report: &mut report,
            is_site_host: true,
        });
        if report.errors.is_empty() {
            Ok(features)
        } else {
            Err(ConfigErrors(report.errors))
        }
    }
}
