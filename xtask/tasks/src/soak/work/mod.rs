//! What each team does again and again. Every result follows from the number of its order.

mod process;
mod spark;

use super::account::Checked;
use super::team::Team;
use std::time::{Duration, Instant};
use tokio::time::sleep_until;

#[derive(Clone, Copy, Debug)]
pub(super) enum Work {
    Executable,
    Scala,
    Sql,
    Context,
    Callback,
    Events,
    Console,
    Access,
    History,
    Python,
    Session,
    Connect,
    Application,
    Batch,
}

impl Work {
    pub(super) const ALL: [Self; 14] = [
        Self::Executable,
        Self::Scala,
        Self::Sql,
        Self::Context,
        Self::Callback,
        Self::Events,
        Self::Console,
        Self::Access,
        Self::History,
        Self::Python,
        Self::Session,
        Self::Connect,
        Self::Application,
        Self::Batch,
    ];

    /// Its name, and the seconds between two starts.
    const fn schedule(self) -> (&'static str, u64) {
        match self {
            Self::Executable => ("executable", 4),
            Self::Scala => ("scala", 7),
            Self::Sql => ("sql", 19),
            Self::Context => ("context", 37),
            Self::Callback => ("callback", 29),
            Self::Events => ("events", 31),
            Self::Console => ("console", 17),
            Self::Access => ("access", 59),
            Self::History => ("history", 31),
            Self::Python => ("python", 89),
            Self::Session => ("livy_session", 131),
            Self::Connect => ("spark_connect", 149),
            Self::Application => ("application", 179),
            Self::Batch => ("livy_batch", 601),
        }
    }

    pub(super) async fn repeat(self, team: &Team<'_>, end: Instant) {
        let (name, seconds) = self.schedule();
        let account = &team.run.account;
        let interval = Duration::from_secs(seconds);
        // The teams take turns.
        let offset = interval.min(team.run.periods.run) / 8 * if team.index == 0 { 1 } else { 5 };
        let mut next = Instant::now() + offset;
        let mut round = 0;
        let mut has_passed = false;
        while next < end {
            sleep_until(next.into()).await;
            let order = account.order();
            let outcome = self.once(team, order, round, end).await;
            account.record(name, order, &outcome);
            has_passed |= outcome.is_ok();
            round += 1;
            next = (next + interval).max(Instant::now());
        }
        if !has_passed {
            account.wrong(format!("{name} never succeeded for {}", team.name));
        }
    }

    async fn once(self, team: &Team<'_>, order: u64, round: usize, end: Instant) -> Checked {
        match self {
            Self::Executable => team.executable(order, round).await,
            Self::Scala => team.scala(order, round).await,
            Self::Sql => team.sql(order, round).await,
            Self::Context => team.short_lived_context(order).await,
            Self::Callback => team.callback(order).await,
            Self::Events => team.events(order).await,
            Self::Console => team.console(round).await,
            Self::Access => team.access(order).await,
            Self::History => team.history(order, end).await,
            Self::Python => team.python(order).await,
            Self::Session => team.session(order, round).await,
            Self::Connect => team.connect(order).await,
            Self::Application => team.application(order).await,
            Self::Batch => team.batch(order).await,
        }
    }
}

impl Team<'_> {
    /// Creates the contexts that last for the whole run; returns their names and ids.
    pub(super) async fn set_up(&self) -> Checked<Vec<(String, String)>> {
        const PROCESS: &str = "doyen.engine=process&doyen.restart.policy=on-failure";
        self.upload(
            "echo",
            "application/x-executable",
            include_str!("../jobs/echo.sh").into(),
        )
        .await?;
        self.upload("application.py", "text/x-python", spark::APPLICATION.into())
            .await?;
        let mut contexts = Vec::new();
        for (kind, settings) in [("spark", ""), ("process", PROCESS)] {
            let name = format!("{}-{kind}", self.name);
            let id = self.create_context(&name, settings).await?;
            contexts.push((name, id));
        }
        Ok(contexts)
    }
}
