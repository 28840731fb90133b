//! Runs applications ([`crate::application`]).
//!
//! | where | what runs it | its exit code |
//! | --- | --- | --- |
//! | own context, client mode | [`Submitter`]: `spark-submit`, as the keeper's child | the process's |
//! | own context, cluster mode | `doyen.host.PlacedMain`, in the JVM that the cluster manager placed | in the result file |
//! | shared context | `doyen.host.SharedMain`, or a Python process as for any job | in the result file |

mod client;
mod outcome;
mod own;
mod shared;

pub(crate) use client::Submitter;
pub(super) use own::OwnContext;

use super::command::{Command, PlacedTask};
use super::{SparkEngine, jvm_job};
use crate::base::EngineBase;
use crate::job::{JobControl, JobEnd, JobFiles};
use doyen_core::records::job::JobRecord;

/// Runs an application in a JVM that is there already.
pub(super) async fn run(
    engine: &SparkEngine,
    base: &EngineBase,
    job: &JobRecord,
    files: &JobFiles,
    control: JobControl,
    running: impl AsyncFnOnce(),
) -> JobEnd {
    let end = match &engine.own {
        None => shared::run(engine, base, job, files, control, running).await,
        Some(own) => {
            let in_placed_jvm = async |launch: own::Launch<'_>| {
                let task = Command::RunPlaced(PlacedTask {
                    job: &job.id,
                    located: launch.located,
                    class: launch.spec.class.as_deref(),
                    args: &launch.spec.args,
                    is_python: launch.spec.is_python(),
                    python: &own.python.0,
                    python_is_chosen: own.python.1,
                    pyspark: own.spark.home.join("python/lib"),
                    warnings: &own.warnings,
                    report: launch.report,
                    result: &files.result,
                });
                jvm_job::run(
                    &engine.host,
                    &job.id,
                    &task,
                    files,
                    control.clone(),
                    running,
                )
                .await
            };
            own.run(base, job, files, &control, in_placed_jvm).await
        }
    };
    match end {
        JobEnd::Returned => outcome::of_result(files),
        other => other,
    }
}
