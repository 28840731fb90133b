//! The messages between driver and keeper: JSON lines over one socket pair.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The max length of one line, in either direction.
pub const LINE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The max length of one line that a child writes to descriptor 3.
pub const ANSWER_LINE_BYTES_MAX: usize = 256 * 1024;
/// [`Exit::answer_bytes`] of an answer that could not be read or written.
pub(crate) const ANSWER_LOST: u64 = u64::MAX;
/// The descriptor on which children answer.
pub const ANSWER_FD: i32 = 3;
/// The descriptor under which children inherit the driver's lock.
pub const LOCK_FD: i32 = 4;

/// A command from the driver. No `Debug`: a child's input carries secrets.
#[derive(Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub enum Command {
    /// Start a child, in a process group of its own.
    Start(Box<ChildSpec>),
    /// Write to the standard input of a child that was started with [`ChildInput::Open`].
    Write {
        /// The child's name.
        child: String,
        /// The text, written as it is.
        text: String,
    },
    /// Close the standard input of a child.
    CloseInput {
        /// The child's name.
        child: String,
    },
    /// Signal the process group of a child. SIGKILL to a name that no child has kills the orphans
    /// with that mark.
    Signal {
        /// The child's name.
        child: String,
        /// Which signal: SIGTERM or SIGKILL.
        rung: Rung,
    },
    /// Kill all children and end at this time, unless a later lease comes first (E7).
    Lease {
        /// A time of `CLOCK_BOOTTIME`.
        until_boot_nanos: u64,
    },
}

/// A step in the escalation of a kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rung {
    /// SIGTERM.
    Terminate,
    /// SIGKILL. Descendants with its mark are killed after its end.
    Kill,
    /// SIGTERM to the child alone, which still needs the processes that it has started.
    TerminateAlone,
}

/// How to start a child.
#[derive(Serialize, Deserialize)]
pub struct ChildSpec {
    /// Its name, which is unique for this keeper.
    pub child: String,
    /// The program, found through `PATH` when it is a bare name.
    pub program: PathBuf,
    /// Its arguments.
    pub arguments: Vec<String>,
    /// Its whole environment; the keeper adds the child's mark.
    pub environment: BTreeMap<String, String>,
    /// Its working directory.
    pub directory: PathBuf,
    /// Its standard input.
    pub input: ChildInput,
    /// Its output.
    pub output: ChildOutput,
    /// The size-limited log for standard output and error.
    pub log: PathBuf,
    /// The use of descriptor 3.
    pub answer: AnswerChannel,
    /// Whether it inherits the driver's lock on descriptor 4 (E3).
    pub shares_lock: bool,
}

/// The standard input of a child.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChildInput {
    /// A file.
    File(PathBuf),
    /// This text, then held open for more until it is closed or the keeper ends.
    Open(String),
}

/// Which output of a child is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChildOutput {
    /// Standard output and error, in the order of their writing.
    Both,
    /// Standard error only.
    ErrorOnly,
    /// None: each goes to its named pipe beside the log, which the driver writes.
    Pipes,
}

/// The use of a child's descriptor 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AnswerChannel {
    /// It is not open.
    None,
    /// Output goes to this file, up to a limit. The rest is counted and dropped.
    File {
        /// The file.
        path: PathBuf,
        /// The limit.
        bytes_max: u64,
    },
    /// Each line is reported.
    Lines,
}

/// A report from the keeper. No `Debug`: children's output may hold secrets.
#[derive(Serialize, Deserialize)]
#[serde(tag = "report", rename_all = "kebab-case")]
pub enum Report {
    /// A child was started.
    Started {
        /// The child's name.
        child: String,
        /// Its process id.
        pid: u32,
    },
    /// A child could not be started; nothing more is reported of it.
    Failed {
        /// The child's name.
        child: String,
        /// The reason as a message, with the tag of a fault if the cause is the host's.
        reason: String,
    },
    /// A child answered a line.
    Line {
        /// The child's name.
        child: String,
        /// The line.
        text: String,
    },
    /// A child ended, and the processes left in its group or with its mark were killed.
    Exited {
        /// The child's name.
        child: String,
        /// How it ended.
        exit: Exit,
    },
}

/// How a child ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// Its exit code, when it ended by itself.
    pub code: Option<i32>,
    /// The signal that ended it.
    pub signal: Option<i32>,
    /// The end of its output, lossy UTF-8. With [`ChildOutput::Pipes`] the driver has the output, and
    /// this has the keeper's warnings, one on each line.
    pub last_output: String,
    /// How many bytes it wrote on an answer channel that is a file.
    pub answer_bytes: u64,
}

impl Exit {
    /// Whether it ended by itself with code 0.
    #[must_use]
    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// A description for error messages.
    #[must_use]
    pub fn in_words(&self) -> String {
        match (self.code, self.signal) {
            (Some(code), _) => format!("ended with exit code {code}"),
            (None, Some(signal)) => format!("was ended by signal {signal}"),
            (None, None) => "ended with an unknown status".into(),
        }
    }
}
