//! The site's launcher and engines. All that they do succeeds at once.

use super::site::{CLUSTER, NodeId, SERVERS, Site, server_address};
use doyen_config::features::driver_access::DriverAccess;
use doyen_core::identity::{ClusterId, ContextId, Incarnation};
use doyen_core::input::{EffectReport, Input, Verdict};
use doyen_core::jobs::driver::{DriverLaunch, DriverProcess};
use doyen_core::jobs::relay::AttemptId;
use doyen_core::output::Effect;
use doyen_core::process::Process;
use doyen_core::records::context::{IntentNumber, ProcessId};
use doyen_core::records::job::{JobRecord, Payload};
use doyen_core::records::job_kind::JobKind;
use doyen_core::store::encode;
use doyen_core::store::key::Key;
use doyen_stores::logs::status::ObjectsRecord;
use serde_json::json;
use std::time::Duration;

/// An Arrow stream with one row of one integer.
const ROW: &str = "\
    /////4gAAAAIAAAAAAAAAJD///8EAAEABAAAAKj///8UAAAADAAAAAQAAAAAAAAAAAAAAAEAAAAEAAAA1P///xgAAAAB\
    AgAABAAAAOz///8gAAAAAQAAAAEAAABuAAAACAAJAAQACAAMABAABAAIAAkADAAMABAAAAAEAAgADAAKAAwABAAGAAgA\
    AAAAAAAA/////5AAAAAEAAAAiv///wQAAwAQAAAACAAAAAAAAAAAAAAArP///wEAAAAAAAAANAAAAAgAAAAAAAAAAgAA\
    AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAQAAAAAAAAAAAAAAAEAAAABAAAAAAAAAAAAAAAAAAAACgAUAAQADAAQAAwA\
    FAAEAAYACAAMAAAAAAAAAAAAAAABAAAAAAAAAP////8AAAAA";

impl Site {
    pub(super) fn begin(&mut self, node: NodeId, effect: Effect) {
        let report = match effect {
            Effect::Launch { context, intent } => {
                self.launch(node, context.id.clone(), intent);
                EffectReport::Launched {
                    context: context.id,
                    intent,
                    error: None,
                }
            }
            Effect::Verify { context, owner } => EffectReport::Verified {
                verdict: match self.drivers.get(&context) {
                    Some(driver) if self.nodes[*driver].process.is_some() => Verdict::Alive,
                    _ => Verdict::Dead,
                },
                context,
                driver: owner.map(|owner| owner.driver),
                last_output: String::new(),
            },
            Effect::Kill { context, owner, .. } => {
                self.kill(self.drivers[&context]);
                let owner = Some(owner);
                return self.begin(node, Effect::Verify { context, owner });
            }
            Effect::StartEngine { .. } => EffectReport::EngineReady {
                application_id: Some("local-1".into()),
                url: Some("http://localhost:4040".into()),
            },
            Effect::StopEngine => EffectReport::EngineEnded {
                orderly: true,
                error: None,
            },
            Effect::StartJob { job } => {
                self.finish_later(node, &job);
                EffectReport::JobRunning { job: job.id }
            }
            Effect::KillJob { job } => EffectReport::JobKilled {
                job,
                rung: "cancelled".into(),
            },
            Effect::DeleteObjects { .. } | Effect::Lease { .. } | Effect::Adopt { .. } => return,
        };
        self.deliver(node, Input::EffectReport(report));
    }

    /// Confirms the requests to drop named objects, if this record holds any.
    pub(super) fn confirm_drops(&mut self, key: &Key) {
        if key.name().ends_with("-objects")
            && let Some(stored) = self.store.get(key)
        {
            let mut record: ObjectsRecord = stored.value.read().unwrap();
            record.to_drop.clear();
            self.publish(key.clone(), encode(&record));
        }
    }

    fn launch(&mut self, server: NodeId, context: ContextId, intent: IntentNumber) {
        let driver = self.nodes.len();
        // A prime spreads the drivers' pauses and clocks, as random incarnations do.
        let incarnation = Incarnation(driver as u64 * 7_919);
        let ahead = Duration::from_millis(incarnation.0 % 60_000);
        let attempt = AttemptId::new(context.clone(), intent, incarnation);
        let servers: Vec<_> = (0..SERVERS).map(server_address).collect();
        self.drivers.insert(context.clone(), driver);
        let launch = DriverLaunch {
            identity: attempt.identity(),
            cluster: ClusterId::new(CLUSTER),
            context,
            intent,
            process: ProcessId {
                host: servers[server].host().to_owned(),
                boot: "boot".into(),
                pid: driver.try_into().unwrap(),
                start_time: 1,
            },
            servers: servers.clone(),
        };
        let process = DriverProcess::new(self.config.clone(), launch, self.now.after(ahead));
        self.add(
            attempt.identity(),
            Process::Driver(Box::new(process)),
            ahead,
        );
        if self.access == DriverAccess::Servers {
            self.open_route(driver, attempt, &servers);
        }
    }

    /// A job takes one round trip. With `forever` in its configuration, it runs until it is killed.
    fn finish_later(&mut self, driver: NodeId, job: &JobRecord) {
        if matches!(&job.config, Payload::Inline(config) if config.contains("forever")) {
            return;
        }
        let result = match job.kind() {
            JobKind::Query => json!({"rowCount": 1, "storage": {"inline": ROW}}),
            _ => json!({"status": "ok", "data": {}, "candidates": []}),
        };
        let finished = EffectReport::JobFinished {
            job: job.id.clone(),
            result: Payload::Inline(result.to_string()),
        };
        self.in_next_round(move |site| site.deliver(driver, Input::EffectReport(finished)));
    }
}
