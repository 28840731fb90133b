//! The engine `process`: a job is an executable of its own; no engine child.
//!
//! The executable gets the main class as its argument and its configuration as JSON on standard
//! input; it writes its result as JSON to descriptor 3 and ends with exit code 0. When the context
//! sets `doyen.validate`, it is called with `--validate <main class>` first.
//!
//! The first entry of the class path is run, and others are ignored. The end of its output becomes
//! the `stack` of an error.

use super::base::EngineBase;
use super::copies::{CopyForm, UsedCopy};
use super::job::{JobChild, JobControl, JobEnd, JobFiles, Step, unless_over};
use super::keeper::protocol::{
    ANSWER_LOST, AnswerChannel, ChildInput, ChildOutput, ChildSpec, Exit,
};
use super::result::{RESULT_BYTES_MAX, too_large};
use doyen_core::records::host_fault::HostFault;
use doyen_core::records::job::{JobError, JobRecord, JobRefusal};
use doyen_core::records::job_kind::JobKind;
use std::io::Read;
use std::path::Path;

const PROGRAM: CopyForm = CopyForm {
    what: "the executable",
    ending: "",
    mode: 0o700,
};

pub(super) async fn run(
    base: &EngineBase,
    job: &JobRecord,
    files: &JobFiles,
    control: JobControl,
    running: impl AsyncFnOnce(),
) -> JobEnd {
    // An executable may have any argument.
    if job.kind() == JobKind::Query && job.class_path.is_empty() {
        return JobEnd::loading_failed(
            "a query needs a Spark context, and this one has doyen.engine = process",
        );
    }
    let program = match unless_over(&control, fetch(base, job)).await {
        Ok(program) => program,
        Err(end) => return end,
    };
    let is_validated = base.job_settings().flag("doyen.validate");
    if is_validated {
        match validate(base, job, files, control.clone(), program.path()).await {
            None => {}
            Some(end) => return end,
        }
    }
    let answer = AnswerChannel::File {
        path: files.result.clone(),
        bytes_max: RESULT_BYTES_MAX,
    };
    let spec = ChildSpec {
        child: format!("job-{}", job.id),
        arguments: vec![job.main_class.clone()],
        output: ChildOutput::Both,
        log: files.log.clone(),
        answer,
        ..base_spec(base, job, files, program.path())
    };
    let mut child = JobChild {
        handle: base.keeper.child(spec).await,
        control,
    };
    let end = child.run_to_exit(running, returned).await;
    end.judged(is_validated, |error| error)
}

fn returned(exit: Exit) -> JobEnd {
    if !exit.is_success() {
        let message = format!("the job's program {}", crate::signals::explained(&exit));
        return JobEnd::failed("doyen.ProgramFailed", message, exit.last_output);
    }
    let why = match exit.answer_bytes {
        ..=RESULT_BYTES_MAX => return JobEnd::Returned,
        ANSWER_LOST => "the driver could not keep its result; see the context's log".to_owned(),
        bytes => too_large(bytes),
    };
    let message = format!("the job returned, but {why}");
    JobEnd::failed("doyen.ResultRefused", message, exit.last_output)
}

async fn validate(
    base: &EngineBase,
    job: &JobRecord,
    files: &JobFiles,
    control: JobControl,
    program: &Path,
) -> Option<JobEnd> {
    let spec = ChildSpec {
        child: format!("validate-{}", job.id),
        arguments: vec!["--validate".into(), job.main_class.clone()],
        output: ChildOutput::ErrorOnly,
        log: files.log.with_extension("validate.log"),
        answer: AnswerChannel::None,
        ..base_spec(base, job, files, program)
    };
    let mut child = JobChild {
        handle: base.keeper.child(spec).await,
        control,
    };
    loop {
        match child.step().await {
            Step::Started | Step::Line(_) => {}
            Step::NotStarted(reason) => return Some(JobEnd::not_started(reason)),
            Step::Exited(exit) if exit.is_success() => return None,
            Step::Exited(exit) => {
                let printed = exit.last_output.trim().to_owned();
                let message = if printed.is_empty() {
                    format!(
                        "`--validate` said nothing and {}",
                        crate::signals::explained(&exit)
                    )
                } else {
                    printed
                };
                let error = JobError::new("java.lang.Throwable", message);
                return Some(JobEnd::Refused(JobRefusal::ValidationFailed { error }));
            }
            Step::Ended(end) => return Some(end),
        }
    }
}

/// What validation and run have in common; the caller sets the rest.
fn base_spec(base: &EngineBase, job: &JobRecord, files: &JobFiles, program: &Path) -> ChildSpec {
    let mut environment = base.environment.clone();
    environment.insert("DOYEN_JOB".into(), job.id.to_string());
    let attempt = job.attempt().unwrap_or(1);
    environment.insert("DOYEN_JOB_ATTEMPT".into(), attempt.to_string());
    environment.insert("DOYEN_CONTEXT".into(), job.context_name.clone());
    ChildSpec {
        child: String::new(),
        program: program.to_owned(),
        arguments: Vec::new(),
        environment,
        directory: base.folder.work(),
        input: ChildInput::File(files.config.clone()),
        output: ChildOutput::Both,
        log: files.log.clone(),
        answer: AnswerChannel::None,
        shares_lock: true,
    }
}

async fn fetch(base: &EngineBase, job: &JobRecord) -> Result<UsedCopy, JobEnd> {
    let Some(entry) = job.class_path.first() else {
        return Err(JobEnd::loading_failed(
            "the job names no binary: a job of engine `process` needs an executable",
        ));
    };
    crate::host_fault::check_executable("doyen.LoadingFailed", base.folder.path())?;
    let fetched = base.setup.binaries.fetch(entry).await?;
    if !is_program(&fetched)? {
        return Err(JobEnd::loading_failed(
            "the binary is no program: it must be an ELF executable of this machine, or a script \
             that begins with `#!` and its interpreter",
        ));
    }
    let copy = base.copies.of(fetched, entry, job.id.as_str(), &PROGRAM);
    Ok(copy.await?)
}

/// Whether the system could run it. Without this check, the C library would try it as a shell script.
fn is_program(file: &Path) -> Result<bool, JobEnd> {
    let mut head = [0; 4];
    match std::fs::File::open(file).and_then(|mut file| file.read(&mut head)) {
        Err(error) if crate::host_fault::of(&error) == Some(HostFault::NoDescriptors) => {
            Err(JobEnd::io("the executable cannot be read", &error))
        }
        _ => Ok(head == *b"\x7fELF" || head.starts_with(b"#!")),
    }
}
