//! A site whose PostgreSQL loses commits under running servers, and what its clients have seen.

use crate::api::Api;
use crate::cluster::{Cluster, Options};
use crate::fixtures::{CONTEXT, SOON};
use crate::http::Call;
use crate::services::postgres::Postgres;
use crate::services::proxy::{Proxy, Way};
use crate::wait;
use anyhow::{Context, Result, ensure};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The lease of the context. Short, since each repair waits for it.
const LEASE: &str = "10s";

/// Servers with a context that restarts, on a database that can be replaced.
#[derive(Debug)]
pub struct LossySite {
    /// Its servers.
    pub cluster: Cluster,
    /// Its jobs and batches.
    pub client: Witness,
    front: Proxy,
    primary: Postgres,
}

/// A standby, and the link through which it follows.
#[derive(Debug)]
pub struct Standby {
    database: Postgres,
    link: Proxy,
}

/// A client that records the responses that it gets.
#[derive(Debug)]
pub struct Witness {
    /// Each run of a job adds a line to its file `ID.runs`, and ends when there is no file `hold`.
    folder: PathBuf,
    /// The jobs whose end it awaits.
    open: BTreeSet<String>,
    /// How often each job had run when its end was seen.
    ended: BTreeMap<String, usize>,
    batches: Vec<u64>,
}

fn address_of(database: &Postgres) -> SocketAddr {
    ([127, 0, 0, 1], database.port).into()
}

impl LossySite {
    /// # Errors
    /// Something does not come up.
    pub async fn start(mut options: Options) -> Result<Self> {
        let primary = Postgres::start().await?;
        let front = Proxy::start(address_of(&primary)).await?;
        options.use_postgres(&primary.url(front.address().port()));
        options.extra += "doyen.binary-store = postgres\n";
        let cluster = Cluster::start(options).await?;
        let folder = cluster.path().join("runs");
        fs::create_dir(&folder)?;
        let script = format!(
            "#!/bin/sh\ncd '{}'\necho >> $DOYEN_JOB.runs\nsleep $1\n\
             while [ -e hold ]; do sleep 0.1; done\n",
            folder.display()
        );
        let api = cluster.api(0);
        api.upload_executable("job", script).await?;
        let batch = "#!/usr/bin/env python3\n";
        api.upload_executable("batch.py", batch).await?;
        let settings = [
            ("doyen.engine", "process"),
            ("doyen.restart.policy", "always"),
            ("doyen.restart.lease", LEASE),
            ("doyen.restart.max-restarts", "unlimited"),
        ];
        api.create_context(CONTEXT, &settings)
            .await?
            .expect(&[200])?;
        let client = Witness {
            folder,
            open: BTreeSet::new(),
            ended: BTreeMap::new(),
            batches: Vec::new(),
        };
        Ok(Self {
            cluster,
            client,
            front,
            primary,
        })
    }

    /// A standby that has all commits so far.
    ///
    /// # Errors
    /// It does not come up.
    pub async fn standby(&self) -> Result<Standby> {
        let link = Proxy::start(address_of(&self.primary)).await?;
        let database = self.primary.standby(link.address().port()).await?;
        Ok(Standby { database, link })
    }

    /// A base backup, which can be restored any number of times.
    ///
    /// # Errors
    /// `pg_basebackup` fails.
    pub fn back_up(&self) -> Result<Postgres> {
        self.primary.base_backup()
    }

    /// Kills the primary, and promotes the standby.
    ///
    /// # Errors
    /// It is not promoted.
    pub fn promote(&mut self, standby: Standby) -> Result<()> {
        standby.lag();
        self.primary.kill();
        standby.database.sql("SELECT pg_promote()")?;
        self.replace(standby.database);
        Ok(())
    }

    /// Kills the primary, and starts a copy of the backup in its place.
    ///
    /// # Errors
    /// That does not come up.
    pub async fn restore(&mut self, backup: &Postgres) -> Result<()> {
        self.primary.kill();
        self.replace(backup.start_copy().await?);
        Ok(())
    }

    /// The id of the cluster in the database; `None` during a repair.
    ///
    /// # Errors
    /// The database does not answer.
    pub fn cluster_id(&self) -> Result<Option<String>> {
        let query = "SELECT value::json ->> 'id' FROM doyen_records WHERE name = 'cluster'";
        let id = self.primary.query(query)?.trim().to_owned();
        Ok(Some(id).filter(|id| !id.is_empty()))
    }

    /// Restarts servers, as a service manager does, until all serve a cluster that is none of `former`.
    /// Returns its id.
    ///
    /// # Errors
    /// They do not in time.
    pub async fn until_repaired(&mut self, former: &[String]) -> Result<String> {
        let repaired = wait::until("the site is repaired", SOON, async || {
            self.cluster.restart_ended()?;
            let id = self.cluster_id()?.filter(|id| !former.contains(id));
            id.context("it has no new cluster")
        });
        let id = (repaired.await).with_context(|| self.cluster.logs(20))?;
        self.cluster.come_back().await?;
        Ok(id)
    }

    fn replace(&mut self, database: Postgres) {
        self.front.point_to(address_of(&database));
        self.primary = database;
    }
}

impl Standby {
    /// It gets no further commit.
    pub fn lag(&self) {
        self.link.set(Way::Cut);
    }
}

impl Witness {
    /// While this is set, no job ends.
    ///
    /// # Errors
    /// Its folder cannot be written.
    pub fn hold_jobs(&self, holds: bool) -> Result<()> {
        let file = self.folder.join("hold");
        match holds {
            true => Ok(fs::write(file, "")?),
            false => Ok(fs::remove_file(file)?),
        }
    }

    /// Submits a job that takes so many seconds.
    ///
    /// # Errors
    /// It is not accepted.
    pub async fn submit(&mut self, api: &Api, seconds: &str) -> Result<String> {
        let job = api.start_job(CONTEXT, "job", seconds, &json!({})).await?;
        self.open.insert(job.clone());
        Ok(job)
    }

    /// Creates a batch of Livy's API, and deletes it.
    ///
    /// # Errors
    /// It is not accepted.
    pub async fn create_batch(&mut self, api: &Api) -> Result<()> {
        let batch = Call::post("/batches", json!({"file": "batch.py"}).to_string());
        let created = api.call(batch).await?.expect(&[201])?.json();
        let id = created["id"].as_u64().context("a batch has an id")?;
        self.batches.push(id);
        api.call(Call::delete(format!("/batches/{id}"))).await?;
        Ok(())
    }

    /// Asks for each job that it awaits. One that the site has lost is awaited no more.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn poll(&mut self, api: &Api) -> Result<()> {
        for job in self.open.clone() {
            let reply = api.get(format!("/jobs/{job}")).await?.expect(&[200, 404])?;
            let status = reply.json()["status"].as_str().map(str::to_owned);
            if reply.status == 404 {
                self.open.remove(&job);
            } else if matches!(status.as_deref(), Some("FINISHED" | "ERROR" | "KILLED")) {
                self.open.remove(&job);
                self.ended.insert(job.clone(), self.runs(&job));
            }
        }
        Ok(())
    }

    /// # Errors
    /// A job does not end in time.
    pub async fn until_all_ended(&mut self, api: &Api) -> Result<()> {
        wait::until("all jobs have ended", SOON, async || {
            self.poll(api).await?;
            ensure!(self.open.is_empty(), "{:?}", self.open);
            Ok(())
        })
        .await
    }

    /// How often a job has run.
    #[must_use]
    pub fn runs(&self, job: &str) -> usize {
        let lines = fs::read(self.folder.join(format!("{job}.runs")));
        lines.map_or(0, |lines| lines.len())
    }

    /// The numbers of jobs whose end it has seen, and of batches.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        (self.ended.len(), self.batches.len())
    }

    /// Each job that ran after its end was seen, and each id that two batches got.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        let reruns = (self.ended.iter()).filter(|(job, runs)| self.runs(job) != **runs);
        let reruns = reruns.map(|(job, _)| format!("job {job} ran again after its end"));
        let mut ids = BTreeSet::new();
        let repeated = self.batches.iter().filter(|id| !ids.insert(**id));
        let repeated = repeated.map(|id| format!("two batches got the id {id}"));
        reruns.chain(repeated).collect()
    }
}
