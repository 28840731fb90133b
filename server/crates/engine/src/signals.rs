//! Names the signal that has ended a process, and its likely cause.

use crate::keeper::protocol::Exit;
use rustix::process::Signal;

/// Shells, Java and containers report the end by a signal as this code plus the signal's number.
const CODE_BASE: i32 = 128;

const MEMORY: &str = "the likely cause is that its host or container ran out of memory: look for \
                      `oom-kill` in the kernel's log (`dmesg`), and use less memory or allow more";
const STOPPED: &str = "a person or another program has stopped it";
const CRASH: &str = "the likely cause is a crash in native code";

const KNOWN: [(Signal, &str, &str); 12] = [
    (Signal::KILL, "SIGKILL", MEMORY),
    (Signal::TERM, "SIGTERM", STOPPED),
    (Signal::INT, "SIGINT", STOPPED),
    (Signal::HUP, "SIGHUP", STOPPED),
    (Signal::SEGV, "SIGSEGV", CRASH),
    (Signal::ABORT, "SIGABRT", CRASH),
    (Signal::BUS, "SIGBUS", CRASH),
    (Signal::FPE, "SIGFPE", CRASH),
    (Signal::ILL, "SIGILL", CRASH),
    (Signal::PIPE, "SIGPIPE", "it wrote to a closed pipe"),
    (Signal::XCPU, "SIGXCPU", "it has reached `ulimit -t`"),
    (Signal::XFSZ, "SIGXFSZ", "it has reached `ulimit -f`"),
];

/// How a process ended, worded to follow its name.
pub(crate) fn explained(exit: &Exit) -> String {
    let words = exit.in_words();
    match (exit.code, exit.signal) {
        (Some(code), _) => match of_code(code) {
            Some(signal) => format!("{words}: {signal}"),
            None => words,
        },
        (None, signal) => words + &signal.and_then(name_and_cause).unwrap_or_default(),
    }
}

/// The signal that an exit code stands for, in a clause. A program may also choose such a code.
pub(crate) fn of_code(code: i32) -> Option<String> {
    let signal = code.checked_sub(CODE_BASE)?;
    let rest = name_and_cause(signal)?;
    Some(format!("the exit code stands for signal {signal}{rest}"))
}

fn name_and_cause(number: i32) -> Option<String> {
    let (_, name, cause) = KNOWN.iter().find(|known| known.0.as_raw() == number)?;
    Some(format!(" ({name}); {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signal_and_code_name_cause() {
        let killed = format!("signal 9 (SIGKILL); {MEMORY}");
        for (code, signal, expected) in [
            (None, Some(9), format!("was ended by {killed}")),
            (
                Some(137),
                None,
                format!("ended with exit code 137: the exit code stands for {killed}"),
            ),
            (None, Some(40), "was ended by signal 40".to_owned()),
            (Some(9), None, "ended with exit code 9".to_owned()),
            (Some(255), None, "ended with exit code 255".to_owned()),
        ] {
            let exit = Exit {
                code,
                signal,
                ..Exit::default()
            };
            assert_eq!(explained(&exit), expected);
        }
    }
}
