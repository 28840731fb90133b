//! Compares a replay with the run that its file was saved from, and says how to get that run.

use super::build_id::BuildId;
use super::failure::quoted;
use super::failure_file::Header;
use super::origin::Origin;
use serde::Serialize;
use std::fmt;

/// `reproduction` in the JSON of `replay`.
#[derive(Debug, Serialize)]
pub(crate) struct Reproduction {
    outcome: Outcome,
    /// `None` if the sources of a build are unknown.
    same_build: Option<bool>,
    edited: bool,
    /// The commit to check out, if the saved run needs another one and that has its sources.
    checkout: Option<String>,
    /// The steps that lead to the saved run.
    advice: Vec<String>,
    saved: Origin,
    replayed: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Outcome {
    SameRun,
    SameViolation,
    NotReproduced,
}

impl Outcome {
    fn of(saved: &Origin, replayed: &Origin) -> Self {
        // A changed oracle gives the same trace another verdict.
        if saved.result != replayed.result || saved.violation != replayed.violation {
            Self::NotReproduced
        } else if saved.trace.is_some() && saved.trace == replayed.trace {
            Self::SameRun
        } else if saved.violation.is_some() {
            Self::SameViolation
        } else {
            Self::NotReproduced
        }
    }
}

impl Reproduction {
    pub(crate) fn new(header: Header, replayed: Origin) -> Self {
        let mut new = Self {
            outcome: Outcome::of(&header.origin, &replayed),
            same_build: header.origin.build.same_as(&replayed.build),
            edited: header.edited,
            checkout: None,
            advice: Vec::new(),
            saved: header.origin,
            replayed,
        };
        if new.outcome != Outcome::SameRun {
            new.advise();
        }
        new
    }

    fn advise(&mut self) {
        let saved = &self.saved;
        if self.same_build != Some(true) {
            self.checkout = saved.build.exact_commit().map(str::to_owned);
            self.advice.push(how_to_get(&saved.build));
        }
        if saved.backend != self.replayed.backend {
            self.advice
                .push(match (&*saved.backend, &*self.replayed.backend) {
                    ("classic", _) => "replay with `--classic`".to_owned(),
                    (_, "classic") => "replay without `--classic`".to_owned(),
                    (backend, _) => format!("replay with `--backend {}`", quoted(backend)),
                });
        }
        if saved.bug != self.replayed.bug {
            self.advice.push(match &saved.bug {
                Some(bug) => format!("replay with `--bug {}`", quoted(bug)),
                None => "replay without `--bug`".to_owned(),
            });
        }
        if self.edited {
            self.advice
                .push("undo the edits of the schedule".to_owned());
        }
        if self.advice.is_empty() {
            let rest = "use the same Cargo profile, dependencies and, if you simulate your own, \
                        service; if those are the same too, the run is not deterministic";
            self.advice.push(rest.to_owned());
        }
    }
}

impl fmt::Display for Reproduction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.outcome {
            Outcome::SameRun => "same run",
            Outcome::SameViolation => "same violation",
            Outcome::NotReproduced => "not reproduced",
        })?;
        write!(f, "\n  saved:       {}", self.saved.summary())?;
        if self.outcome != Outcome::SameRun {
            write!(f, "\n  replayed:    {}", self.replayed.summary())?;
        }
        write!(f, "\n  saved by:    {}", self.saved.build)?;
        if self.same_build != Some(true) {
            write!(f, "\n  replayed by: {}", self.replayed.build)?;
        }
        for step in &self.advice {
            write!(f, "\n  to get the saved run, {step}")?;
        }
        Ok(())
    }
}

fn how_to_get(build: &BuildId) -> String {
    let Some(commit) = &build.commit else {
        return "use the program, image or source archive that saved it: it names no commit"
            .to_owned();
    };
    let checkout = format!("build Doyen after `git checkout {}`", quoted(commit));
    match build.exact_commit() {
        Some(_) => checkout,
        None => format!("{checkout}, with the uncommitted changes of the build that saved it"),
    }
}
