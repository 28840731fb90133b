//! Acts on this server's host for the singleton holder: launches, checks and kills drivers (rule
//! E10).
//!
//! A request of a former holder does no harm. A launch names a recorded intent, and a driver that
//! comes too late exits (E2). A kill names one process (E5).
//!
//! # Rules
//!
//! **E1** The server named in the intent launches `doyen driver` on its own host, detached: in its
//! own session, with output to files and no pipe to the server.
//!
//! **E5** A kill names the intent and uses a pidfd, which is opened *before* the process's mark
//! (E3) is verified. For a driver, the boot id, PID namespace and start time are verified too.
//! Nothing is killed by name, by bare pid or from another host.

use super::purpose::NodeHandle;
use crate::identity::{ContextId, Identity, Incarnation};
use crate::input::{EffectReport, Verdict};
use crate::output::{Effect, Output};
use crate::records::context::{ContextRecord, IntentKind, IntentNumber, Owner};
use crate::records::host_fault::HostFault;
use crate::wire::{Message, Placement};
use std::collections::BTreeMap;

/// Effect reports can get lost, so all open requests are dropped at this count. The holder retries.
const REQUESTS_MAX: usize = 4_096;

/// The open requests: for each effect, the server that waits for its report.
#[derive(Clone, Debug, Default)]
pub(super) struct Agent {
    requests: BTreeMap<(ContextId, Subject), Identity>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Launch(IntentNumber),
    Driver(Incarnation),
}

impl Agent {
    /// Carries out a placement request. Responses are ignored: the supervisor handles them.
    pub(super) fn requested(
        &mut self,
        node: &mut NodeHandle<'_>,
        by: Identity,
        request: Placement,
    ) {
        if self.requests.len() >= REQUESTS_MAX {
            self.requests.clear();
        }
        match request {
            Placement::Launch(context) => self.launch(node, by, context),
            Placement::Verify {
                context,
                owner,
                kill,
            } => {
                let subject = Subject::Driver(owner.driver);
                self.requests.insert((context.clone(), subject), by);
                verify_here(node, context, owner, kill);
            }
            Placement::Launched { .. } | Placement::Dead { .. } => {}
        }
    }

    fn launch(&mut self, node: &mut NodeHandle<'_>, by: Identity, context: Box<ContextRecord>) {
        let mine = IntentKind::Launch {
            launcher: node.me().clone(),
        };
        let Some(intent) = context.intent.as_ref().filter(|intent| intent.kind == mine) else {
            return;
        };
        let id = context.id.clone();
        let intent = intent.number;
        if node.is_leaving(node.me()) {
            let error = Some("it is leaving the cluster".to_owned());
            return respond(
                node,
                &by,
                Placement::Launched {
                    context: id,
                    intent,
                    error,
                },
            );
        }
        self.requests.insert((id, Subject::Launch(intent)), by);
        node.emit(Output::Effect(Effect::Launch { context, intent }));
    }

    /// Passes on a report that another server waits for.
    pub(super) fn reported(&mut self, node: &mut NodeHandle<'_>, report: &EffectReport) {
        let (key, response) = match report {
            EffectReport::Launched {
                context,
                intent,
                error,
            } => (
                (context.clone(), Subject::Launch(*intent)),
                Some(Placement::Launched {
                    context: context.clone(),
                    intent: *intent,
                    error: error.as_ref().map(|error| match HostFault::of(error) {
                        Some(fault) => fault.tag(&error.message),
                        None => error.message.clone(),
                    }),
                }),
            ),
            EffectReport::Verified {
                context,
                driver: Some(driver),
                verdict,
                last_output,
            } => (
                (context.clone(), Subject::Driver(*driver)),
                (*verdict == Verdict::Dead).then(|| Placement::Dead {
                    context: context.clone(),
                    driver: *driver,
                    last_output: last_output.clone(),
                }),
            ),
            _ => return,
        };
        if let (Some(to), Some(response)) = (self.requests.remove(&key), response) {
            respond(node, &to, response);
        }
    }
}

/// Looks for proof on this host that a driver is dead; with an intent, kills it first.
pub(super) fn verify_here(
    node: &mut NodeHandle<'_>,
    context: ContextId,
    owner: Owner,
    kill: Option<IntentNumber>,
) {
    node.emit(Output::Effect(match kill {
        Some(intent) => Effect::Kill {
            context,
            intent,
            owner,
        },
        None => Effect::Verify {
            context,
            owner: Some(owner),
        },
    }));
}

fn respond(node: &mut NodeHandle<'_>, to: &Identity, response: Placement) {
    node.send(to, Message::Placement(Box::new(response)));
}
