//! Work without Spark, which is cheap enough to fill the history.

use crate::soak::account::{Checked, Failure, same};
use crate::soak::team::{PATIENCE, TEAMS, Team, patiently};
use doyen_tests::api::encode;
use doyen_tests::http::Call;
use serde_json::{Value, json};
use std::time::Instant;
use tokio::time::{sleep_until, timeout};

/// Too large for a job's record.
const LARGE: usize = 100_000;

impl Team<'_> {
    /// Results of three sizes, each with its log.
    pub(super) async fn executable(&self, order: u64, round: usize) -> Checked {
        let job = self
            .echo(order, [0, 3_000, 0, 3_000, LARGE][round % 5], "")
            .await?;
        self.call(Call::get(format!("{job}/log?follow=true")), &[200])
            .await
            .map(drop)
    }

    /// A context with a new name, in which one job fails and one is killed.
    pub(super) async fn short_lived_context(&self, order: u64) -> Checked {
        let name = format!("{}-{order}", self.name);
        self.create_context(&name, "doyen.engine=process").await?;
        let submit = async |class: &str, order| {
            let path = format!(
                "/jobs?context={name}&cp={}-echo&mainClass={class}",
                self.name
            );
            self.submit(&path, order, &self.config(order, 0)).await
        };
        let jobs = async {
            let job = submit("fail", order).await?;
            self.wait(&job, "ERROR").await?;
            self.expect_in_log(&job, &format!("order {order}.")).await?;
            let job = submit("hang", self.run.account.order()).await?;
            self.wait(&job, "RUNNING").await?;
            self.delete(&job).await?;
            self.wait(&job, "KILLED").await
        };
        jobs.await
            .and(self.delete(&format!("/contexts/{name}")).await)
    }

    pub(super) async fn callback(&self, order: u64) -> Checked {
        let receiver = &self.run.receiver;
        let job = self
            .echo(order, 0, &format!("&callbackUrl={}", encode(&receiver.url)))
            .await?;
        let id = job.trim_start_matches("/jobs/");
        let result = patiently(async || {
            receiver
                .take(id)
                .ok_or_else(|| format!("no callback of {job}"))
        });
        same(
            "the callback",
            &result.await.map_err(Failure::Lost)?,
            self.config(order, 0),
        )
    }

    /// A stream has the end of a job, unless it breaks or says that it has missed events.
    pub(super) async fn events(&self, order: u64) -> Checked {
        let broken = |error: reqwest::Error| Failure::Unknown(error.to_string());
        let authority = std::fs::read(self.run.credentials.ca_file())?;
        let roots = reqwest::Certificate::from_pem_bundle(&authority).map_err(broken)?;
        let client = reqwest::Client::builder()
            .no_proxy()
            .tls_certs_only(roots)
            .build();
        let url = format!("https://{}/events?status=FINISHED", self.next_server().http);
        let request = client.map_err(broken)?.get(url).bearer_auth(self.token());
        let follow = async {
            let stream = request
                .send()
                .await
                .and_then(reqwest::Response::error_for_status);
            let mut stream = stream.map_err(broken)?;
            let mut seen = String::new();
            let mut read_until = async |wanted: &str| {
                while !seen.contains(wanted) {
                    if seen.contains("event: missed") {
                        return Err(Failure::Unknown("the server has missed events".to_owned()));
                    }
                    let chunk = stream.chunk().await.map_err(broken)?;
                    let chunk =
                        chunk.ok_or_else(|| Failure::Unknown("the stream has ended".to_owned()))?;
                    seen += &String::from_utf8_lossy(&chunk);
                }
                Ok(())
            };
            read_until("event: ready").await?;
            let job = self.echo(order, 0, "").await?;
            // The token's expiry ends the stream, so the wait must be shorter.
            let event = timeout(
                self.run.periods.day,
                read_until(job.trim_start_matches("/jobs/")),
            );
            event
                .await
                .map_err(|_| Failure::Lost(format!("no event of {job}")))?
        };
        timeout(PATIENCE * 2, follow)
            .await
            .map_err(std::io::Error::from)?
    }

    /// Pages and lists show the team's own objects, and none of the other team.
    pub(super) async fn console(&self, round: usize) -> Checked {
        const PAGES: [&str; 5] = [
            "/console/contexts",
            "/console/binaries",
            "/console/jobs",
            "/jobs?status=FINISHED",
            "/contexts",
        ];
        self.get("/metrics").await?;
        let path = PAGES[round % PAGES.len()];
        let page = self.get(path).await?.text();
        let shows = |team: &&str| {
            ["process", "echo"]
                .iter()
                .any(|name| page.contains(&format!("{team}-{name}")))
        };
        same(
            &format!("the list of teams in {path}"),
            &TEAMS.into_iter().filter(shows).collect(),
            [self.name],
        )
    }

    /// Neither the other team nor an expired token reads a job.
    pub(super) async fn access(&self, order: u64) -> Checked {
        let call = Call::get(self.echo(order, 0, "").await?);
        let credentials = &self.run.credentials;
        let expired = credentials
            .expired_token(self.index)
            .map(|token| (token, 401));
        for (token, status) in [(credentials.token(1 - self.index), 404)]
            .into_iter()
            .chain(expired)
        {
            let reply = patiently(async || self.attempt(&call, &token).await).await;
            reply.map_err(Failure::Wrong)?.expect(&[status])?;
        }
        Ok(())
    }

    /// A large result survives cleanups and sweeps until its retention ends.
    pub(super) async fn history(&self, order: u64, end: Instant) -> Checked {
        let start = Instant::now();
        let retention = self.run.periods.retention();
        let job = self.echo(order, LARGE, "").await?;
        sleep_until((start + retention * 9 / 10).min(end).into()).await;
        match self.expect_result(&job, self.config(order, LARGE)).await {
            Err(Failure::Lost(text)) if start.elapsed() >= retention => Err(Failure::Unknown(text)),
            outcome => outcome,
        }
    }

    /// During a store's outage, a log may be completed after its job's end.
    pub(super) async fn expect_in_log(&self, object: &str, line: &str) -> Checked {
        let found = patiently(async || match self.get(&format!("{object}/log")).await {
            Ok(log) if !log.text().contains(line) => Err(format!(
                "no `{line}` in the log of {object}: {}",
                log.brief()
            )),
            outcome => Ok(outcome.map(drop)),
        });
        found.await.map_err(Failure::Lost)?
    }

    /// Runs a job that returns its configuration, and returns its path.
    async fn echo(&self, order: u64, bytes: usize, parameters: &str) -> Checked<String> {
        let team = self.name;
        let config = self.config(order, bytes);
        let path =
            format!("/jobs?context={team}-process&cp={team}-echo&mainClass=echo{parameters}");
        let job = self.submit(&path, order, &config).await?;
        self.expect_result(&job, config).await.map(|()| job)
    }

    fn config(&self, order: u64, bytes: usize) -> Value {
        let padding = format!("{order:010}").repeat(bytes / 10);
        json!({"order": order, "ledger": self.run.account.ledger, "padding": padding})
    }
}
