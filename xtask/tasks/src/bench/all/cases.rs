//! What `bench all` runs, and the rows that each result gives.

/// One run of a benchmark.
pub(super) struct Case {
    /// The arguments of `cargo xtask bench`.
    pub(super) command: &'static str,
    /// The failures that it counts. The others fail at their first failed request.
    pub(super) failures: Option<&'static str>,
    pub(super) rows: &'static [Row],
}

/// A row of the table. `{name}` or `{name/0/inner}` stands for a field of the benchmark's JSON.
/// `{name:s}` turns milliseconds into seconds, and `{name:million}` divides by a million.
pub(super) struct Row {
    pub(super) measurement: &'static str,
    pub(super) result: &'static str,
    /// A peer from the same run if there is one, or else the setting that explains the result.
    pub(super) limit: &'static str,
}

impl Case {
    pub(super) fn arguments(&self) -> impl Iterator<Item = &'static str> {
        ["bench", self.command, "--json"]
            .into_iter()
            .flat_map(str::split_whitespace)
    }
}

const FAILOVER: &str = "{failed_calls} of {calls} requests, {downed} servers downed";
const STORE: &str = "{failed_calls} of {calls} requests, {lost} jobs lost";
const KILL_GAP: &str = "p50 {p50_ms} ms, p99 {p99_ms} ms, max {max_ms} ms";
const SILENCE_GAP: &str = "p50 {p50_ms:s} s, max {max_ms:s} s";
const CHALLENGE: &str = "`challenge-after` + `challenge-timeout`: 0.95 s";
const LATENCY: &str = "p50 {p50_ms} ms, p99 {p99_ms} ms";
const FLOOR: &str = "an empty executable: p50 {floor_p50_ms} ms";

/// Rounds and seconds are chosen for about half an hour on two slow cores. `growth` and `upload`
/// come last, so that their thousand processes and their writes disturb no other measurement.
pub(super) const CASES: &[Case] = &[
    Case {
        command: "failover --fault kill --rounds 100",
        failures: Some(FAILOVER),
        rows: &[Row {
            measurement: "failover after a kill",
            result: KILL_GAP,
            limit: "bare mechanism: p50 {limit_p50_ms} ms; slowest `fdatasync`: \
                    {disk_max_ms} ms",
        }],
    },
    Case {
        command: "failover --fault kill --rounds 100 --store zookeeper --skip-disk",
        failures: Some(FAILOVER),
        rows: &[Row {
            measurement: "failover after a kill, ZooKeeper",
            result: KILL_GAP,
            limit: "bare mechanism: p50 {limit_p50_ms} ms",
        }],
    },
    Case {
        command: "failover --fault kill --rounds 100 --store postgres --skip-disk",
        failures: Some(FAILOVER),
        rows: &[Row {
            measurement: "failover after a kill, PostgreSQL",
            result: KILL_GAP,
            limit: "bare mechanism: p50 {limit_p50_ms} ms",
        }],
    },
    Case {
        command: "failover --fault stop --rounds 10 --skip-disk",
        failures: Some(FAILOVER),
        rows: &[Row {
            measurement: "failover after a pause",
            result: SILENCE_GAP,
            limit: CHALLENGE,
        }],
    },
    Case {
        command: "failover --fault stop --rounds 10 --store zookeeper --skip-disk",
        failures: Some(FAILOVER),
        rows: &[Row {
            measurement: "failover after a pause, ZooKeeper",
            result: SILENCE_GAP,
            limit: CHALLENGE,
        }],
    },
    Case {
        command: "failover --fault cut --rounds 3 --store zookeeper --skip-disk",
        failures: Some(FAILOVER),
        rows: &[Row {
            measurement: "failover in a network partition, ZooKeeper",
            result: SILENCE_GAP,
            limit: CHALLENGE,
        }],
    },
    Case {
        command: "failover --fault graceful --rounds 5 --skip-disk",
        failures: Some(FAILOVER),
        rows: &[Row {
            measurement: "hand-over in a graceful shutdown",
            result: "p50 {p50_ms} ms, max {max_ms} ms",
            limit: "without a fault: p50 {calm_p50_ms} ms, max {calm_max_ms} ms",
        }],
    },
    Case {
        command: "store --fault kill --rounds 10",
        failures: Some(STORE),
        rows: &[Row {
            measurement: "outage after a kill of the embedded store",
            result: "p50 {away_p50_ms} ms, max {away_max_ms} ms",
            limit: "clients send every 10 ms",
        }],
    },
    Case {
        command: "store --fault stop --rounds 3",
        failures: Some(STORE),
        rows: &[Row {
            measurement: "outage after a pause of the embedded store",
            result: "p50 {away_p50_ms:s} s, max {away_max_ms:s} s",
            limit: "a store that hangs is replaced after 2 s",
        }],
    },
    Case {
        command: "overload --workload jobs --plot goodput.svg",
        failures: Some(
            "{singleton_moves} singleton moves; {context_restarts} drivers, {downed} \
             servers ended",
        ),
        rows: &[
            Row {
                measurement: "goodput at ten times the capacity",
                result: "{goodput_ratio} of the best step. Responses in all phases: {answers}",
                limit: "ideal: 1. Capacity: {workloads/0/capacity} jobs/s",
            },
            Row {
                measurement: "recovery after 10 s without the store",
                result: "{recovery_seconds} s",
                limit: "clients hang up after {client_timeout} s",
            },
            Row {
                measurement: "share of a user's jobs served in another's flood",
                result: "{neighbour_ratio}",
                limit: "ideal: 1",
            },
        ],
    },
    Case {
        command: "idle --seconds 15",
        failures: None,
        rows: &[Row {
            measurement: "max use of an idle server, driver or store",
            result: "{rss_mib} MiB, {cpu_percent} % of a core",
            limit: "spark-jobserver, not in this run: 250 MB",
        }],
    },
    Case {
        command: "follow --seconds 8",
        failures: None,
        rows: &[Row {
            measurement: "a server with 200 followers of logs and events",
            result: "{rss_growth_mib} MiB more, {cpu_percent} % of a core",
            limit: "without them: {rss_before_mib} MiB",
        }],
    },
    Case {
        command: "rest --store zookeeper --seconds 4",
        failures: None,
        rows: &[
            Row {
                measurement: "reads of a running job, ZooKeeper",
                result: "{reads_per_second}/s, p99 {read_p99_ms} ms",
                limit: "16 requests at a time",
            },
            Row {
                measurement: "jobs accepted into a queue, ZooKeeper",
                result: "{submits_per_second}/s, p99 {submit_p99_ms} ms",
                limit: "16 requests at a time",
            },
            Row {
                measurement: "empty jobs run to completion, ZooKeeper",
                result: "{life_per_second}/s, p99 {life_p99_ms} ms",
                limit: "8 slots, three commits for each job",
            },
        ],
    },
    Case {
        command: "rest --secure --seconds 3",
        failures: None,
        rows: &[
            Row {
                measurement: "reads with tokens, TLS and the audit log",
                result: "{secure_reads_per_second}/s",
                limit: "without them: {reads_per_second}/s",
            },
            Row {
                measurement: "accepted jobs with tokens, TLS and the audit log",
                result: "{secure_submits_per_second}/s",
                limit: "without them: {submits_per_second}/s",
            },
            Row {
                measurement: "completed jobs with tokens, TLS and the audit log",
                result: "{secure_life_per_second}/s",
                limit: "without them: {life_per_second}/s",
            },
        ],
    },
    Case {
        command: "standby --seconds 6",
        failures: None,
        rows: &[Row {
            measurement: "empty jobs, PostgreSQL with a synchronous standby 10 ms away",
            result: "{far_per_second}/s, p99 {far_p99_ms} ms",
            limit: "without the delay: {near_per_second}/s, p99 {near_p99_ms} ms",
        }],
    },
    Case {
        command: "list --store embedded",
        failures: None,
        rows: &[
            Row {
                measurement: "a filtered page of `GET /jobs`, among 100,000 jobs",
                result: "p50 {filter_p50_ms} ms; the first {filter_first_ms} ms, or \
                         {no_match_first_ms} ms if nothing matches",
                limit: "unfiltered: p50 {list_p50_ms} ms, p99 {list_p99_ms} ms",
            },
            Row {
                measurement: "a page of the console, among 100,000 jobs",
                result: "jobs: p50 {console_p50_ms} ms; overview: p50 {overview_p50_ms} ms",
                limit: "`GET /jobs`: p50 {list_p50_ms} ms",
            },
        ],
    },
    Case {
        command: "job --language scala --seconds 8",
        failures: None,
        rows: &[Row {
            measurement: "an empty Scala job",
            result: LATENCY,
            limit: FLOOR,
        }],
    },
    Case {
        command: "job --language python --seconds 6",
        failures: None,
        rows: &[Row {
            measurement: "an empty Python job",
            result: LATENCY,
            limit: FLOOR,
        }],
    },
    Case {
        command: "statement --seconds 6",
        failures: None,
        rows: &[Row {
            measurement: "an empty Python statement in a Livy session",
            result: LATENCY,
            limit: FLOOR,
        }],
    },
    Case {
        command: "sql --rounds 100 --rows 3000000",
        failures: None,
        rows: &[
            Row {
                measurement: "`select 1`",
                result: "p50 {p50_ms} ms",
                limit: "`collect` in Spark alone: p50 {bare_p50_ms} ms",
            },
            Row {
                measurement: "`select 1` in a Livy session",
                result: "p50 {livy_p50_ms} ms",
                limit: "through Doyen's route: p50 {p50_ms} ms",
            },
            Row {
                measurement: "a result of 3 million rows",
                result: "{rows_per_second:million} million rows/s; the server grows by \
                         {rss_growth_mib} MiB",
                limit: "`toLocalIterator` in Spark alone: {bare_rows_per_second:million} million \
                        rows/s",
            },
        ],
    },
    Case {
        command: "connect --rounds 2",
        failures: None,
        rows: &[
            Row {
                measurement: "one row through Spark Connect",
                result: "p50 {p50_ms} ms",
                limit: "without the gateway: p50 {direct_p50_ms} ms",
            },
            Row {
                measurement: "10 million rows through Spark Connect",
                result: "{rows_per_second:million} million rows/s",
                limit: "without the gateway: {direct_rows_per_second:million} million rows/s",
            },
        ],
    },
    Case {
        command: "context --rounds 3",
        failures: None,
        rows: &[Row {
            measurement: "creating a context",
            result: "{start_ms:s} s",
            limit: "Spark alone: {bare_submit_ms:s} s",
        }],
    },
    Case {
        command: "context --spare --rounds 1",
        failures: None,
        rows: &[Row {
            measurement: "a context from a warm spare, until its first query's rows",
            result: "{first_result_ms:s} s, of which {start_ms} ms create it",
            limit: "Spark alone: {bare_first_result_ms:s} s",
        }],
    },
    Case {
        command: "application --rounds 3",
        failures: None,
        rows: &[
            Row {
                measurement: "`doyen run`, cold",
                result: "{cold_ms:s} s",
                limit: "`spark-submit`: {bare_ms:s} s",
            },
            Row {
                measurement: "`doyen run` in a warm JVM",
                result: "{warm_ms:s} s",
                limit: "`spark-submit`: {bare_ms:s} s",
            },
            Row {
                measurement: "`doyen run` in a shared context",
                result: "{shared_ms:s} s",
                limit: "`spark-submit`: {bare_ms:s} s",
            },
            Row {
                measurement: "`doyen run --project` in a shared context",
                result: "{project_ms:s} s; the first run {project_first_ms:s} s",
                limit: "without a project: {shared_ms:s} s",
            },
        ],
    },
    Case {
        command: "backfill --runs 24",
        failures: None,
        rows: &[Row {
            measurement: "24 runs at once",
            result: "the first ends after {first_ms:s} s, the last after {last_ms:s} s",
            limit: "one run alone: {alone_ms:s} s",
        }],
    },
    Case {
        command: "restart --fault driver --rounds 1",
        failures: Some("{lost} jobs lost, {doubled} doubled"),
        rows: &[Row {
            measurement: "a job runs again after a kill of its driver",
            result: "{p50_ms:s} s",
            limit: "start of Spark alone: {bare_start_ms:s} s",
        }],
    },
    Case {
        command: "growth --jobs 0 --rounds 3",
        failures: None,
        rows: &[
            Row {
                measurement: "an empty job, with 998 contexts",
                result: "{rows/0/large} ms",
                limit: "with 98: {rows/0/small} ms",
            },
            Row {
                measurement: "a page of `GET /jobs`, with 998 contexts",
                result: "{rows/1/large} ms",
                limit: "with 98: {rows/1/small} ms",
            },
            Row {
                measurement: "failover after a kill, with 998 contexts",
                result: "{rows/2/large} ms",
                limit: "with 98: {rows/2/small} ms",
            },
            Row {
                measurement: "a server's start, with 998 contexts",
                result: "{rows/3/large} ms",
                limit: "with 98: {rows/3/small} ms",
            },
            Row {
                measurement: "memory of the largest server, with 998 contexts",
                result: "{rows/4/large} MiB",
                limit: "with 98: {rows/4/small} MiB",
            },
        ],
    },
    Case {
        command: "upload",
        failures: None,
        rows: &[Row {
            measurement: "an upload of 1 GiB to local files",
            result: "{mib_per_second} MiB/s; the server grows by {rss_growth_mib} MiB",
            limit: "the disk alone: {bare_mib_per_second} MiB/s",
        }],
    },
];
