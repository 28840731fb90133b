//! What a request holds from its login until its response is sent: a place among the open requests,
//! a seat at the store, and memory.

use super::operation::{self, Operation};
use super::reply::{Outcome, Remembered};
use super::request::ApiRequest;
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

/// What an operation needs before its handler runs. Bodies and rows reserve their own memory.
#[derive(Clone, Copy)]
pub(crate) enum Demand {
    /// Nothing, so it is never refused.
    Probe,
    /// It counts among the followers instead.
    Follower,
    /// It may use the places that are kept for ending work.
    Stop,
    /// A read of one object of Livy's. Airflow fails its task if that is refused, and leaves the
    /// batch running beside the task's retry. So it waits out an overload.
    Poll,
    /// The same with the memory of a list.
    LogPoll,
    Plain,
    List,
    /// A list that keeps the store busy for longer than a seat counts.
    LongList,
    Download,
}

impl Demand {
    #[rustfmt::skip]
    pub(crate) fn of(operation: Operation, request: &ApiRequest) -> Self {
        use Operation::*;
        let follows = || matches!(request.query.boolean("follow"), Ok(Some(true)));
        match operation {
            ListJobs => Self::of_job_list(request),
            Health | Live | Ready | Metrics | Metricz | OpenApi | LivyVersion | GetCluster
            | Leave => Self::Probe,
            Events => Self::Follower,
            GetJobLog | GetContextLog if follows() => Self::Follower,
            GetJobLog | GetContextLog | GetData => Self::Download,
            KillJob | DeleteContext | ResetContexts | DeleteBatch | DeleteSession | StopSession
            | InterruptSession | CancelStatement | UnshareBinary | UnshareContext
            | UnshareData | DrainServer | UndoDrain | RevokeToken | RevokeUserTokens => Self::Stop,
            GetBatch | GetBatchState | GetSession | GetSessionState | GetStatement => Self::Poll,
            GetBatchLog | GetSessionLog => Self::LogPoll,
            ListBinaries | ListContexts | ListSpares | ListData | ListQuotas
            | ListBatches | ListSessions | ListStatements
            | GetContextConfig | ListApplicationFiles | GetDrain | ListTokens
            | ListUserObjects => Self::List,
            DeleteApplicationFile
            | GetBinary | UploadBinary | DeleteBinary | ListBinaryVersions | GetContext
            | CreateContext | ListNamedObjects | DropNamedObject | SubmitJob | GetJob | RerunJob
            | GetJobConfig | SubmitApplication | UploadApplicationFile | SubmitQuery | GetJobRows
            | ResetData | UploadData | DeleteData | ListBinaryGrants | ShareBinary
            | ListContextGrants | ShareContext | ListDataGrants | ShareData | CreateBatch
            | CreateSession | PostStatement | CompleteCode | HandOverBinary | HandOverContext
            | HandOverData | AddToken => Self::Plain,
        }
    }

    pub(crate) fn of_job_list(request: &ApiRequest) -> Self {
        match request.query.integer("limit") {
            Ok(Some(limit)) if limit > SHORT_LIST_MAX => Self::LongList,
            _ => Self::List,
        }
    }

    /// The flow in which it waits for the store; `None` if it never waits.
    pub(crate) fn class(self, operation: Operation, request: &ApiRequest) -> Option<Class> {
        Some(match self {
            Self::Probe => return None,
            Self::Stop => Class::Stop,
            _ if request.method != Method::GET => Class::Write,
            _ if operation.is_of_livy() => Class::PatientRead,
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
        response.extensions_mut().remove::<Remembered>();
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
    let is_of_livy = operation::at(&request.segments).any(|(found, _)| found.is_of_livy());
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
