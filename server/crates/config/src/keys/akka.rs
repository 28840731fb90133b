//! spark-jobserver's keys outside `spark`: cluster, HTTP, downing, access control.

use crate::key::Effect::None as NoEffect;
use crate::key::Kind::{Class, Duration, DurationOr, Name, Port, Size, Switch, Text};
use crate::key::{KeyDoc, key, other};

const NO_AKKA: &str = "Doyen does not use Akka";
const NO_SQL: &str = "for PostgreSQL, set doyen.postgres.url";

/// spark-jobserver's keys outside `spark`: cluster, HTTP, downing, access control.
pub(super) const KEYS: &[KeyDoc] = &[
    key(
        "akka.remote.netty.tcp.hostname",
        Name,
        "\"127.0.0.1\"",
        "Host at which other servers reach this one, spelled as in spark.jobserver.ha.masters.",
    ),
    key(
        "akka.remote.netty.tcp.port",
        Port,
        "2552",
        "Port for heartbeats and gossip.",
    ),
    key(
        "akka.cluster.downing-provider-class",
        Class,
        "",
        "Sets the default split-brain strategy: keep-oldest if unset or \
         akka.downing.KeepOldestDowningProvider, keep-majority with Akka's \
         akka.cluster.sbr.SplitBrainResolverProvider.",
    ),
    key(
        "akka.cluster.auto-down-unreachable-after",
        DurationOr("off"),
        "off",
        "Leave it off. A duration is ignored with a warning: the split-brain resolver always applies.",
    ),
    key(
        "akka.cluster.seed-node-timeout",
        Duration,
        "5s",
        "How long the first seed node looks for a running cluster before it bootstraps one.",
    ),
    key(
        "akka.cluster.retry-unsuccessful-join-after",
        Duration,
        "10s",
        "How long a server waits to be admitted before it starts joining again.",
    ),
    other(
        "akka.http.server.pipelining-limit",
        NoEffect("requests on a connection are served in order"),
    ),
    key(
        "akka.http.server.request-timeout",
        DurationOr("infinite"),
        "40 s",
        "Max time to answer a request, or infinite. Also caps a job's timeout parameter.",
    ),
    key(
        "akka.http.server.idle-timeout",
        DurationOr("infinite"),
        "60 s",
        "An idle connection is closed after this, or infinite. Must exceed request-timeout.",
    ),
    key(
        "akka.http.server.parsing.max-content-length",
        Size,
        "30m",
        "Max size of a binary, a data file or a job's configuration. Uploads are streamed, so a large \
         value costs them no memory.",
    ),
    other(
        "akka.http.server.enabledProtocols",
        NoEffect("unused in spark-jobserver too"),
    ),
    other("akka.*", NoEffect(NO_AKKA)),
    other("akka-http-cors.*", NoEffect("use doyen.allowed-origins")),
    key(
        "custom-downing.stable-after",
        Duration,
        "20s",
        "How long a network partition must stay unchanged before servers are downed. Above 2 × \
         doyen.times.unreachable-after. It does not delay failover: if unsure, keep it above \
         your longest pause.",
    ),
    key(
        "custom-downing.oldest-auto-downing.preferred-oldest-member-role",
        Text,
        "supervisor",
        "Only supervisor is supported: servers count, drivers do not.",
    ),
    key(
        "custom-downing.oldest-auto-downing.down-if-alone",
        Switch,
        "on",
        "Under keep-oldest, if a partition isolates the oldest server from two or more others: on \
         downs the oldest, off downs the others. If unsure, keep it on.",
    ),
    other(
        "custom-downing.down-removal-margin",
        NoEffect("fencing makes a margin unnecessary"),
    ),
    other(
        "spray.*",
        NoEffect(
            "only the timeouts and max-content-length are read, where akka.http.server does not set them",
        ),
    ),
    other("flyway.*", NoEffect(NO_SQL)),
    other(
        "jobserver.current-user",
        NoEffect("internal to spark-jobserver"),
    ),
];
