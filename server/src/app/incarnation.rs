//! The incarnations of one server process, and what passes from one to the next.

use super::recovery::Admission;
use super::watermark::WatermarkFile;
use crate::admin::backup::Requests;
use doyen_config::Configuration;
use doyen_core::identity::{ClusterId, Identity, Role};
use doyen_core::input::Input;
use doyen_core::output::{Output, StopReason};
use doyen_core::process::ClusterView;
use doyen_core::records::silent_drivers::SilentDrivers;
use doyen_core::time::Time;
use doyen_runtime::host::{Decider, HostParts};
use doyen_runtime::launcher::Launcher;
use doyen_runtime::store::MetaDataDao;
use doyen_service::contexts::silence::Lists;
use doyen_service::tasks::recorder::{RecordedServer, Recorder};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

pub(super) struct Incarnation {
    server: RecordedServer,
    watermark: WatermarkFile,
    admission: watch::Receiver<Admission>,
    silent: watch::Sender<Option<SilentDrivers>>,
    /// The first cluster that this process has seen. The relay, logins and indexes keep its id and
    /// secret, so the process serves no other.
    cluster: Arc<OnceLock<ClusterId>>,
}

/// Also returns the lists of silent drivers that the incarnations make.
pub(super) fn parts(
    config: &Configuration,
    recorder: Recorder,
    (watermark, admission): (WatermarkFile, watch::Receiver<Admission>),
    metadata: &Arc<dyn MetaDataDao>,
    launcher: Arc<dyn Launcher>,
) -> (HostParts<Incarnation>, Lists) {
    let (silent, lists) = watch::channel(None);
    let core = config.cluster.core.clone();
    let cluster = Arc::new(OnceLock::new());
    let make = move |identity: Identity, now: Time| {
        let founding = Requests::founding();
        Incarnation {
            server: recorder.server(&core, identity, founding, watermark.latest(), now),
            watermark: watermark.clone(),
            admission: admission.clone(),
            silent: silent.clone(),
            cluster: Arc::clone(&cluster),
        }
    };
    let parts = HostParts {
        make: Box::new(make),
        address: config.cluster.member.address.clone(),
        incarnation: None,
        role: Role::Server,
        cluster_name: config.cluster.member.name.clone(),
        metadata: Arc::clone(metadata),
        launcher,
        store_call: config.cluster.core.times().store_timeout(),
    };
    (parts, lists)
}

impl Decider for Incarnation {
    fn handle(&mut self, now: Time, input: Input) {
        let is_of_store = matches!(input, Input::Read { .. } | Input::Committed { .. });
        self.server.handle(now, input);
        if is_of_store {
            self.watermark.update(self.server.watermark());
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        let output = self.server.poll_output()?;
        if let Output::Credentials(Some(found)) = &output
            && let first = self.cluster.get_or_init(|| found.cluster.clone())
            && *first != found.cluster
        {
            let what = format!("cluster {first} is now {}", found.cluster);
            // This completes the step in the recording.
            while self.server.poll_output().is_some() {}
            return Some(Output::Stop(StopReason::ClusterChanged { what }));
        }
        Some(output)
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.server.poll_timeout()
    }

    fn view(&self, now: Time) -> ClusterView {
        // The list is published with the view: comparing it after each input would cost too much.
        let silent = self.server.silent_drivers();
        if self.silent.borrow().as_ref() != silent {
            self.silent.send_replace(silent.cloned());
        }
        let mut view = self.server.view(now);
        if let (Admission::Waiting(why), false) = (&*self.admission.borrow(), view.ready) {
            view.not_ready = Some(why.clone());
        }
        view
    }
}
