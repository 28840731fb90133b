//! `doyen sql` at a terminal. Each statement is a query, and all share one session.

use super::args::SqlArgs;
use super::interrupts::{Interrupt, Interrupts};
use super::sql_input::Input;
use super::{jobs, sql, sql_script, sql_wait};
use crate::client::error::Error;
use crate::client::http::Client;
use doyen_api::rest::responses::JobStatus;
use doyen_support::text;
use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};
use serde_json::Value;
use std::io::stdin;
use std::time::{Duration, Instant};
use uuid::Uuid;

const SESSION_ENDED: &str = "doyen.SessionEnded";

struct Prompt<'a> {
    client: &'a Client,
    args: &'a SqlArgs,
    format: &'a str,
    interrupts: Interrupts,
    session: Uuid,
    /// Whether a new session would differ from this one.
    has_state: bool,
}

pub(super) async fn run(client: &Client, args: &SqlArgs, json: bool) -> Result<(), Error> {
    if args.idempotency_key.is_some() {
        let why = "--idempotency-key is for one query: give its statements";
        return Err(Error::Usage(why.to_owned()));
    }
    sql::body(args, "")?;
    let mut input = Input::open()?;
    let mut prompt = Prompt {
        client,
        args,
        format: if json { "json" } else { &args.format },
        interrupts: Interrupts::listen()?,
        session: Uuid::new_v4(),
        has_state: false,
    };
    text::error("End a statement with a semicolon. Ctrl-C kills a query, and Ctrl-D leaves.");
    loop {
        let typed;
        (input, typed) = prompt.read(input).await?;
        let Some(typed) = typed else {
            return Ok(());
        };
        for statement in sql_script::split(&typed).unwrap_or_else(|| vec![&typed]) {
            let outcome = prompt.execute(statement).await;
            client.progress.clear();
            client.progress.forget_notes();
            if prompt.interrupts.is_terminated {
                return outcome;
            }
            if let Err(error) = outcome {
                text::error(&format!("doyen: {error}"));
                break;
            }
        }
    }
}

impl Prompt<'_> {
    /// The editor blocks, so it gets a thread, and this one waits for SIGTERM.
    async fn read(&mut self, mut input: Input) -> Result<(Input, Option<String>), Error> {
        let mode = tcgetattr(stdin());
        let mut reading =
            tokio::task::spawn_blocking(move || input.read().map(|typed| (input, typed)));
        loop {
            match self.interrupts.until(&mut reading).await {
                Ok(read) => return read.map_err(|error| Error::Failed(error.to_string()))?,
                Err(Interrupt::CtrlC) => {}
                Err(Interrupt::Terminate) => {
                    let _ = mode.and_then(|mode| tcsetattr(stdin(), OptionalActions::Now, &mode));
                    return Err(Error::Interrupted("no query runs".to_owned()));
                }
            }
        }
    }

    async fn execute(&mut self, statement: &str) -> Result<(), Error> {
        let started = Instant::now();
        let request = sql::request(self.args, &self.body(statement)?);
        let timeout = self.args.timeout.unwrap_or(Duration::MAX);
        let job = sql_wait::run(self.client, &request, timeout, &mut self.interrupts).await?;
        let seconds = started.elapsed().as_secs_f64();
        if job.status == JobStatus::Finished {
            self.has_state |= !sql_script::keeps_no_state(statement);
        } else if jobs::exception(job.result.as_deref()).error_class == SESSION_ENDED {
            self.has_state = false;
        }
        let id = job.job_id.to_string();
        let shown = sql::show(self.client, job, self.format);
        let cut = || Error::Interrupted(format!("`doyen sql --job {id}` prints all rows"));
        text::error(&match self.interrupts.race(shown).await.ok_or_else(cut)?? {
            1 => format!("1 row in {seconds:.2} s"),
            rows => format!("{rows} rows in {seconds:.2} s"),
        });
        Ok(())
    }

    fn body(&self, statement: &str) -> Result<Value, Error> {
        let mut body = sql::body(self.args, statement)?;
        body["session"] = self.session.to_string().into();
        if let Some(fields) = body.as_object_mut().filter(|_| self.has_state) {
            fields.insert("resume".to_owned(), true.into());
            // They would undo a `SET`.
            fields.retain(|name, _| name != "conf" && name != "variables");
        }
        Ok(body)
    }
}
