//! Runs steps that only compute in the background, beside tests that mostly wait.

use super::Steps;
use super::call::Call;
use super::steps::log_file;
use crate::say;
use anyhow::{Result, anyhow};
use std::fs;
use std::path::PathBuf;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Calls that run one after another, at idle priority.
pub(super) struct Background(JoinHandle<Vec<CallResult>>);

/// The result of a call.
struct CallResult {
    name: String,
    took: Duration,
    outcome: Result<()>,
    log: PathBuf,
}

impl Background {
    /// Starts the calls. Each has a name for its step.
    ///
    /// # Errors
    /// The folder for their logs cannot be created.
    pub(super) fn begin(calls: Vec<(String, Call)>) -> Result<Self> {
        let logs = calls.iter().map(|(name, _)| log_file(name));
        let logs = logs.collect::<Result<Vec<_>>>()?;
        let calls = calls.into_iter().zip(logs).map(|((name, call), log)| {
            let start = Instant::now();
            let outcome = call.run_idle(&log);
            CallResult {
                name,
                took: start.elapsed(),
                outcome,
                log,
            }
        });
        Ok(Self(thread::spawn(|| calls.collect())))
    }

    /// Waits for the last call, and prints the output of all.
    ///
    /// # Errors
    /// The first call that failed.
    pub(super) fn end(self, steps: &mut Steps) -> Result<()> {
        let results = self.0.join().map_err(|_| anyhow!("a call panicked"))?;
        for result in results {
            let output = fs::read_to_string(&result.log)?;
            say::note(format!(
                "\n== {} (in the background)\n{output}",
                result.name
            ));
            steps.over(&result.name, result.took, result.outcome)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn names_first_failure() {
        let call = |program: &str| Call::new(Path::new(program), "x");
        let calls = ["true", "false", "true"].map(|name| (format!("test: a/{name}"), call(name)));
        let mut steps = Steps::default();
        let background = Background::begin(calls.to_vec()).unwrap();
        let error = background.end(&mut steps).unwrap_err().to_string();
        assert!(error.contains("`test: a/false`"), "{error}");
        assert_eq!(steps.done.len(), 2);
    }
}
