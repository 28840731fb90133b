//! The children of a keeper, from their start to the report of their end.

use super::background::Background;
use super::left_files::LeftFiles;
use super::log::{BoundedLog, pipes_beside};
use super::protocol::{
    ANSWER_FD, ANSWER_LOST, AnswerChannel, ChildInput, ChildOutput, ChildSpec, Command, Exit,
    LOCK_FD, Report, Rung,
};
use super::spawner::Spawner;
use super::streams::{self, Reader};
use crate::environment::CHILD;
use crate::process_table::{own_descendants, variable_of};
use anyhow::{Context, anyhow};
use command_fds::{CommandFdExt, FdMapping};
use doyen_stores::logs::log::note;
use doyen_stores::logs::streams::Stream;
use doyen_support::errors::reworded;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process_group, wait};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Stdio;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The explanation of "not found" for a file that exists.
const NO_INTERPRETER: &str =
    " (the program that its first line names, or that line ends as in Windows)";

/// Texts that wait for a child to read its input; the driver sends few and short ones.
const INPUTS_MAX: usize = 16;

pub(super) struct Children {
    lock: File,
    reports: mpsc::Sender<Report>,
    spawner: Spawner,
    by_pid: BTreeMap<i32, Child>,
    /// The tasks that report and kill the leftovers of ended children, by the children's names.
    ending: BTreeMap<String, JoinHandle<()>>,
}

struct Child {
    name: String,
    input: Option<mpsc::Sender<String>>,
    log: Option<Reader<BoundedLog>>,
    answer: Option<Reader<u64>>,
    role: Role,
}

/// Decides which warnings a child's user gets at its end.
enum Role {
    /// An engine or a tool.
    Other,
    /// The executable of a job.
    Executable(LeftFiles),
    /// The JVM of an application. It reports the files that it has left so far, unless it is killed.
    Application(LeftFiles),
}

impl Role {
    fn of(spec: &ChildSpec) -> Self {
        let files = || LeftFiles::watch(spec.directory.clone());
        match (spec.output, &spec.answer) {
            (ChildOutput::Pipes, _) => Self::Application(files()),
            (_, AnswerChannel::File { .. }) => Self::Executable(files().with_links()),
            _ => Self::Other,
        }
    }

    fn left_files(&self) -> Option<String> {
        match self {
            Self::Executable(files) => files.warning(),
            Self::Application(files) => files.unreported().warning(),
            Self::Other => None,
        }
    }
}

impl Children {
    pub(super) const fn new(lock: File, reports: mpsc::Sender<Report>, spawner: Spawner) -> Self {
        Self {
            lock,
            reports,
            spawner,
            by_pid: BTreeMap::new(),
            ending: BTreeMap::new(),
        }
    }

    pub(super) async fn carry_out(&mut self, command: Command) {
        match command {
            Command::Start(spec) => self.start(*spec).await,
            Command::Write { child, text } => {
                let input = self.named(&child).and_then(|(_, c)| c.input.clone());
                // The keeper does not wait for a child that reads its input too slowly.
                if input.is_some_and(|input| input.try_send(text).is_err()) {
                    tracing::warn!("{child} does not read its input; a text is dropped");
                }
            }
            // The keeper counts it itself.
            Command::Lease { .. } => {}
            Command::CloseInput { child } => {
                if let Some((_, child)) = self.named(&child) {
                    child.input = None;
                }
            }
            Command::Signal { child, rung } => {
                if let Some((pid, _)) = self.named(&child) {
                    match rung {
                        Rung::Terminate => signal_group(pid, Signal::TERM),
                        Rung::TerminateAlone => signal_alone(pid, Signal::TERM),
                        // When it ends, the processes outside its group are killed too.
                        Rung::Kill => {
                            signal_group(pid, Signal::KILL);
                            // It may have left that group itself.
                            signal_alone(pid, Signal::KILL);
                        }
                    }
                } else if rung == Rung::Kill
                    && !self.ending.contains_key(&child)
                    && self.has_adopted()
                {
                    kill_marked(&child);
                }
            }
        }
    }

    pub(super) fn close_inputs(&mut self) {
        for child in self.by_pid.values_mut() {
            child.input = None;
        }
    }

    /// Reaps all ended children, including adopted ones.
    pub(super) fn reap(&mut self) {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) => self.ended(pid.as_raw_nonzero().get(), status),
                Err(rustix::io::Errno::INTR) => {}
                Ok(None) | Err(_) => return,
            }
        }
    }

    /// Whether there may be adopted processes. Every leftover of a child is one, or descends from one.
    fn has_adopted(&self) -> bool {
        let is_known =
            |pid: &u32| i32::try_from(*pid).is_ok_and(|pid| self.by_pid.contains_key(&pid));
        self.spawner.has_adopted(is_known)
    }

    fn named(&mut self, name: &str) -> Option<(i32, &mut Child)> {
        self.by_pid
            .iter_mut()
            .find(|(_, child)| child.name == name)
            .map(|(pid, child)| (*pid, child))
    }

    async fn start(&mut self, spec: ChildSpec) {
        let name = spec.child.clone();
        let report = match self.spawn(spec) {
            Ok((pid, child)) => {
                self.by_pid.insert(pid, child);
                Report::Started {
                    child: name,
                    pid: pid.unsigned_abs(),
                }
            }
            Err(error) => Report::Failed {
                child: name,
                reason: match crate::host_fault::of(&*error) {
                    Some(fault) => fault.tag(&format!("{error:#}")),
                    None => format!("{error:#}"),
                },
            },
        };
        let _ = self.reports.send(report).await;
    }

    fn spawn(&self, spec: ChildSpec) -> anyhow::Result<(i32, Child)> {
        let role = Role::of(&spec);
        let mut command = doyen_support::own_program::command(&spec.program);
        command
            .args(&spec.arguments)
            .env_clear()
            .envs(&spec.environment)
            .env(CHILD, &spec.child)
            .current_dir(&spec.directory)
            .process_group(0);
        doyen_auth::engine_user::switch(&mut command)?;
        let output = attach_output(&mut command, &spec)?;
        let feeding = attach_input(&mut command, spec.input)?;
        let mut mappings = Vec::new();
        let answers = attach_answers(&spec.answer, &mut mappings)?;
        if spec.shares_lock {
            let lock = self.lock.try_clone().context("the lock")?;
            mappings.push(FdMapping {
                parent_fd: OwnedFd::from(lock),
                child_fd: LOCK_FD,
            });
        }
        doyen_auth::engine_user::hide_inherited(&mut mappings).context("open files")?;
        command
            .fd_mappings(mappings)
            .map_err(|_| anyhow!("two uses of one descriptor"))?;
        let spawned = self.spawner.spawn(command).map_err(|e| {
            let program = spec.program.display();
            let folder = spec.directory.display();
            let is_script = e.kind() == io::ErrorKind::NotFound && spec.program.exists();
            let hint = if is_script { NO_INTERPRETER } else { "" };
            reworded(&e, format!("cannot start {program} in {folder}: {e}{hint}"))
        })?;
        let pid = i32::try_from(spawned.id())?;
        let input = feeding.map(|(pipe, first)| {
            let (texts, queue) = mpsc::channel(INPUTS_MAX);
            let _ = texts.try_send(first);
            tokio::spawn(streams::feed(pipe, queue));
            texts
        });
        let child = Child {
            name: spec.child.clone(),
            input,
            log: output.map(|(pipe, log)| Reader::spawn(pipe, |it| streams::keep_log(it, log))),
            answer: self.keep_answers(spec.child, answers),
            role,
        };
        Ok((pid, child))
    }

    fn keep_answers(&self, child: String, answers: Answers) -> Option<Reader<u64>> {
        match answers {
            Answers::None => None,
            Answers::File(pipe, file, bytes_max) => Some(Reader::spawn(pipe, |answer| {
                streams::keep_answer(answer, file, bytes_max)
            })),
            Answers::Lines(pipe) => {
                let reports = self.reports.clone();
                Some(Reader::spawn(pipe, |lines| async move {
                    streams::report_lines(lines, child, reports).await;
                    0
                }))
            }
        }
    }

    fn ended(&mut self, pid: i32, status: WaitStatus) {
        let Some(child) = self.by_pid.remove(&pid) else {
            return;
        };
        let has_adopted = self.has_adopted();
        let is_job = !matches!(child.role, Role::Other);
        let background = (has_adopted && is_job).then(|| Background {
            keeper: std::process::id(),
            group: pid,
            // An application has its keeper to itself.
            mark: matches!(child.role, Role::Executable(_)).then(|| child.name.clone()),
        });
        match background {
            Some(_) => {}
            None if has_adopted => kill_leftovers(pid, &child.name),
            None => signal_group(pid, Signal::KILL),
        }
        drop(child.input);
        let name = child.name.clone();
        let reports = self.reports.clone();
        let task = tokio::spawn(async move {
            let mut warnings = Vec::new();
            if let Some(background) = background {
                warnings.extend(background.wait().await);
                kill_leftovers(pid, &child.name);
            }
            warnings.extend(child.role.left_files());
            // Answers come first: a line must be reported before the end.
            let answer_bytes = match child.answer {
                Some(answer) => answer.finish().await.unwrap_or(ANSWER_LOST),
                None => 0,
            };
            let last_output = match child.log {
                Some(log) => close_log(log, &warnings).await,
                None => warnings.join("\n"),
            };
            let exit = Exit {
                code: status.exit_status(),
                signal: status.terminating_signal(),
                last_output,
                answer_bytes,
            };
            let child = child.name;
            let _ = reports.send(Report::Exited { child, exit }).await;
        });
        self.ending.retain(|_, task| !task.is_finished());
        self.ending.insert(name, task);
    }
}

/// Returns the end of the child's own output.
async fn close_log(reader: Reader<BoundedLog>, warnings: &[String]) -> String {
    let mut log = match reader.finish().await {
        Ok(log) => log,
        Err(error) => return error.to_string(),
    };
    let last_output = log.last();
    for warning in warnings {
        log.write(&note(warning));
    }
    last_output
}

enum Answers {
    None,
    File(pipe::Receiver, File, u64),
    Lines(pipe::Receiver),
}

fn attach_answers(
    channel: &AnswerChannel,
    mappings: &mut Vec<FdMapping>,
) -> anyhow::Result<Answers> {
    if *channel == AnswerChannel::None {
        return Ok(Answers::None);
    }
    let (read, write) = output_pipe().context("no pipe for the answer")?;
    mappings.push(FdMapping {
        parent_fd: write,
        child_fd: ANSWER_FD,
    });
    match channel {
        AnswerChannel::File { path, bytes_max } => {
            let file = make_private_file(path)?;
            Ok(Answers::File(read, file, *bytes_max))
        }
        AnswerChannel::None | AnswerChannel::Lines => Ok(Answers::Lines(read)),
    }
}

/// Returns the pipe to copy into the log, if the keeper writes that.
fn attach_output(
    command: &mut std::process::Command,
    spec: &ChildSpec,
) -> anyhow::Result<Option<(pipe::Receiver, BoundedLog)>> {
    if spec.output == ChildOutput::Pipes {
        let open = |stream: Stream| {
            let path = pipes_beside(&spec.log).join(stream.name());
            let pipe = pipe::OpenOptions::new().open_sender(&path);
            pipe.and_then(pipe::Sender::into_blocking_fd)
                .with_context(|| format!("cannot open {}", path.display()))
        };
        command
            .stdout(open(Stream::Stdout)?)
            .stderr(open(Stream::Stderr)?);
        return Ok(None);
    }
    let log = BoundedLog::create(&spec.log)?;
    let (output, output_end) = output_pipe().context("no pipe for the output")?;
    command.stdout(match spec.output {
        ChildOutput::Both => Stdio::from(output_end.try_clone().context("no pipe")?),
        _ => Stdio::null(),
    });
    command.stderr(output_end);
    Ok(Some((output, log)))
}

fn attach_input(
    command: &mut std::process::Command,
    input: ChildInput,
) -> anyhow::Result<Option<(pipe::Sender, String)>> {
    match input {
        ChildInput::File(path) => {
            let file = File::open(&path)
                .with_context(|| format!("cannot read the input {}", path.display()))?;
            command.stdin(file);
            Ok(None)
        }
        ChildInput::Open(first) => {
            let (read, write) = io::pipe().context("no pipe for the input")?;
            command.stdin(read);
            let write = pipe::Sender::from_owned_fd(write.into());
            Ok(Some((write.context("no pipe for the input")?, first)))
        }
    }
}

/// The keeper's end, and the child's, which blocks.
fn output_pipe() -> io::Result<(pipe::Receiver, OwnedFd)> {
    let (read, write) = io::pipe()?;
    Ok((pipe::Receiver::from_owned_fd(read.into())?, write.into()))
}

fn make_private_file(path: &Path) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .map_err(|e| doyen_support::errors::named(&e, "cannot write", path))
}

/// For a child that is not reaped yet, so that its pid cannot have been reused.
fn signal_alone(pid: i32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _ = rustix::process::kill_process(pid, signal);
    }
}

fn signal_group(pid: i32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _ = kill_process_group(pid, signal);
    }
}

/// Sends SIGKILL to a child's process group, and to every descendant with the child's mark. That
/// includes processes in their own sessions, which the keeper has adopted.
fn kill_leftovers(pid: i32, child: &str) {
    signal_group(pid, Signal::KILL);
    kill_marked(child);
}

fn kill_marked(child: &str) {
    for pid in own_descendants() {
        if variable_of(pid, CHILD).as_deref() == Some(child) {
            let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
            if let Some(pid) = pid {
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
        }
    }
}
