//! Detects that PostgreSQL has lost commits, as after a failover to an asynchronous standby.
//!
//! Versions and fencing epochs must never go back: a process that remembers a lost commit would
//! take an old record for a new one. The table `doyen_history` counts the commits of each *run*
//! (one PostgreSQL server from its start to its stop). A process remembers the counts that it has
//! seen and compares them at each connection. A promoted standby is another run, so later commits
//! cannot hide a gap.
//!
//! The process that finds a gap records it. Every process that used the store before that record
//! exits, also one that saw no lost commit itself: its peers may have reported one to it. A server
//! that starts finds the record, and repairs the site (rule F12).

use super::connect::{Connection, text};
use super::problem::explain;
use anyhow::{anyhow, bail, ensure};
use doyen_core::jobs::recovery::{Lineage, StoreHistory};
use doyen_core::time::Stamp;
use doyen_support::health::{self, Cause};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio_postgres::{Client, Error, Row};

/// Why a connection is closed when another process has found a gap.
pub(super) const LOSS_RECORDED: &str = "another process found that commits were lost";
/// One row with a [`Status`]. `doyen_commits()` would take a snapshot of its own.
pub(super) const STATUS: &str = "
    SELECT coalesce((SELECT commits FROM doyen_history WHERE run = doyen_run()), 0) AS commits,
        current_setting('transaction_read_only')::boolean AS is_read_only, count(*) AS losses,
        (sum(lost) FILTER (WHERE lost_at IS NOT NULL))::bigint AS lost,
        date_trunc('second', max(lost_at))::text AS lost_at,
        (extract(epoch FROM max(lost_at)) * 1000)::bigint AS lost_ms
    FROM doyen_history WHERE lost > 0";
const REPLACED: &str = "PostgreSQL now has another of Doyen's stores than this process has used";
pub(super) const MIXED: &str = "its tables hold two stores, as after a dump was loaded while servers ran. Stop the \
     servers, load the dump into an empty database, and force a repair before you start them";
const SYSTEM: &str = "SELECT system_identifier::text FROM pg_control_system()";

/// What one process has seen of the store's history, over all its connections.
#[derive(Debug, Default)]
pub(super) struct History(Mutex<Observed>);

#[derive(Clone, Debug, Default)]
struct Observed {
    /// The id of the store.
    store: Option<String>,
    /// The highest count of commits, by run.
    commits: BTreeMap<i64, i64>,
    /// The timeline of the last server that was used.
    timeline: u32,
    /// Its system identifier.
    system: String,
    /// How many losses were on record at the first connection, and when the last was found.
    losses: Option<i64>,
    found_at: Option<Stamp>,
    /// The recorded losses that the operator has not cleared.
    report: Option<String>,
    /// Whether commits were lost while this process ran.
    is_rolled_back: bool,
}

/// The state of the server, which each read returns.
pub(super) struct Status {
    pub(super) commits: i64,
    pub(super) is_read_only: bool,
    losses: i64,
    found_at: Option<Stamp>,
    report: Option<String>,
}

impl Status {
    async fn of(client: &Client) -> Result<Self, Error> {
        Self::from_row(&client.query_typed_one(STATUS, &[]).await?)
    }

    pub(super) fn from_row(row: &Row) -> Result<Self, Error> {
        let lost: Option<i64> = row.try_get("lost")?;
        let at: Option<&str> = row.try_get("lost_at")?;
        let report = lost.zip(at).map(|(lost, at)| {
            format!(
                "PostgreSQL lost at least {lost} acknowledged commits (found at {at}), as after a \
                 failover to an asynchronous standby: the latest jobs, contexts and binaries may be \
                 missing, and the repair ends all unfinished jobs. Use synchronous replication. To \
                 clear this report, run `UPDATE doyen_history SET lost_at = NULL`"
            )
        });
        match &report {
            Some(report) => health::report(Cause::CommitsLost, "metadata", report, Duration::MAX),
            None => health::clear(Cause::CommitsLost, "metadata"),
        }
        Ok(Self {
            commits: row.try_get("commits")?,
            is_read_only: row.try_get("is_read_only")?,
            losses: row.try_get("losses")?,
            found_at: row.try_get::<_, Option<i64>>("lost_ms")?.map(super::stamp),
            report,
        })
    }
}

impl History {
    /// Compares a server with what was seen before, and returns its run.
    ///
    /// # Errors
    /// Why this process must not use that server.
    pub(super) async fn verify(&self, connection: &Connection) -> anyhow::Result<i64> {
        let client = &connection.client;
        let failed = |error: Error| anyhow!(explain(&error));
        let store = text(
            client,
            "SELECT coalesce(string_agg(id, ','), '') FROM doyen_store",
        );
        let ((run, found), store) = tokio::try_join!(counts(client), store).map_err(failed)?;
        ensure!(!store.contains(','), MIXED);
        let before = self.observed().clone();
        let gap = |(run, seen): (&i64, &i64)| (*run, seen - found.get(run).unwrap_or(&0));
        let gaps = before.commits.iter().map(gap);
        let gaps: Vec<(i64, i64)> = gaps.filter(|(_, lost)| *lost > 0).collect();
        if !gaps.is_empty() && connection.timeline < before.timeline {
            bail!(
                "it is a former primary (timeline {}, after {} was in use) and lacks commits; stop \
                 it or make it a standby. If you went back to it on purpose, stop Doyen's servers \
                 and drivers, and run `doyen repair --force`",
                connection.timeline,
                before.timeline
            );
        }
        if before.store.as_ref().is_some_and(|known| *known != store) {
            // Its own site has lost nothing, and must not be repaired.
            let mut observed = self.observed();
            observed.report = Some(REPLACED.to_owned());
            observed.is_rolled_back = true;
            bail!(REPLACED);
        }
        if let Some(known) = before.losses {
            record_losses(client, &gaps, known).await.map_err(failed)?;
        }
        // Some hosted services lack the function.
        let (status, system) = tokio::join!(Status::of(client), text(client, SYSTEM));
        let status = status.map_err(failed)?;
        let mut observed = self.observed();
        observed.report = status.report;
        if !gaps.is_empty() || status.losses > *observed.losses.get_or_insert(status.losses) {
            observed.is_rolled_back = true;
            bail!("commits were lost");
        }
        observed.store = Some(store);
        observed.commits = found;
        observed.timeline = connection.timeline;
        observed.system = system.unwrap_or_default();
        observed.found_at = status.found_at;
        Ok(run)
    }

    /// The commits of a run that were seen so far.
    pub(super) fn commits(&self, run: i64) -> i64 {
        self.observed().commits.get(&run).copied().unwrap_or(0)
    }

    /// Records that the server of this run has reached this count of commits.
    pub(super) fn advance(&self, run: i64, commits: i64) {
        let mut observed = self.observed();
        let seen = observed.commits.entry(run).or_default();
        *seen = commits.max(*seen);
    }

    /// Notes a status; `false` if it shows a loss that is new to this process.
    pub(super) fn update(&self, run: i64, status: Status) -> bool {
        self.advance(run, status.commits);
        let mut observed = self.observed();
        observed.report = status.report;
        observed.losses.is_none_or(|known| status.losses <= known)
    }

    /// How many losses were on record at the first connection.
    pub(super) fn losses(&self) -> u64 {
        self.observed().losses.map_or(0, i64::unsigned_abs)
    }

    /// That count, with the other evidence that a starting server needs.
    pub(super) fn evidence(&self) -> StoreHistory {
        let losses = self.losses();
        let observed = self.observed();
        StoreHistory {
            losses,
            found_at: observed.found_at,
            lineage: Some(Lineage {
                system: observed.system.clone(),
                timeline: observed.timeline,
            }),
        }
    }

    /// The losses on record, for operators.
    pub(super) fn report(&self) -> Option<String> {
        self.observed().report.clone()
    }

    /// Why this process must exit, if it must.
    pub(super) fn rollback(&self) -> Option<String> {
        let observed = self.observed();
        let report = observed.report.as_deref();
        let report = report.unwrap_or("PostgreSQL lost acknowledged commits");
        observed.is_rolled_back.then(|| report.to_owned())
    }

    fn observed(&self) -> MutexGuard<'_, Observed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The server's own run, and the commits of every run that it knows.
async fn counts(client: &Client) -> Result<(i64, BTreeMap<i64, i64>), Error> {
    let run = client.query_typed_one("SELECT doyen_run()", &[]).await?;
    let all = "SELECT run, commits FROM doyen_history";
    let mut counts = BTreeMap::new();
    for row in client.query_typed(all, &[]).await? {
        counts.insert(row.try_get(0)?, row.try_get(1)?);
    }
    Ok((run.try_get(0)?, counts))
}

/// Only the first process to find a run's gap dates it and notifies the others, so that a late one
/// does not stop the servers that have restarted since. A run can lose commits twice, as when dumps are
/// loaded into a running server, and a dump can lack earlier losses. So rows of no run are added until
/// there are more losses than the `known` ones.
async fn record_losses(client: &Client, gaps: &[(i64, i64)], known: i64) -> Result<(), Error> {
    let Some((_, lost)) = gaps.first() else {
        return Ok(());
    };
    let of_runs = gaps.iter().map(|(run, lost)| {
        format!(
            "INSERT INTO doyen_history (run, commits) VALUES ({run}, 0) ON CONFLICT DO NOTHING;
            WITH first AS (
                UPDATE doyen_history SET lost_at = now() WHERE run = {run} AND lost = 0 RETURNING run
            ) SELECT pg_notify('doyen_loss', '') FROM first;
            UPDATE doyen_history SET lost = greatest(lost, {lost}) WHERE run = {run};"
        )
    });
    let again = format!(
        "WITH again AS (
            INSERT INTO doyen_history SELECT -1 - loss, 0, CASE loss WHEN {known} THEN {lost} ELSE 1 END, now()
            FROM generate_series((SELECT count(*) FROM doyen_history WHERE lost > 0), {known}) loss
            ON CONFLICT DO NOTHING RETURNING run
        ) SELECT pg_notify('doyen_loss', '') FROM again"
    );
    // Our own notification would close the connection before the report is read.
    client.batch_execute("UNLISTEN doyen_loss").await?;
    let statements: String = of_runs.chain([again]).collect();
    client.batch_execute(&statements).await
}
