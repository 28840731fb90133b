//! The lasting link to a page of a context's Spark UI, as the console and Livy's API show it.

use crate::App;
use crate::http::browser::{self, redirect};
use crate::http::reply::Failure;
use crate::http::request::ApiRequest;
use axum::http::HeaderMap;
use axum::response::Response;
use doyen_core::identity::ContextId;
use doyen_core::records::context::{ContextRecord, IntentNumber};
use doyen_jobs::connect::has_spark;
use doyen_service::Error;
use doyen_stores::logs::summary::SummaryRecord;
use std::fmt;
use url::form_urlencoded::Serializer;

/// A path and query below the root of a UI, which Spark can read in only one way.
#[derive(Clone, Default)]
pub(crate) struct UiPage(String);

impl UiPage {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let page = Self(text.to_owned());
        let is_plain =
            page.segments().all(is_plain) && text.bytes().all(|it| it.is_ascii_graphic());
        let missing = || Error::not_found("Spark's UI has no such page.");
        is_plain.then_some(page).ok_or_else(missing)
    }

    /// A relayed UI acts on a GET. Versions after 4.1 can also hold and resume an application.
    pub(crate) fn kills(&self) -> bool {
        let acts = |name: String| {
            ["kill", "hold", "resume"]
                .iter()
                .any(|it| name.starts_with(it))
        };
        self.segments().map(str::to_ascii_lowercase).any(acts)
    }

    pub(crate) fn is_static(&self) -> bool {
        self.segments().next() == Some("static")
    }

    /// A redirect to this page of a UI that is not relayed. A job can influence its address.
    pub(crate) fn at(&self, ui: &str) -> Result<Response, Error> {
        match ui.starts_with("http://") || ui.starts_with("https://") {
            true => Ok(redirect(&format!("{}/{self}", ui.trim_end_matches('/')))),
            false => Err(Error::not_found("The context's UI has no valid address.")),
        }
    }

    fn segments(&self) -> impl Iterator<Item = &str> {
        self.0.split('?').next().unwrap_or_default().split('/')
    }
}

impl fmt::Display for UiPage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn is_plain(segment: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !segment.starts_with('.') && segment.bytes().all(is_allowed)
}

/// It is displayed as a path with a query.
pub(crate) struct Link {
    pub(crate) context: ContextId,
    /// Without it, the link follows restarts.
    pub(crate) attempt: Option<IntentNumber>,
    /// That attempt's name at the History Server.
    pub(crate) application: Option<String>,
    pub(crate) page: UiPage,
}

impl Link {
    pub(crate) fn to(context: &ContextId) -> Self {
        Self {
            context: context.clone(),
            attempt: None,
            application: None,
            page: UiPage::default(),
        }
    }

    /// To a page of the attempt that ran a job.
    pub(crate) fn of_job(context: &ContextId, summary: &SummaryRecord, page: String) -> Self {
        Self {
            context: context.clone(),
            attempt: Some(summary.attempt),
            application: Some(summary.summary.application.clone()),
            page: UiPage(page),
        }
    }

    pub(crate) fn parse(request: &ApiRequest) -> Result<Self, Failure> {
        let page = UiPage::parse(request.query.get("page").unwrap_or_default())?;
        // Any site can send a browser here.
        if page.kills() {
            return Err(Error::NotAllowed("A link cannot kill.".to_owned()).into());
        }
        Ok(Self {
            context: ContextId::new(request.segment(2)),
            attempt: request
                .query
                .parsed("attempt", "a number")?
                .map(IntentNumber),
            application: request.query.get("application").map(str::to_owned),
            page,
        })
    }

    pub(crate) fn at_history_server(&self, app: &App) -> Option<Response> {
        let server = app.extras.spark_ui.history_server.as_ref()?;
        let application = self
            .application
            .as_ref()
            .filter(|it| it.split('/').all(is_plain))?;
        let server = server.as_str().trim_end_matches('/');
        if self.page.segments().next() == Some("api") {
            return self.page.at(server).ok();
        }
        self.page
            .at(&format!("{server}/history/{application}"))
            .ok()
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let query = Serializer::new(String::new())
            .extend_pairs(self.attempt.map(|it| ("attempt", it.0.to_string())))
            .extend_pairs(self.application.iter().map(|it| ("application", it)))
            .extend_pairs((!self.page.0.is_empty()).then_some(("page", &self.page.0)))
            .finish();
        let mark = if query.is_empty() { "" } else { "?" };
        write!(f, "/console/spark/{}{mark}{query}", self.context)
    }
}

/// Whether this server has a place to which the link of such a context leads.
pub(crate) const fn is_offered(app: &App, has_ended: bool) -> bool {
    match has_ended {
        true => app.extras.spark_ui.history_server.is_some(),
        false => app.extras.spark_ui.port.is_some(),
    }
}

pub(crate) fn exists(app: &App, context: &ContextRecord) -> bool {
    is_offered(app, context.state.is_final()) && has_spark(context)
}

/// The link with the console's origin.
pub(crate) fn absolute(app: &App, headers: &HeaderMap, context: &ContextId) -> Option<String> {
    let origin = browser::console_url(app, headers)?
        .origin()
        .ascii_serialization();
    Some(format!("{origin}{}", Link::to(context)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_hides_a_kill() {
        for path in [
            "jobs/job/kill?id=1",
            "/stages//stage/KILL/",
            "jobs/job/%6bill/",
            "jobs/job/kill;a/",
            "jobs/job\\kill",
            "static/../jobs/",
        ] {
            assert!(
                UiPage::parse(path).ok().is_none_or(|page| page.kills()),
                "{path}"
            );
        }
        assert!(!UiPage::parse("jobs/?sort=Job+Id%20/kill").unwrap().kills());
    }
}
