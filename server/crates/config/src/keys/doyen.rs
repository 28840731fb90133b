//! Doyen's own keys.

use crate::key::Kind::{Choice, Duration, HostNames, Name, Origins, Path, Text, Whole};
use crate::key::{KeyDoc, key};

pub(crate) const DEFAULTS: &str = "doyen.defaults";

/// Doyen's own keys.
pub(super) const KEYS: &[KeyDoc] = &[
    key(
        "doyen.data-dir",
        Path,
        "",
        "Directory for the embedded store, caches and logs, on a local disk. Default: \
         ~/.local/share/doyen.",
    ),
    key(
        "doyen.binaries-dir",
        Path,
        "",
        "Directory for binaries; with several hosts, one that all of them mount. Default: \
         doyen.data-dir.",
    ),
    key(
        "doyen.store",
        Choice(crate::stores::NAMES),
        "",
        "The metadata store: embedded (one host only), zookeeper or postgres. Default: what \
         metadatadao.class selects, else embedded.",
    ),
    key(
        "doyen.arbitration",
        Choice(&["store", "gossip"]),
        "store",
        "Only store is supported: the store decides between the sides of a partition.",
    ),
    key(
        "doyen.cluster-name",
        Name,
        "doyen",
        "Servers and drivers with another cluster name are refused.",
    ),
    key(
        "doyen.engine",
        Choice(&["spark", "process"]),
        "spark",
        "Engine of contexts that do not set their own: spark, or process for executables.",
    ),
    key(
        "doyen.max-contexts",
        Whole(1_000, 16_000),
        "1000",
        "Live contexts in the cluster, 1000 to 16000. Their settings may have 4 MiB for each \
         1000. Raise it only when all servers know this key.",
    ),
    key(
        "doyen.max-queued-jobs-per-context",
        Whole(0, 1_000),
        "0",
        "Jobs that may wait for a slot in one context, 0 to 1000. Further jobs get 503.",
    ),
    key(
        "doyen.allowed-origins",
        Origins,
        "[]",
        "Origins of web pages that may call the API, e.g. https://jobs.example.org.",
    ),
    key(
        "doyen.host-names",
        HostNames,
        "[]",
        "Host names that clients may use, including a proxy's. Empty allows only loopback names \
         on loopback, and any name elsewhere: set it there, against DNS rebinding.",
    ),
    key(
        "doyen.postgres.url",
        Text,
        "",
        "postgres://USER@HOST/DATABASE, without the password.",
    ),
    key(
        "doyen.postgres.password-file",
        Path,
        "",
        "File with the PostgreSQL password.",
    ),
    key(
        "doyen.zookeeper.session-timeout",
        Duration,
        "",
        "ZooKeeper session timeout, above 2 s. Failover does not wait for it. Default: \
         curator.sessionTimeoutMs.",
    ),
    key(
        "doyen.zookeeper.login-file",
        Path,
        "",
        "File with user:password for ZooKeeper. Doyen's znodes are then closed to other users.",
    ),
    key(
        "doyen.zookeeper.login-scheme",
        Choice(&["digest", "sasl", "kerberos", "x509"]),
        "digest",
        "digest or sasl (DIGEST-MD5), with login-file; kerberos; or x509, the client certificate.",
    ),
    key(
        "doyen.zookeeper.tls.ca-file",
        Path,
        "",
        "CA certificates (PEM) to verify ZooKeeper with. Turns TLS on.",
    ),
    key(
        "doyen.zookeeper.tls.certificate-file",
        Path,
        "",
        "Client certificate (PEM) for ZooKeeper.",
    ),
    key(
        "doyen.zookeeper.tls.key-file",
        Path,
        "",
        "Private key (PEM) of the client certificate.",
    ),
    key(
        "doyen.hdfs.kerberos-principal",
        Text,
        "",
        "Kerberos principal for HDFS. Default: the ticket cache's.",
    ),
    key(
        "doyen.hdfs.kerberos-keytab",
        Path,
        "",
        "Keytab of that principal. Unset: the ticket cache is used.",
    ),
    // Times of the protocol: `core/src/config/` cites the rule of each.
    key(
        "doyen.times.heartbeat-interval",
        Duration,
        "200 ms",
        "How often the singleton holder sends heartbeats. Below challenge-after; if unsure, \
         under a third of it.",
    ),
    key(
        "doyen.times.member-heartbeat-interval",
        Duration,
        "1 s",
        "How often the other servers send heartbeats. Below unreachable-after; if unsure, a \
         fifth of it.",
    ),
    key(
        "doyen.times.unreachable-after",
        Duration,
        "",
        "A server without a heartbeat for this long is unreachable. Below half of stable-after. \
         If unsure, leave it unset: 2/5 of stable-after, within 2 s to 5 s.",
    ),
    key(
        "doyen.times.challenge-after",
        Duration,
        "700 ms",
        "Without a heartbeat from the singleton holder for this long, a server challenges it \
         through the store. Raise it if the singleton moves needlessly; failover after a hang \
         slows by as much.",
    ),
    key(
        "doyen.times.challenge-timeout",
        Duration,
        "250 ms",
        "How long a challenged holder has to respond before it is replaced. If unsure, above \
         the latency of two store writes.",
    ),
    key(
        "doyen.times.challenge-interval",
        Duration,
        "1 s",
        "Min time between two challenges by one server.",
    ),
    key(
        "doyen.times.candidate-delay",
        Duration,
        "150 ms",
        "Extra wait before a take-over for each older candidate, so that the oldest wins. If \
         unsure, above the latency of one store write.",
    ),
    key(
        "doyen.times.store-heartbeat-interval",
        Duration,
        "2 s",
        "How often the singleton holder writes its store heartbeat. Below hung-after.",
    ),
    key(
        "doyen.times.hung-after",
        Duration,
        "5 s",
        "A holder whose store heartbeat has not advanced for this long is challenged, even if \
         it sends heartbeats. If unsure, above 2 × store-heartbeat-interval.",
    ),
    key(
        "doyen.times.store-probe-interval",
        Duration,
        "500 ms",
        "How often an idle server checks that the store responds. Below \
         store-unreachable-after.",
    ),
    key(
        "doyen.times.store-unreachable-after",
        Duration,
        "700 ms",
        "A holder that cannot reach the store for this long, while others can, invites a \
         take-over.",
    ),
    key(
        "doyen.times.downing-delay",
        Duration,
        "2 s",
        "In a partition, how long the side that the strategy does not prefer waits before it \
         downs the other. Above 2 × store-timeout.",
    ),
    key(
        "doyen.times.bootstrap-delay",
        Duration,
        "20 s",
        "Extra wait before the first bootstrap for each earlier seed node.",
    ),
    key(
        "doyen.times.rebootstrap-after",
        Duration,
        "10 s",
        "If all members seem dead and the singleton's store heartbeat has not advanced for this \
         long, a starting server takes over. If they are only silent, it waits at least as long \
         as a member would before it downs them. Above 2 × \
         store-heartbeat-interval + store-timeout.",
    ),
    key(
        "doyen.times.drain-delay",
        Duration,
        "2 s",
        "How long a singleton holder that shuts down keeps serving after /readyz turns 503. \
         Below shutdown-timeout; if unsure, above the time your proxy needs to notice.",
    ),
    key(
        "doyen.times.shutdown-timeout",
        Duration,
        "10 s",
        "Max duration of a graceful shutdown. Keep it below your service manager's stop \
         timeout.",
    ),
    key(
        "doyen.times.store-timeout",
        Duration,
        "800 ms",
        "Timeout of one store operation. Below half of downing-delay; if unsure, above the \
         store's worst write latency.",
    ),
    key(
        "doyen.times.operation-timeout",
        Duration,
        "",
        "How long a request to create or stop a context waits before 503. Between \
         challenge-after + challenge-timeout + store-timeout and request-timeout. Default: \
         context-creation-timeout, min 30 s, max 3/4 of request-timeout.",
    ),
    key(
        "doyen.times.driver-lost-after",
        Duration,
        "300 s",
        "A driver without any heartbeat for this long is declared lost and its context ends. \
         Keep it at least 10 × unreachable-after, and above the longest outage that contexts \
         should survive.",
    ),
    key(
        "doyen.times.driver-store-heartbeat-interval",
        Duration,
        "60 s",
        "How often a driver writes its store heartbeat. Three intervals + 4 × store-timeout \
         must be below 4/5 of driver-lost-after.",
    ),
    key(
        "doyen.times.driver-heartbeat-interval",
        Duration,
        "1 s",
        "How often a driver sends heartbeats to the servers. Three intervals must be below 4/5 \
         of driver-lost-after.",
    ),
    key(
        "doyen.times.adhoc-idle-timeout",
        Duration,
        "60 s",
        "An ad-hoc context that receives no job stops after this.",
    ),
    key(
        DEFAULTS,
        Name,
        "\"0.5\"",
        "The release whose defaults apply to the keys that are not set: 0.5, which are \
     spark-jobserver's, or 0.6. Give a new site the newest.",
    ),
];
