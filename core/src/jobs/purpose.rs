//! The tags of the job server's store operations.

use crate::cluster::Handle;
use crate::identity::{CallId, ContextId};
use crate::input::RequestId;
use crate::load::Priority;
use crate::records::singleton::Epoch;

/// The node, as gateway and supervisor see it.
pub(crate) type NodeHandle<'a> = Handle<'a, Purpose>;

/// Which part sent a store operation, and why.
#[derive(Clone, Debug)]
pub(crate) enum Purpose {
    Gateway(GatewayOp),
    /// A read of the records that these requests watch.
    SharedRead(Vec<RequestId>),
    /// A read or the write of a kill.
    Kill(RequestId),
    Supervisor(SupervisorOp),
}

impl Purpose {
    /// The store priority (rule A6). The clean-up has one operation in flight at a time, and shares
    /// its priority with new work.
    pub(crate) const fn priority(&self) -> Priority {
        match self {
            Self::Kill(_) => Priority::Stop,
            Self::Gateway(GatewayOp::Write(_) | GatewayOp::Admit(_))
            | Self::Supervisor(SupervisorOp::CleanupRead(_) | SupervisorOp::CleanupDelete(_)) => {
                Priority::New
            }
            Self::Gateway(GatewayOp::Withdraw(_)) | Self::SharedRead(_) | Self::Supervisor(_) => {
                Priority::Finish
            }
        }
    }
}

/// A store operation of the gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GatewayOp {
    /// The request's own transaction.
    Write(RequestId),
    /// The removal of the request's record.
    Withdraw(RequestId),
    /// A read for the request's quota check.
    Admit(RequestId),
}

impl GatewayOp {
    pub(crate) const fn request(&self) -> &RequestId {
        let (Self::Write(id) | Self::Withdraw(id) | Self::Admit(id)) = self;
        id
    }
}

/// A store operation of the supervisor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SupervisorOp {
    /// A read that keeps the holder's view current.
    Refresh(Epoch),
    /// A batch that expires overdue context operations.
    Expire(Epoch),
    DeleteRefusals(Epoch),
    ConfirmDrains(Epoch),
    Call(Epoch, CallId),
    Context(Epoch, ContextId),
    EndingRead(Epoch, ContextId),
    CleanupRead(Epoch),
    CleanupDelete(Epoch),
}

impl SupervisorOp {
    pub(crate) const fn epoch(&self) -> Epoch {
        let (Self::Refresh(epoch)
        | Self::Expire(epoch)
        | Self::DeleteRefusals(epoch)
        | Self::ConfirmDrains(epoch)
        | Self::Call(epoch, _)
        | Self::Context(epoch, _)
        | Self::EndingRead(epoch, _)
        | Self::CleanupRead(epoch)
        | Self::CleanupDelete(epoch)) = self;
        *epoch
    }
}
