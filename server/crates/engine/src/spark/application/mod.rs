//! Runs applications ([`crate::application`]).
//!
//! | where | what runs it | its exit code |
//! | --- | --- | --- |
//! | own context, client mode | [`Submitter`]: `spark-submit`, as the keeper's child | the process's |
//! | the same, from a pool | [`ApplicationSpare`]: a `spark-submit` that waits for its arguments | the process's |
//! | own context, cluster mode | `doyen.host.PlacedMain`, in the JVM that the cluster manager placed | in the result file |
//! | shared context | `doyen.host.SharedMain`, or a Python process as for any job | in the result file |

mod archives;
mod client;
mod outcome;
mod own;
mod shared;
mod spare;
mod warm_jvm;

pub(crate) use client::Submitter;
pub(super) use own::OwnContext;
pub(crate) use spare::ApplicationSpare;

use super::application_files::spec_of;
use super::command::{Command, PlacedTask};
use super::{SparkEngine, jvm_job};
use crate::base::EngineBase;
use crate::environment::{ATTEMPT, CHILD, PLACED_APPLICATION, mark};
use crate::job::{JobControl, JobEnd, JobFiles};
use doyen_config::context_settings::grace;
use doyen_core::records::job::JobRecord;
use std::time::Duration;

/// How long a job may take to stop; `None` unless it is an application.
pub(crate) fn grace_of(base: &EngineBase, job: &JobRecord, files: &JobFiles) -> Option<Duration> {
    // The engine refuses a configuration that cannot be read.
    let spec = job.kind().is_application().then(|| spec_of(files))?.ok()?;
    let of_context = || {
        base.job_settings().grace_period().unwrap_or_else(|error| {
            tracing::warn!("{error}; the default is used");
            None
        })
    };
    let period = spec.grace_ms.map(Duration::from_millis).or_else(of_context);
    Some(period.unwrap_or(grace::DEFAULT).min(grace::MAX))
}

/// Whether a job is an application with a project or requirements.
pub(crate) fn needs_setup(job: &JobRecord, files: &JobFiles) -> bool {
    job.kind().is_application() && spec_of(files).is_ok_and(|spec| spec.needs_setup())
}

/// Runs an application in a JVM that is there already.
pub(super) async fn run(
    engine: &SparkEngine,
    base: &EngineBase,
    job: &JobRecord,
    files: &JobFiles,
    control: JobControl,
    running: impl AsyncFnOnce(),
) -> JobEnd {
    match &engine.own {
        None => shared::run(engine, base, job, files, control, running).await,
        Some(own) => {
            let in_placed_jvm = async |launch: own::Launch<'_>| {
                let mut env = launch.spec.env.clone();
                // By these marks the sidecar finds a script that has outlived the JVM.
                env.insert(
                    ATTEMPT.into(),
                    mark(&base.setup.context, base.setup.incarnation),
                );
                env.insert(CHILD.into(), PLACED_APPLICATION.into());
                let task = Command::RunPlaced(PlacedTask {
                    env: &env,
                    grace_ms: control.grace_ms(),
                    supervised: job.supervision().is_some(),
                    job: &job.id,
                    located: launch.located,
                    class: launch.spec.class.as_deref(),
                    args: &launch.spec.args,
                    is_python: launch.spec.is_python(),
                    python: &own.python.0,
                    python_is_chosen: own.python.1,
                    pyspark: own.spark.home.join("python/lib"),
                    fetch: &launch.spec.fetch,
                    project_names: launch.project_names,
                    login: super::current_user::of(base, job),
                    warnings: &own.warnings,
                    report: launch.report,
                    result: &files.result,
                });
                let host = &engine.host;
                match jvm_job::run(host, &job.id, &task, files, control.clone(), running).await {
                    JobEnd::Returned => outcome::of_result(files),
                    other => other,
                }
            };
            let mut python = engine.interpreter.clone();
            python.program = own.named_python.clone().unwrap_or(python.program);
            own.run(base, job, files, &control, &python, in_placed_jvm)
                .await
        }
    }
}
