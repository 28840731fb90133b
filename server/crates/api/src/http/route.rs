//! The properties of a route. `rest/routes.rs` has the table of all routes.

use axum::http::Method;
use doyen_auth::Permission;

/// The first segments of the paths of Livy's API.
pub(super) const LIVY_ROOTS: [&str; 3] = ["batches", "sessions", "version"];

/// One method on one path.
pub(crate) struct Route {
    pub(crate) id: OperationId,
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    /// `None` if it needs no login. This is checked before the body is read; the service checks it
    /// again.
    pub(crate) permission: Option<Permission>,
    pub(crate) demand: Demand,
    pub(crate) content: Content,
    pub(crate) charge: Charge,
}

impl Route {
    pub(crate) fn needs_cluster(&self) -> bool {
        self.demand != Demand::Probe
    }

    /// Whether it belongs to Livy's API, which has errors of its own and no stale responses.
    pub(crate) fn is_of_livy(&self) -> bool {
        let root = self.path.split('/').nth(1);
        root.is_some_and(|root| LIVY_ROOTS.contains(&root))
    }
}

/// Names a route in the OpenAPI document and in metrics, which keep the order of the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OperationId {
    pub(crate) row: usize,
    /// Such as `SubmitJob`.
    pub(crate) name: &'static str,
}

/// The resources that a request needs before its handler runs. Bodies and rows reserve their own memory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Nothing, so it is never refused, and answers also while the server joins.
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
    /// A list that keeps the store busy for longer than a seat counts. With a low `limit` it is a
    /// `List`.
    LongList,
    /// The memory for one chunk. A stream with `follow=true` is a `Follower` instead.
    Download,
}

/// The body of a successful response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// A request whose `Accept` excludes JSON gets 406.
    Json,
    /// Text or bytes of a limited length.
    Raw,
    /// It may be endless, so it is aborted once its login is no longer valid.
    Stream,
}

/// Whether a request creates something that a quota may refuse.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Charge {
    Free,
    /// It creates a context, a job or an upload.
    Charged,
    /// The same, for clients that repeat it after any 5xx without an idempotency key. An unknown
    /// outcome therefore gets 409.
    ChargedWithoutKey,
}

/// Whether decoded segments fit a path, in which `{name}` stands for any one segment.
pub(crate) fn matches(path: &str, segments: &[String]) -> bool {
    let mut given = segments.iter();
    let mut parts = path.split_terminator('/').skip(1);
    let fits = |part: &str| {
        given
            .next()
            .is_some_and(|segment| part.starts_with('{') || part == segment)
    };
    parts.all(fits) && given.next().is_none()
}
