//! The TCP connections that carry drivers' store operations. Frames keep their order, and are
//! retransmitted during a partition. There is no keep-alive: an idle link notices nothing.

use super::RelayEvent;
use crate::env::Env;
use crate::env::events::Pid;
use crate::env::executor::Executor;
use crate::env::outputs::Response as Fate;
use crate::env::paths::{Path, RETRANSMIT, Side, USER_TIMEOUT};
use crate::env::store::CallId;
use crate::trace::observation::Sink;
use doyen_core::identity::ClusterId;
use doyen_core::input::Ticket;
use doyen_core::jobs::relay::{AttemptId, Request, Response};
use doyen_core::store::transaction::Change;
use doyen_core::time::Time;
use std::collections::VecDeque;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LinkIndex(usize);

#[derive(Clone, Copy, Debug)]
pub(crate) enum End {
    Driver,
    Server,
}

#[derive(Debug)]
pub(crate) enum Frame {
    /// The proof of an attempt's credential.
    Hello(ClusterId, AttemptId),
    Welcome,
    Request(Ticket, Request, Caller),
    Response(Ticket, Response),
    Change(Change),
    /// The connection has ended.
    Close,
}

/// What the simulator carries along with a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    /// The call of the driver's core, or of one of its tasks.
    pub(super) id: CallId,
    /// What a crash point does to it in the store.
    pub(super) fate: Fate,
}

/// All links of a run, each with its sockets in the order of [`End`].
#[derive(Debug, Default)]
pub(crate) struct Links(Vec<[Socket; 2]>);

#[derive(Debug)]
struct Socket {
    pid: Pid,
    is_closed: bool,
    /// The frames on their way to it, with the earliest arrival of each.
    inbound: VecDeque<(Time, Frame)>,
}

impl End {
    const fn other(self) -> Self {
        match self {
            Self::Driver => Self::Server,
            Self::Server => Self::Driver,
        }
    }
}

impl Links {
    pub(super) fn add(&mut self, driver: Pid, server: Pid) -> LinkIndex {
        self.0.push([driver, server].map(|pid| Socket {
            pid,
            is_closed: false,
            inbound: VecDeque::new(),
        }));
        LinkIndex(self.0.len() - 1)
    }

    fn socket(&mut self, link: LinkIndex, end: End) -> &mut Socket {
        &mut self.0[link.0][end as usize]
    }

    fn sides(&self, link: LinkIndex, to: End) -> [Side; 2] {
        [to.other(), to].map(|end| Side::of(self.0[link.0][end as usize].pid.node))
    }
}

impl<X: Executor, S: Sink> Env<X, S> {
    /// The kernel closes the sockets of a process that has ended.
    pub(in crate::env) fn close_links(&mut self, pid: Pid) {
        for link in (0..self.links.0.len()).map(LinkIndex) {
            for end in [End::Driver, End::Server] {
                if self.links.socket(link, end).pid == pid {
                    self.close_link(link, end);
                }
            }
        }
    }

    /// What was sent before is still delivered.
    pub(super) fn close_link(&mut self, link: LinkIndex, end: End) {
        self.send_frame(link, end.other(), Frame::Close);
        self.links.socket(link, end).is_closed = true;
    }

    pub(super) fn send_frame(&mut self, link: LinkIndex, to: End, frame: Frame) {
        if !self.links.socket(link, to.other()).is_closed {
            self.queue_frame(link, to, frame);
        }
    }

    pub(super) fn transmit_frames(&mut self, link: LinkIndex, to: End) {
        let [sender, receiver] = self.links.sides(link, to);
        let path = self.paths.path(sender, receiver);
        let now = self.now;
        while let Some((due, frame)) = self.links.socket(link, to).inbound.pop_front() {
            let waited = now.since(due);
            let again = match path {
                _ if due > now => due,
                Path::Open => {
                    self.deliver_frame(link, to, frame);
                    continue;
                }
                Path::Drops if waited < USER_TIMEOUT => {
                    now.after(waited + RETRANSMIT).min(due.after(USER_TIMEOUT))
                }
                Path::Drops | Path::Refuses => {
                    self.links.socket(link, to).inbound.clear();
                    return self.deliver_frame(link, to.other(), Frame::Close);
                }
            };
            self.links.socket(link, to).inbound.push_front((due, frame));
            return self.plan_relay(again, RelayEvent::Transmit(link, to));
        }
    }

    fn queue_frame(&mut self, link: LinkIndex, to: End, frame: Frame) {
        let [sender, receiver] = self.links.sides(link, to);
        let due = self.now.after(self.paths.latency(sender, receiver));
        let inbound = &mut self.links.socket(link, to).inbound;
        inbound.push_back((due, frame));
        if inbound.len() == 1 {
            self.plan_relay(due, RelayEvent::Transmit(link, to));
        }
    }

    /// A socket that is gone responds with a reset.
    fn deliver_frame(&mut self, link: LinkIndex, to: End, frame: Frame) {
        let closes = matches!(frame, Frame::Close);
        let socket = self.links.socket(link, to);
        let pid = socket.pid;
        let was_closed = socket.is_closed;
        socket.is_closed |= closes;
        if !was_closed && self.is_living(pid) {
            self.plan_relay(self.now, RelayEvent::Receive(pid, link, Box::new(frame)));
        } else if !closes {
            self.queue_frame(link, to.other(), Frame::Close);
        }
    }
}
