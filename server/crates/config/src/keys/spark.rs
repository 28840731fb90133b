//! spark-jobserver's keys under `spark`.

use crate::key::Effect::{None as NoEffect, NotYet};
use crate::key::Kind::{
    Addresses, Choice, Class, Duration, Name, Object, Path, Port, Switch, Text, Whole,
};
use crate::key::{KeyDoc, key, other};

const NO_SQL: &str = "of the SQL settings, only sqldao.jdbc.url, user and password are read";
const ALWAYS_FORKED: &str = "every context has its own process";
const NO_YARN: &str = "use the key without yarn-";

/// spark-jobserver's keys under `spark`.
pub(super) const KEYS: &[KeyDoc] = &[
    key(
        "spark.master",
        Name,
        "\"local[4]\"",
        "Spark master of contexts that do not set their own.",
    ),
    key(
        "spark.submit.deployMode",
        Choice(&["client", "cluster"]),
        "client",
        "Where drivers run, unless a context sets its own: client on the servers' hosts, cluster where the cluster manager places them.",
    ),
    key(
        "spark.master-provider",
        Class,
        "",
        "A SparkMasterProvider object on the contexts' class path, which chooses the master.",
    ),
    key(
        "spark.driver.supervise",
        Switch,
        "false",
        "Gives contexts the restart policy on-failure, unless they select another.",
    ),
    key(
        "spark.home",
        Path,
        "",
        "Spark of contexts that do not set their own. Unset: SPARK_HOME, or else PySpark.",
    ),
    other(
        "spark.webUrlPort",
        NoEffect("unused in spark-jobserver too"),
    ),
    other(
        "spark.job-number-cpus",
        NoEffect("unused in spark-jobserver too"),
    ),
    other("spark.job-cache.*", NoEffect("drivers have no job cache")),
    key(
        "spark.jobserver.port",
        Port,
        "8090",
        "HTTP port; 0 picks a free one.",
    ),
    key(
        "spark.jobserver.bind-address",
        Name,
        "\"127.0.0.1\"",
        "HTTP address. Before you bind beyond loopback, turn on authentication and TLS.",
    ),
    key(
        "spark.jobserver.ha.masters",
        Addresses,
        "[]",
        "Seed nodes: HOST:PORT of every server, in the same order on all. Empty for a single \
         server.",
    ),
    key(
        "spark.jobserver.daorootdir",
        Path,
        "",
        "Local cache of binaries. Must belong to the server's user and not be world-writable. \
         Default: cache/ in doyen.data-dir.",
    ),
    key(
        "spark.jobserver.metadatadao.class",
        Class,
        "",
        "spark-jobserver's way to choose the store: MetaDataZookeeperDAO or MetaDataSqlDAO. If \
         unsure, set doyen.store instead.",
    ),
    key(
        "spark.jobserver.binarydao.class",
        Class,
        "",
        "spark-jobserver's way to choose the binary store: HdfsBinaryObjectsDAO or \
         SqlBinaryObjectsDAO. If unsure, set doyen.binary-store instead.",
    ),
    key(
        "spark.jobserver.binarydao.dir",
        Path,
        "",
        "HDFS directory for binaries, e.g. hdfs://namenode:8020/jobserver/binaries, or an \
         s3a:// URL. One per cluster.",
    ),
    key(
        "spark.jobserver.zookeeperdao.connection-string",
        Text,
        "\"localhost:2181\"",
        "ZooKeeper servers as comma-separated HOST:PORT, with an optional chroot.",
    ),
    key(
        "spark.jobserver.zookeeperdao.dir",
        Text,
        "\"jobserver/db\"",
        "ZooKeeper path under which this cluster keeps its records.",
    ),
    key(
        "spark.jobserver.max-jobs-per-context",
        Whole(1, 10_000),
        "8",
        "Jobs that run at once in one context, 1 to 10000.",
    ),
    key(
        "spark.jobserver.short-timeout",
        Duration,
        "3 s",
        "How long a read waits for the store before it fails with 503.",
    ),
    key(
        "spark.jobserver.context-creation-timeout",
        Duration,
        "60 s",
        "How long POST /contexts waits; see doyen.times.operation-timeout.",
    ),
    key(
        "spark.jobserver.context-deletion-timeout",
        Duration,
        "15 s",
        "How long DELETE /contexts waits before it answers 202.",
    ),
    key(
        "spark.jobserver.dao-cleanup-after",
        Duration,
        "72h",
        "How long ended jobs and contexts, their results and their logs are kept.",
    ),
    key(
        "spark.jobserver.zookeeperdao.curator.sessionTimeoutMs",
        Duration,
        "10 s",
        "ZooKeeper session timeout, unless doyen.zookeeper.session-timeout is set.",
    ),
    other(
        "spark.jobserver.zookeeperdao.curator.*",
        NoEffect("Doyen reconnects without limit; see doyen.times.store-timeout"),
    ),
    other(
        "spark.jobserver.zookeeperdao.autopurge",
        NoEffect("use dao-cleanup-after"),
    ),
    other(
        "spark.jobserver.zookeeperdao.autopurge_after_hours",
        NoEffect("use dao-cleanup-after"),
    ),
    other("spark.jobserver.sqldao.*", NoEffect(NO_SQL)),
    other("spark.jobserver.startH2Server", NoEffect(NO_SQL)),
    other(
        "spark.jobserver.datadao.rootdir",
        NoEffect("data files are kept in the binary store"),
    ),
    other("spark.jobserver.context-per-jvm", NoEffect(ALWAYS_FORKED)),
    other(
        "spark.jobserver.kill-context-on-supervisor-down",
        NoEffect("contexts outlive servers"),
    ),
    other(
        "spark.jobserver.manager-initialization-timeout",
        NoEffect("contexts outlive servers"),
    ),
    other(
        "spark.jobserver.network-address-resolver",
        NoEffect("drivers connect to the servers and open no cluster port"),
    ),
    other(
        "spark.jobserver.yarn-context-creation-timeout",
        NoEffect(NO_YARN),
    ),
    other(
        "spark.jobserver.yarn-context-deletion-timeout",
        NoEffect(NO_YARN),
    ),
    other(
        "spark.jobserver.context-lookup-timeout",
        NoEffect("see short-timeout"),
    ),
    key(
        "spark.jobserver.named-object-creation-timeout",
        Duration,
        "60 s",
        "How long a job waits for a named object that another job is creating.",
    ),
    other(
        "spark.jobserver.dao-timeout",
        NoEffect("use doyen.times.store-timeout"),
    ),
    other(
        "spark.jobserver.startup_dao_cleanup_class",
        NoEffect("the singleton always recovers open records"),
    ),
    other(
        "spark.jobserver.cache-on-upload",
        NoEffect("a binary is cached at first use"),
    ),
    other(
        "spark.jobserver.job-bin-paths",
        NotYet("upload with POST /binaries/NAME"),
    ),
    other(
        "spark.jobserver.job-jar-paths",
        NotYet("upload with POST /binaries/NAME"),
    ),
    other(
        "spark.jobserver.result-chunk-size",
        NoEffect("results are not chunked"),
    ),
    other(
        "spark.jobserver.healthcheck",
        NoEffect("use /healthz, /livez, /readyz"),
    ),
    other(
        "spark.jobserver.jobdao",
        NoEffect("use doyen.store and binarydao.class"),
    ),
    other(
        "spark.jobserver.ignore-akka-hostname",
        NoEffect("unused in spark-jobserver too"),
    ),
    other(
        "spark.jobserver.default-sync-timeout",
        NoEffect("unused in spark-jobserver too"),
    ),
    key(
        "spark.context-settings.num-cpu-cores",
        Whole(1, 100_000),
        "4",
        "Cores of a context.",
    ),
    key(
        "spark.context-settings.memory-per-node",
        Name,
        "512m",
        "Executor memory of a context.",
    ),
    key(
        "spark.context-settings.forked-jvm-init-timeout",
        Duration,
        "30s",
        "How long a launched driver may take to register in the store.",
    ),
    key(
        "spark.context-settings.context-init-timeout",
        Duration,
        "60s",
        "How long a registered driver may take to start Spark. Raise it on a busy Spark \
         cluster.",
    ),
    key(
        "spark.context-settings.spark.session.hive.enabled",
        Switch,
        "false",
        "Hive support in contexts without a session factory, so that their tables last.",
    ),
    key(
        "spark.context-settings.doyen.sql.login-is-current-user",
        Switch,
        "false",
        "Spark's `current_user()` is the login, and not the account of Spark's process.",
    ),
    key(
        "spark.context-settings.python.executable",
        Name,
        "python3",
        "Python interpreter for Python jobs: a path, or a name in PATH. Unset, a server that a wheel \
         has installed uses the Python of its environment.",
    ),
    key(
        "spark.context-settings",
        Object,
        "{}",
        "Default settings of all contexts; a context's own settings override them.",
    ),
    key(
        "spark.contexts",
        Object,
        "{}",
        "Contexts to start with the server, once for the cluster: settings by name.",
    ),
];
