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
        if saved.result != replayed.result || !saved.violates_like(replayed) {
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
        if saved.build.same_sources(&self.replayed.build) != Some(true) {
            self.checkout = saved.build.exact_commit().map(str::to_owned);
            self.advice.push(how_to_get(&saved.build));
        }
        let profile = match (saved.build.invariants, self.replayed.build.invariants) {
            (Some(true), Some(false)) => {
                Some("build with invariant checks, as `cargo xtask sim` does")
            }
            (Some(false), Some(true)) => Some("build with `--release`, without invariant checks"),
            _ => None,
        };
        self.advice.extend(profile.map(str::to_owned));
        if let Some(service) = &saved.service {
            self.advice
                .push(format!("use the same version of the service `{service}`"));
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
            let rest = "use the same Cargo profile and dependencies; if those are the same too, \
                        the run is not deterministic";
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::process::no_panic::panicked;
    use crate::run::origin::RunResult;
    use doyen_core::time::Time;

    fn origin(panic: &str) -> Origin {
        let violation = panicked(Time::ZERO, "s1", panic);
        Origin {
            backend: "direct".to_owned(),
            bug: None,
            service: None,
            result: RunResult::Violation,
            violation: Some(violation.fingerprint),
            message: Some(violation.what),
            trace: None,
            build: BuildId::current(),
        }
    }

    #[test]
    fn panic_may_move_within_file() {
        let saved = origin("epoch 3 at core/a.rs:9:1");
        for (panic, outcome) in [
            ("epoch 4 at core/a.rs:12:5", Outcome::SameViolation),
            ("roster 3 at core/a.rs:12:5", Outcome::NotReproduced),
            ("epoch 3 at core/b.rs:9:1", Outcome::NotReproduced),
        ] {
            assert_eq!(Outcome::of(&saved, &origin(panic)), outcome, "{panic}");
        }
    }

    #[test]
    fn other_checks_need_no_checkout() {
        let mut saved = origin("a");
        saved.build.invariants = Some(!doyen_core::CHECKS_INVARIANTS);
        saved.service = Some("counter".to_owned());
        let header = Header {
            origin: saved,
            edited: false,
        };
        let found = Reproduction::new(header, origin("a"));
        assert_eq!(found.same_build, Some(false));
        assert_eq!(found.checkout, None);
        assert!(found.advice[0].contains("invariant checks"), "{found}");
        assert!(found.advice[1].contains("`counter`"), "{found}");
    }
}
