//! Who may see the Spark UI of a context, and where that is. A context is given by its id, so that a
//! link never leads to a later context of the same name.

use crate::driver_port::DriverPort;
use crate::owners::Owners;
use crate::{Error, Service};
use doyen_auth::Permission;
use doyen_auth::caller::{Caller, Excerpt};
use doyen_core::identity::{ContextId, hour_of};
use doyen_core::load::Class;
use doyen_core::records::context::{ContextRecord, ContextState, IntentNumber, LifeRecord};
use doyen_core::records::grants::{ContextGrants, Right};
use doyen_core::records::job::JobRecord;
use doyen_core::store::transaction::Query;
use doyen_stores::logs::summary::SummaryRecord;
use doyen_stores::records::record;
use doyen_support::net::tunnel::{NoUi, Purpose, ServerTls, Tunnel};

/// A context that a caller may see.
pub struct UiLocation {
    pub context: ContextRecord,
    pub may_kill: bool,
    /// The caller, with no more than the role that gives the right.
    pub viewer: Excerpt,
    /// The last attempt that has stored a port.
    pub attempt: Option<IntentNumber>,
    /// If its driver runs and relays the UI.
    port: Option<DriverPort>,
}

impl UiLocation {
    pub const fn is_relayed(&self) -> bool {
        self.port.is_some()
    }

    /// A connection to the UI's HTTP server.
    pub async fn open(&self, tls: Option<&ServerTls>) -> Result<Result<Tunnel, NoUi>, Error> {
        let Some(port) = &self.port else {
            return Ok(Err(NoUi::NoSpark));
        };
        let (tunnel, reply): (_, Result<(), NoUi>) =
            port.dial(&self.context.name, Purpose::Ui, tls).await?;
        Ok(reply.map(|()| tunnel))
    }
}

pub async fn locate(
    service: &Service,
    caller: &Caller,
    id: &ContextId,
) -> Result<UiLocation, Error> {
    caller.require(Permission::ContextsRead)?;
    let missing = || Error::not_found("There is no such context, or you may not see it.");
    let is_plain = id
        .as_str()
        .bytes()
        .all(|it| it.is_ascii_hexdigit() || it == b'-');
    hour_of(id.as_str())
        .filter(|_| is_plain)
        .ok_or_else(missing)?;
    service.wait_until_joined(false).await;
    let _seat = service.take_seat(caller, Class::Read).await?;
    let layout = service.layout()?;
    let keys = [
        layout.ended(id),
        layout.context(id),
        layout.life(id),
        layout.context_grants(id),
    ];
    let read = service.read(Query::keys(keys.clone()));
    let (snapshot, port) = tokio::try_join!(read, DriverPort::last(service, id))?;
    let [places @ .., status, grants] = &keys;
    let context = places
        .iter()
        .find_map(|key| record::<ContextRecord>(&snapshot, key, "a context"));
    let context = context.map(|it| it.value).filter(|it| !it.is_spare());
    let context = context.ok_or_else(missing)?;
    let shared =
        record::<ContextGrants>(&snapshot, grants, "a context's grants").map(|it| it.value);
    let mut owners = Owners::default();
    if let Some(shared) = &shared {
        owners.note(shared);
    }
    let owner = owners.of(&context);
    let right_of = |caller: &Caller| {
        let shared = shared.as_ref().filter(|_| !context.state.is_final());
        caller
            .right_to(&owner)
            .max(shared.and_then(|it| it.right_of(caller)))
    };
    let right = right_of(caller).ok_or_else(|| missing().of_other_user())?;
    let roles = std::iter::once(None).chain(caller.roles().map(Some));
    let mut viewers = roles.map(|role| caller.excerpt(role));
    let viewer = viewers.find(|viewer| right_of(&viewer.caller()) == Some(right));
    let status = record::<LifeRecord>(&snapshot, status, "a driver's status");
    let driver = status.and_then(|status| status.value.driver);
    let is_running = context.state == ContextState::Running;
    Ok(UiLocation {
        may_kill: right == Right::Own && caller.has(Permission::JobsDelete),
        viewer: viewer.ok_or_else(missing)?,
        attempt: port.as_ref().map(|port| port.endpoint.attempt),
        port: port.filter(|port| is_running && port.is_of(driver) && port.endpoint.serves_ui),
        context,
    })
}

/// The summary of a job that the caller has got from this service.
pub async fn summary(service: &Service, job: &JobRecord) -> Result<Option<SummaryRecord>, Error> {
    let key = service.layout()?.summary(job.id.as_str());
    let snapshot = service.read(Query::keys([key.clone()])).await?;
    Ok(record(&snapshot, &key, "a job's summary").map(|summary| summary.value))
}
