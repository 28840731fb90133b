//! Opens a tunnel to the Spark Connect service of a caller's context.

use super::contexts::names::{self, Usage};
use super::contexts::personal;
use super::grants::GrantWatch;
use super::{Error, NAME_BYTES_MAX, Service, connect_sessions};
use crate::driver_port::{self, DriverPort};
use doyen_auth::Permission;
use doyen_auth::caller::Caller;
use doyen_core::identity::Incarnation;
use doyen_core::load::Class;
use doyen_core::records::context::ContextState;
use doyen_core::records::grants::Right;
use doyen_jobs::connect::unsuitable;
use doyen_support::net::tunnel::{Offer, Purpose, ServerTls, Tunnel};
use doyen_support::retry::RetryPolicy;
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A driver stores its port while Spark starts. After this long in `RUNNING` it has none.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A tunnel to a driver.
pub struct OpenTunnel {
    pub tunnel: Tunnel,
    pub offer: Offer,
    pub driver: Incarnation,
    /// If the caller relies on a grant: the API must close the tunnel when that is revoked.
    pub watch: Option<GrantWatch>,
}

/// Creates the caller's personal context unless it runs. False if this session has ended with the last
/// one, and so needs none.
pub async fn start_personal(
    service: &Service,
    caller: &Caller,
    session: Option<&str>,
) -> Result<bool, Error> {
    caller.require(Permission::SparkConnect)?;
    service.wait_until_joined(false).await;
    let _seat = service.take_seat(caller, Class::PatientRead).await?;
    let last = personal::last(service, caller).await?;
    if let Some(session) = session
        && !last.is_some_and(|context| personal::takes_work(context.state))
        && !connect_sessions::bind_to(service, caller, &personal::name(caller), session, None)
            .await?
    {
        return Ok(false);
    }
    personal::ensure(service, caller).await.map(|()| true)
}

/// Waits for up to `request_timeout` while the context starts or restarts.
pub async fn open(
    service: &Service,
    caller: &Caller,
    name: &str,
    tls: Option<&ServerTls>,
) -> Result<OpenTunnel, Error> {
    caller.require(Permission::SparkConnect)?;
    if name.len() > NAME_BYTES_MAX {
        return Err(Error::not_found("context of this name not found"));
    }
    service.wait_until_joined(false).await;
    let policy = RetryPolicy::every(POLL_INTERVAL).within(service.settings.request_timeout);
    let mut retry = policy.start();
    let mut missing_since = None;
    loop {
        let since = missing_since.take();
        let opened = match locate(service, caller, name).await {
            Ok(Some((port, watch))) => {
                let dialled = port.dial(name, Purpose::Connect, tls).await;
                dialled.and_then(|(tunnel, offer): (_, Result<Offer, String>)| {
                    let offer = offer.map_err(|why| refused(name, &why))?;
                    Ok(OpenTunnel {
                        tunnel,
                        offer,
                        driver: port.endpoint.driver,
                        watch,
                    })
                })
            }
            Ok(None) => {
                let since = *missing_since.insert(since.unwrap_or_else(Instant::now));
                Err(without_port(name, since.elapsed()))
            }
            Err(error) => Err(error),
        };
        match opened {
            Err(error) if error.is_transient() && retry.wait().await => {}
            other => return other,
        }
    }
}

/// The port and key of the running driver; `None` if it has stored no port.
async fn locate(
    service: &Service,
    caller: &Caller,
    name: &str,
) -> Result<Option<(DriverPort, Option<GrantWatch>)>, Error> {
    let _seat = service.take_seat(caller, Class::PatientRead).await?;
    let (context, status) = names::find_live(service, caller, name).await?;
    let state = context.state;
    if state == ContextState::Stopping {
        return Err(Usage::Write.not_found(name));
    }
    if let Some(why) = unsuitable(&context) {
        return Err(refused(name, why));
    }
    if state != ContextState::Running {
        let state = state.name();
        return Err(Error::unavailable(format!("context {name} is {state}")));
    }
    let driver = status.and_then(|status| status.driver);
    let port = DriverPort::last(service, &context.id).await?;
    let watch = GrantWatch::of_context(caller, &context, Right::Use);
    Ok(port
        .filter(|port| port.is_of(driver))
        .map(|port| (port, watch)))
}

fn without_port(name: &str, waited: Duration) -> Error {
    if waited < PUBLISH_TIMEOUT {
        return Error::unavailable(format!("context {name} has not reported its port yet"));
    }
    let why = "its driver was started without doyen.connect.port, or by an older release; create \
               the context again";
    refused(name, why)
}

fn refused(name: &str, why: &str) -> Error {
    driver_port::refused(name, Purpose::Connect, why)
}
