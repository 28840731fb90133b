//! Drives the state machines of two servers with inputs that the simulator never makes: damaged
//! messages, and events in any order.

use doyen_core::cluster::Founding;
use doyen_core::config::Config;
use doyen_core::identity::{Address, CallId, ClusterId, ContextId, Identity, Incarnation, JobId};
use doyen_core::input::{
    Command, EffectReport, Input, LinkEvent, NewCall, NewJob, RequestId, Verdict,
};
use doyen_core::jobs::server::ServerProcess;
use doyen_core::output::{Effect, Output};
use doyen_core::process::Process;
use doyen_core::records::call::CallOperation;
use doyen_core::records::cluster::Secret;
use doyen_core::records::job::Payload;
use doyen_core::store::model::StoreModel;
use doyen_core::store::transaction::{Change, CommitOutcome, ReadOutcome};
use doyen_core::time::{Stamp, Time};
use doyen_core::wire::codec::{decode_beat, decode_message, encode_beat, encode_message};
use std::collections::VecDeque;
use std::time::Duration;

const STEPS_MAX: usize = 200;

/// No order of inputs, and no message that the decoder accepts, makes a server panic.
///
/// Each step is four bytes: the action, the server, and two arguments.
pub fn core_inputs(bytes: &[u8]) {
    let mut cluster = Cluster::new();
    for step in bytes.as_chunks().0.iter().take(STEPS_MAX) {
        cluster.step(*step);
    }
}

struct Cluster {
    /// `None` once a server has stopped.
    servers: [Option<Process>; 2],
    /// What a server has asked for and has not got yet.
    pending: VecDeque<(usize, Output)>,
    /// The last heartbeat of each server.
    heartbeats: [Vec<u8>; 2],
    store: StoreModel,
    millis: u64,
    requests: u64,
}

fn identity(server: usize) -> Identity {
    Identity::new(Address::new(["a", "b"][server], 2552), Incarnation(7))
}

/// Changes one byte; a mask of 0 changes nothing.
fn damaged(mut bytes: Vec<u8>, at: u8, mask: u8) -> Vec<u8> {
    let at = usize::from(at) % bytes.len().max(1);
    if let Some(byte) = bytes.get_mut(at) {
        *byte ^= mask;
    }
    bytes
}

impl Cluster {
    fn new() -> Self {
        let seeds = vec![identity(0).address, identity(1).address];
        let config = Config::new(seeds).validate().unwrap();
        let start = |server: usize| {
            let founding = Founding {
                cluster: ClusterId::new(format!("cluster-{server}")),
                secret: Secret("secret".to_owned()),
            };
            let now = Time::from_millis(0);
            let process = ServerProcess::new(config.clone(), identity(server), founding, now);
            Some(Process::Server(Box::new(process)))
        };
        let mut cluster = Self {
            servers: [0, 1].map(start),
            pending: VecDeque::new(),
            heartbeats: Default::default(),
            store: StoreModel::new(),
            millis: 0,
            requests: 0,
        };
        for server in [0, 1] {
            cluster.collect(server);
            let peer = identity(1 - server);
            cluster.handle(server, Input::Link(LinkEvent::Up { peer }));
        }
        cluster
    }

    fn step(&mut self, [action, server, first, second]: [u8; 4]) {
        let server = usize::from(server % 2);
        let peer = identity(1 - server);
        let address = peer.address.clone();
        match action % 12 {
            0 => self.run(u64::from(first) * 10),
            1 => self.wait(u64::from(first) * u64::from(second)),
            2 => self.serve(first, second),
            3 => self.fail(),
            4 => self.pending.rotate_left(self.pending.len().min(1)),
            5 => self.heartbeat(server, first, second),
            6 => {
                let event = match first % 4 {
                    0 => LinkEvent::Up { peer },
                    1 => LinkEvent::Down { peer },
                    2 => LinkEvent::Refused { address },
                    _ => LinkEvent::Silent { address },
                };
                self.handle(server, Input::Link(event));
            }
            7..=9 => {
                let command = self.command(first, second);
                self.handle(server, Input::Command(command));
            }
            10 => self.handle(server, Input::StoreChanged(Change::Everything)),
            _ => self
                .pending
                .extend(self.pending.front().filter(|(_, it)| is_send(it)).cloned()),
        }
    }

    fn handle(&mut self, server: usize, input: Input) {
        if let Some(process) = &mut self.servers[server] {
            process.handle(Time::from_millis(self.millis), input);
            self.collect(server);
        }
    }

    fn collect(&mut self, server: usize) {
        while let Some(output) = self.servers[server].as_mut().and_then(Process::poll_output) {
            match output {
                Output::Stop(_) => self.servers[server] = None,
                Output::Beat(plan) => {
                    self.heartbeats[server] =
                        plan.beat.as_ref().map(encode_beat).unwrap_or_default();
                }
                Output::Send { .. }
                | Output::Commit { .. }
                | Output::Read { .. }
                | Output::Effect(_) => self.pending.push_back((server, output)),
                _ => {}
            }
        }
    }

    fn wait(&mut self, millis: u64) {
        self.millis += millis;
        self.handle(0, Input::Timeout);
        self.handle(1, Input::Timeout);
    }

    /// Lets time pass, then serves what is pending without any fault.
    fn run(&mut self, millis: u64) {
        self.wait(millis);
        self.heartbeat(0, 0, 0);
        self.heartbeat(1, 0, 0);
        (0..32).for_each(|_| self.serve(0, 0));
    }

    fn heartbeat(&mut self, to: usize, at: u8, mask: u8) {
        if let Ok(heartbeat) = decode_beat(&damaged(self.heartbeats[1 - to].clone(), at, mask)) {
            self.handle(to, Input::Beat(heartbeat));
        }
    }

    /// Carries out the oldest pending output.
    fn serve(&mut self, at: u8, mask: u8) {
        let Some((server, output)) = self.pending.pop_front() else {
            return;
        };
        let stamp = Stamp(1_700_000_000_000 + self.millis);
        match output {
            Output::Send { message, .. } => {
                if let Ok(message) = decode_message(&damaged(encode_message(&message), at, mask)) {
                    let from = identity(server);
                    self.handle(1 - server, Input::Message { from, message });
                }
            }
            Output::Commit {
                ticket,
                transaction,
            } => {
                let (outcome, changed) = self.store.commit(&transaction, stamp);
                let outcome = if mask == 0 {
                    outcome
                } else {
                    CommitOutcome::Unknown
                };
                self.handle(server, Input::Committed { ticket, outcome });
                for key in changed {
                    self.handle(0, Input::StoreChanged(Change::Record(key.clone())));
                    self.handle(1, Input::StoreChanged(Change::Record(key)));
                }
            }
            Output::Read { ticket, query } => {
                let outcome = ReadOutcome::Snapshot(self.store.read(&query, stamp));
                self.handle(server, Input::Read { ticket, outcome });
            }
            Output::Effect(Effect::Launch { context, intent }) => {
                let report = EffectReport::Launched {
                    context: context.id,
                    intent,
                    error: None,
                };
                self.handle(server, Input::EffectReport(report));
            }
            Output::Effect(Effect::Verify { context, .. }) => self.verified(server, context, at),
            _ => {}
        }
    }

    fn verified(&mut self, server: usize, context: ContextId, choice: u8) {
        let report = EffectReport::Verified {
            context,
            driver: None,
            verdict: [Verdict::Dead, Verdict::Alive, Verdict::Unknown][usize::from(choice % 3)],
            last_output: String::new(),
        };
        self.handle(server, Input::EffectReport(report));
    }

    /// Loses the oldest pending output.
    fn fail(&mut self) {
        let reason = "injected".to_owned();
        match self.pending.pop_front() {
            Some((server, Output::Commit { ticket, .. })) => {
                let outcome = CommitOutcome::NotSent { reason };
                self.handle(server, Input::Committed { ticket, outcome });
            }
            Some((server, Output::Read { ticket, .. })) => {
                let outcome = ReadOutcome::Failed { reason };
                self.handle(server, Input::Read { ticket, outcome });
            }
            _ => {}
        }
    }

    fn command(&mut self, kind: u8, argument: u8) -> Command {
        self.requests += 1;
        let request = RequestId(self.requests);
        let id = |number: u64| format!("018bcfe5-6800-7000-8000-{number:012x}");
        let name = format!("context-{}", argument % 2);
        let wait = Duration::from_secs(u64::from(argument));
        let call = |operation| Command::Call {
            request,
            call: Box::new(NewCall {
                id: CallId::new(id(request.0)),
                user: "user".to_owned(),
                route: "route".to_owned(),
                key: None,
                operation,
                wait,
            }),
        };
        match kind % 6 {
            0 => call(CallOperation::CreateContext {
                name,
                settings: "{}".to_owned(),
                adhoc: false,
            }),
            1 => call(CallOperation::DeleteContext { name }),
            2 => Command::Submit {
                request,
                job: Box::new(NewJob {
                    id: JobId::new(id(request.0)),
                    context_name: name,
                    adhoc: None,
                    main_class: "Main".to_owned(),
                    class_path: Vec::new(),
                    config: Payload::Inline("{}".to_owned()),
                    sync: argument > 127,
                    user: "user".to_owned(),
                    key: None,
                    wait,
                }),
            },
            3 => Command::KillJob {
                request,
                job: JobId::new(id(u64::from(argument))),
            },
            4 => Command::Forget {
                request: RequestId(u64::from(argument)),
            },
            _ => Command::Leave,
        }
    }
}

const fn is_send(output: &Output) -> bool {
    matches!(output, Output::Send { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_faults_both_servers_join() {
        let mut cluster = Cluster::new();
        (0..60).for_each(|_| cluster.run(200));
        for server in &cluster.servers {
            let view = server
                .as_ref()
                .unwrap()
                .view(Time::from_millis(cluster.millis));
            assert!(view.ready && view.members.len() == 2, "{view:?}");
        }
    }
}
