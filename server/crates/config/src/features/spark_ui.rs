//! Spark's UI through the servers, its History Server, and the summaries of jobs.

use super::connect;
use super::urls::{origin, web_url};
use crate::checks::Context;
use crate::key::{KeyDoc, Kind, key};
use url::Url;

pub const PORT: &str = "doyen.spark-ui.port";
pub(crate) const CONSOLE_URL: &str = "doyen.console-url";
const URL: &str = "doyen.spark-ui.url";
const HISTORY_SERVER: &str = "doyen.spark-ui.history-server";
const EVENT_LOG_DIR: &str = "doyen.spark-ui.event-log-dir";
const SUMMARIES: &str = "doyen.spark-ui.summaries";

pub(super) const KEYS: &[KeyDoc] = &[
    key(
        CONSOLE_URL,
        Kind::Text,
        "",
        "The address at which browsers reach the HTTP port, e.g. \"https://jobs.example.org\". It \
         is an allowed origin. Unset: links have the request's host.",
    ),
    key(
        PORT,
        Kind::Port,
        "0",
        "Port on spark.jobserver.bind-address that serves the Spark UI of every context, usually \
         8095; 0 for none.",
    ),
    key(
        URL,
        Kind::Text,
        "",
        "The address at which browsers reach doyen.spark-ui.port. Unset: the console's, with that \
         port.",
    ),
    key(
        HISTORY_SERVER,
        Kind::Text,
        "",
        "The address of Spark's History Server, where the link of an ended context leads.",
    ),
    key(
        EVENT_LOG_DIR,
        Kind::Text,
        "",
        "The folder that the History Server reads, as a URI or an absolute path. Contexts write \
         their event logs there, unless Spark's settings say otherwise.",
    ),
    key(
        SUMMARIES,
        Kind::Switch,
        "on",
        "Store a summary of the stages of each job that uses Spark.",
    ),
];

#[derive(Clone, Debug, Default)]
pub struct SparkUiSettings {
    /// 0 for any free one.
    pub port: Option<u16>,
    /// Whether a free port will do if that one is taken.
    pub is_port_a_preference: bool,
    pub url: Option<Url>,
    pub history_server: Option<Url>,
    pub event_log_dir: Option<String>,
    pub keeps_summaries: bool,
}

pub(crate) fn read(context: &mut Context<'_>, console: Option<&Url>) -> SparkUiSettings {
    let values = context.values;
    let mut settings = SparkUiSettings {
        port: Some(values.port(PORT)).filter(|port| *port != 0),
        is_port_a_preference: values.has_default(PORT) && values.maybe_text(URL).is_none(),
        url: origin(context, URL),
        history_server: web_url(context, HISTORY_SERVER),
        event_log_dir: values.maybe_text(EVENT_LOG_DIR),
        keeps_summaries: values.switch(SUMMARIES),
    };
    for other in [
        "spark.jobserver.port",
        "akka.remote.netty.tcp.port",
        connect::PORT,
    ] {
        if settings.port.is_none_or(|port| port != values.port(other)) {
            continue;
        }
        if settings.is_port_a_preference {
            settings.port = Some(0);
        } else {
            context.refuse(PORT, format!("{other} is the same port"));
        }
    }
    if settings.url.is_some() && settings.url.as_ref() == console {
        context.refuse(
            URL,
            format!("it needs another host or port than {CONSOLE_URL}"),
        );
    }
    if settings.url.is_some() && settings.port.is_none() {
        context.note(URL, &format!("ignored without {PORT}"));
    }
    if let Some(console) = console.filter(|it| it.scheme() == "https") {
        if settings
            .url
            .as_ref()
            .is_some_and(|it| it.scheme() == "http")
        {
            context.note(
                URL,
                "passes travel to this address without TLS: use https://",
            );
        }
        let gets_cookies = |it: &Url| it.scheme() == "https" && it.host() == console.host();
        if settings.history_server.as_ref().is_some_and(gets_cookies) {
            context.note(
                HISTORY_SERVER,
                "browsers send it the console's cookies: give it another host name",
            );
        }
    }
    let folder = settings.event_log_dir.as_deref();
    if folder.is_some_and(|it| !it.starts_with('/') && !it.contains(":/")) {
        let message = "expected an absolute path or a URI, e.g. \"hdfs:///spark-events\"";
        context.refuse(EVENT_LOG_DIR, message);
    }
    settings
}
