//! Every default that a version has changed. The reader applies this table, `doyen config check` and
//! `doyen config defaults` print it, and the manual's page "Defaults" is generated from it.

use super::Condition::{Always, Logins, LoopbackOrLogins};
use super::DefaultsVersion::V0_6;
use super::NewDefault::{SparkSettings, Unset, Value};
use super::{Change, MASTER};
use crate::features::{personal, runs, spark_ui};

/// In the order of their versions. The default before a key's first row is in the table of keys.
pub const CHANGES: &[Change] = &[
    Change {
        since: V0_6,
        key: "spark.context-settings.memory-per-node",
        default: Unset,
        condition: Always,
        effect: "Executors get Spark's own default of memory, as under spark-submit.",
    },
    Change {
        since: V0_6,
        key: "spark.context-settings.num-cpu-cores",
        default: Unset,
        condition: Always,
        effect: "Doyen sets no spark.cores.max. On a standalone cluster, a context then takes all \
                 free cores, as under spark-submit.",
    },
    Change {
        since: V0_6,
        key: MASTER,
        default: Value("\"local[*]\""),
        condition: Always,
        effect: "A context without a master uses all cores of its host, up to a spark.cores.max in its \
                 own settings.",
    },
    Change {
        since: V0_6,
        key: "spark.*",
        default: SparkSettings,
        condition: Always,
        effect: "Spark's settings beside spark.master, such as spark.executor.memory, apply to all \
                 contexts, as if they stood in spark.context-settings.",
    },
    Change {
        since: V0_6,
        key: "doyen.max-queued-jobs-per-context",
        default: Value("100"),
        condition: Always,
        effect: "A job for a busy context waits for a slot, instead of getting 503.",
    },
    Change {
        since: V0_6,
        key: runs::MAX_PER_SERVER,
        default: Value("auto"),
        condition: Always,
        effect: "Jobs with a context of their own are queued while a server runs one for each core.",
    },
    Change {
        since: V0_6,
        key: runs::MAX_MEMORY,
        default: Value("auto"),
        condition: Always,
        effect: "They are also queued while a server's drivers would exceed the memory of its host.",
    },
    Change {
        since: V0_6,
        key: personal::ENABLED,
        default: Value("true"),
        condition: Always,
        effect: "SQL and Spark Connect need no context: each user gets their own.",
    },
    Change {
        since: V0_6,
        key: "spark.context-settings.spark.session.hive.enabled",
        default: Value("true"),
        condition: Always,
        effect: "Contexts have Hive's catalog, so tables last on one host.",
    },
    Change {
        since: V0_6,
        key: "spark.context-settings.doyen.sql.login-is-current-user",
        default: Value("true"),
        condition: Always,
        effect: "current_user() is the login, and not the account of Spark's process.",
    },
    Change {
        since: V0_6,
        key: "doyen.livy.exact",
        default: Value("true"),
        condition: Always,
        effect: "Livy's API gives Livy's own responses, which Zeppelin, Hue and NiFi need.",
    },
    Change {
        since: V0_6,
        key: spark_ui::PORT,
        default: Value("8095"),
        condition: LoopbackOrLogins,
        effect: "Servers serve Spark's UI of every context. If that port is taken, they use a free one.",
    },
    Change {
        since: V0_6,
        key: "doyen.access.role-names-grant",
        default: Value("off"),
        condition: Logins,
        effect: "A role or group that is named like a permission no longer grants it.",
    },
    Change {
        since: V0_6,
        key: "doyen.access.uploads",
        default: Value("protected"),
        condition: Logins,
        effect: "Users cannot replace or delete the binaries of others.",
    },
];
