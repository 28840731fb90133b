//! The host of a server's [`Relay`]. Its store operations are the server's own: they meet the
//! server's faults, and its admission measures them.

use super::links::{Caller, End, Frame, LinkIndex};
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::env::outputs::Response as Fate;
use crate::env::store::{Call, CallId, CallOwner};
use crate::trace::observation::{Sink, TaskObservation};
use doyen_core::identity::ClusterId;
use doyen_core::input::{Input, Ticket};
use doyen_core::jobs::relay::{AttemptId, Relay, RelayOutput, Request, Response};
use doyen_core::records::layout::Layout;
use doyen_core::records::ownership::UploadPolicy;
use doyen_core::store::transaction::Change;
use doyen_core::time::Time;
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) struct RelayHost {
    pub(super) relay: Relay,
    links: BTreeMap<LinkIndex, AttemptId>,
    /// By the relay's tickets.
    requests: BTreeMap<Ticket, OpenRequest>,
    /// The request of each store call. The store may respond to one that also times out.
    calls: BTreeMap<Ticket, Ticket>,
    calls_made: u64,
}

struct OpenRequest {
    attempt: AttemptId,
    request: Request,
    received: Time,
    /// `None` if the credential is misused.
    sender: Option<(LinkIndex, Ticket, Caller)>,
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// An event of a server's watch.
    pub(in crate::env) fn notify_relay(&mut self, pid: Pid, change: &Change) {
        self.with_relay(pid, |host, now| host.relay.changed(now, change));
    }

    /// Takes the response to a store call of a relay.
    pub(in crate::env) fn relay_answered(&mut self, pid: Pid, call: Ticket, input: Input) {
        self.with_relay(pid, |host, now| match (host.calls.remove(&call), input) {
            (Some(ticket), Input::Committed { outcome, .. }) => {
                host.relay.committed(now, ticket, outcome);
            }
            (Some(ticket), Input::Read { outcome, .. }) => {
                host.relay.was_read(now, ticket, outcome);
            }
            _ => {}
        });
    }

    pub(super) fn server_receives(&mut self, pid: Pid, link: LinkIndex, frame: Frame) {
        match frame {
            Frame::Hello(cluster, attempt) if self.open_session(pid, &cluster, &attempt) => {
                self.relay_host(pid).links.insert(link, attempt);
                self.send_frame(link, End::Driver, Frame::Welcome);
            }
            Frame::Hello(..) => self.close_link(link, End::Server),
            Frame::Request(ticket, request, caller) => {
                let attempt = self.relay_host(pid).links[&link].clone();
                self.request_relay(pid, attempt, request, Some((link, ticket, caller)));
            }
            Frame::Close => self.with_relay(pid, |host, _| {
                if let Some(attempt) = host.links.remove(&link) {
                    host.relay.close(&attempt);
                }
            }),
            Frame::Welcome | Frame::Response(..) | Frame::Change(_) => {
                unreachable!("no driver sends {frame:?}")
            }
        }
    }

    /// Returns whether the server accepts the credential, for which it needs the cluster's secret.
    pub(super) fn open_session(
        &mut self,
        pid: Pid,
        cluster: &ClusterId,
        attempt: &AttemptId,
    ) -> bool {
        let node = &mut self.nodes[pid.node];
        if node.process.cluster.as_ref() != Some(cluster) {
            return false;
        }
        let host = node.process.relay.get_or_insert_with(|| {
            let layout = Layout::new(cluster);
            let times = node.config.times();
            Box::new(RelayHost {
                relay: Relay::new(layout, times, UploadPolicy::Protected),
                links: BTreeMap::new(),
                requests: BTreeMap::new(),
                calls: BTreeMap::new(),
                calls_made: 0,
            })
        });
        host.relay.open(attempt);
        true
    }

    pub(super) fn request_relay(
        &mut self,
        pid: Pid,
        attempt: AttemptId,
        request: Request,
        sender: Option<(LinkIndex, Ticket, Caller)>,
    ) {
        let open = OpenRequest {
            attempt,
            request,
            received: self.now,
            sender,
        };
        self.with_relay(pid, |host, now| {
            let ticket = host.relay.request(now, &open.attempt, open.request.clone());
            host.requests.insert(ticket, open);
        });
    }

    /// Calls the relay of a process, if it has one, and carries out its outputs.
    pub(super) fn with_relay(&mut self, pid: Pid, call: impl FnOnce(&mut RelayHost, Time)) {
        let node = &mut self.nodes[pid.node];
        let Some(host) = &mut node.process.relay else {
            return;
        };
        call(host, node.clock.read(self.now));
        while let Some(output) = self.relay_host(pid).relay.poll_output() {
            match output {
                RelayOutput::Commit(ticket, transaction) => {
                    self.call_for(pid, ticket, |call| Call::Commit(call, transaction));
                }
                RelayOutput::Read(ticket, query) => {
                    self.call_for(pid, ticket, |call| Call::Read(call, query));
                }
                RelayOutput::Respond(ticket, response) => self.respond_to(pid, ticket, response),
                RelayOutput::Notify(attempt, change) => self.notify_driver(pid, &attempt, &change),
                other => unreachable!("{other:?} needs private uploads, which are not simulated"),
            }
        }
        let deadline = self.relay_host(pid).relay.deadline();
        self.plan_step(pid, deadline);
    }

    /// Oracles see a transaction as its driver's.
    fn call_for(&mut self, pid: Pid, request: Ticket, call: impl FnOnce(CallId) -> Call) {
        let host = self.relay_host(pid);
        let open = &host.requests[&request];
        let (owner, fate) = match open.sender {
            Some((.., caller)) if caller.id.owner == CallOwner::Core => {
                (CallOwner::RelayForCore, caller.fate)
            }
            _ => (CallOwner::RelayForTask, Fate::Delivered),
        };
        let by = Rc::new(open.attempt.identity());
        host.calls_made += 1;
        let ticket = Ticket(host.calls_made);
        host.calls.insert(ticket, request);
        self.call_store_as(pid.node, by, call(owner.call(ticket)), fate);
    }

    fn respond_to(&mut self, pid: Pid, ticket: Ticket, response: Response) {
        let open = self.relay_host(pid).requests.remove(&ticket);
        let open = open.expect("a request has one response");
        let observation = TaskObservation::RelayResponded {
            attempt: &open.attempt,
            request: &open.request,
            received: open.received,
            is_abuse: open.sender.is_none(),
            response: &response,
        };
        self.sink.task_seen(self.now, &observation);
        if let Some((link, ticket, _)) = open.sender {
            self.send_frame(link, End::Driver, Frame::Response(ticket, response));
        }
    }

    fn notify_driver(&mut self, pid: Pid, attempt: &AttemptId, change: &Change) {
        self.sink.task_seen(
            self.now,
            &TaskObservation::RelayNotified { attempt, change },
        );
        let links = self.relay_host(pid).links.iter();
        let links = links.filter_map(|(link, of)| (of == attempt).then_some(*link));
        for link in links.collect::<Vec<_>>() {
            self.send_frame(link, End::Driver, Frame::Change(change.clone()));
        }
    }

    fn relay_host(&mut self, pid: Pid) -> &mut RelayHost {
        let host = self.nodes[pid.node].process.relay.as_mut();
        host.expect("the server has accepted a driver")
    }
}
