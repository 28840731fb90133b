//! The resources that a request holds from its login until its response is sent: a place among the
//! open requests, a seat (its turn at the store), and memory.

use super::reply::{CacheableBody, Outcome};
use super::request::ApiRequest;
use super::route::{Content, Demand, LIVY_ROOTS, Route};
use super::{held, stale};
use crate::App;
use axum::http::Method;
use axum::response::Response;
use doyen_core::load::Class;
use doyen_service::Error;
use doyen_service::limits::{SMALL_BYTES, Share, charge};
use doyen_service::store_admission::Seat;
use hyper::body::Body as _;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout_at};

/// The records that a list reads at once. A list that keeps more adds that itself.
const LIST_BYTES: usize = 2 << 20;
/// A segment of a log, or a chunk of the binary store.
const STREAM_BYTES: usize = 512 << 10;

const SHORT_LIST_MAX: i32 = 200;

impl Demand {
    /// Adapts the demand of a route to the parameters of a request.
    pub(crate) fn for_request(self, route: &Route, request: &ApiRequest) -> Self {
        let query = &request.query;
        let is_long =
            || matches!(query.integer("limit"), Ok(Some(limit)) if limit > SHORT_LIST_MAX);
        let follows = || matches!(query.boolean("follow"), Ok(Some(true)));
        match self {
            Self::LongList if !is_long() => Self::List,
            Self::Download if route.content == Content::Stream && follows() => Self::Follower,
            _ => self,
        }
    }

    /// The class in which it queues for the store; `None` if it never waits.
    pub(crate) fn class(self, route: &Route, request: &ApiRequest) -> Option<Class> {
        Some(match self {
            Self::Probe => return None,
            Self::Stop => Class::Stop,
            _ if request.method != Method::GET => Class::Write,
            _ if route.is_of_livy() => Class::PatientRead,
            _ => Class::Read,
        })
    }
}

/// Marks a response that holds its place until it is sent, so its connection is not idle.
#[derive(Clone, Copy)]
pub(super) struct HoldsPlace;

pub(crate) struct Admission {
    place: Option<Share>,
    _turn: Option<OwnedMutexGuard<()>>,
    _seat: Option<Seat>,
    memory: Option<Share>,
}

impl Admission {
    pub(crate) async fn begin(
        app: &App,
        request: &ApiRequest,
        demand: Demand,
        class: Option<Class>,
    ) -> Result<Self, Error> {
        let limits = &app.service.limits;
        let caller = &request.caller;
        let place = match demand {
            Demand::Probe | Demand::Follower => None,
            Demand::Stop => Some(limits.admit_stop(caller)?),
            Demand::Poll | Demand::LogPoll => Some(limits.admit_poll(caller)?),
            Demand::Plain | Demand::List | Demand::LongList | Demand::Download => {
                Some(limits.admit(caller)?)
            }
        };
        let turn = match demand {
            Demand::LongList => Some(limits.take_list_turn(caller).await?),
            _ => None,
        };
        let seat = match class {
            Some(_) if matches!(demand, Demand::Poll | Demand::LogPoll) => {
                Some(app.service.wait_for_seat(caller).await?)
            }
            Some(class) => Some(take_seat(app, request, class).await?),
            None => None,
        };
        let memory = match demand {
            // Livy's clients fail on the first 503.
            Demand::List | Demand::LogPoll if matches!(class, Some(Class::PatientRead)) => {
                Some(limits.reserve(caller.name(), LIST_BYTES).await?)
            }
            Demand::List | Demand::LogPoll | Demand::LongList => {
                Some(limits.reserve_briefly(caller.name(), LIST_BYTES).await?)
            }
            Demand::Download => Some(
                limits
                    .reserve_briefly(Some(caller.owner()), STREAM_BYTES)
                    .await?,
            ),
            Demand::Probe | Demand::Follower | Demand::Stop | Demand::Poll | Demand::Plain => None,
        };
        Ok(Self {
            place,
            _turn: turn,
            _seat: seat,
            memory,
        })
    }

    /// Charges a large response until it is sent. That of a read is dropped if there is no room.
    pub(crate) fn finish(self, app: &App, request: &ApiRequest, mut response: Response) -> Outcome {
        let memory = response.extensions_mut().remove::<Share>().or(self.memory);
        let length = response.body().size_hint().exact();
        let length = length.map(|length| usize::try_from(length).unwrap_or(usize::MAX));
        if self.place.is_none() || length.is_some_and(|length| length <= SMALL_BYTES) {
            return Ok(response);
        }
        let is_reserved = memory.is_some();
        let memory = memory.unwrap_or_else(|| {
            app.service
                .limits
                .memory
                .empty_share(Some(request.caller.owner()))
        });
        match (is_reserved, length) {
            (true, None) => {}
            (false, _) if request.method == Method::GET => {
                charge(&memory, length.unwrap_or(STREAM_BYTES))?;
            }
            _ => memory.correct(length.unwrap_or(STREAM_BYTES)),
        }
        response.extensions_mut().remove::<CacheableBody>();
        response.extensions_mut().insert(HoldsPlace);
        Ok(response.map(|body| held::until_sent(body, (self.place, memory))))
    }
}

/// While the store is unavailable, a request waits for a seat as long as it would wait with one.
async fn take_seat(app: &App, request: &ApiRequest, class: Class) -> Result<Seat, Error> {
    let arrived = Instant::now();
    let outage = match app.service.take_seat(&request.caller, class).await {
        Err(outage @ Error::StoreUnavailable(_)) => outage,
        decided => return decided,
    };
    let is_of_livy = LIVY_ROOTS.contains(&request.segment(0));
    let (class, patience) = match class {
        _ if is_of_livy => (class, app.settings.request_timeout * 9 / 10),
        Class::Read if stale::last(app, request).is_none() => {
            (Class::PatientRead, app.settings.short_timeout)
        }
        _ => return Err(outage),
    };
    let again = app
        .service
        .patiently(patience, || app.service.take_seat(&request.caller, class));
    timeout_at(arrived + patience, again)
        .await
        .unwrap_or(Err(outage))
}
