//! Open-loop load: requests leave on schedule whatever the answers are, and none is repeated.

use crate::http::Reply;
use anyhow::Result;
use rustix::process::{Resource, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;

/// Each takes a connection. Beyond it, a request is [`Answer::NotSent`].
const IN_FLIGHT_MAX: usize = 5_000;
/// Goodput has recovered at this share of the offered load, if it stays there for some seconds.
const RECOVERED_SHARE: f64 = 0.9;
const RECOVERED_SECONDS_MIN: u64 = 3;

/// What became of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Answer {
    /// The expected status.
    Served(u16),
    /// Another status, with its `Doyen-Error`.
    Other(u16, String),
    /// The client hung up.
    TimedOut,
    /// The connection was refused or broke.
    Disconnected,
    /// The generator had too many requests in flight.
    NotSent,
}

impl Answer {
    /// Classifies the outcome of a request.
    #[must_use]
    pub fn of(reply: &Result<Reply>, expected: u16) -> Self {
        match reply {
            // A synchronous job that fails has the status 200 too.
            Ok(reply) if reply.status == 200 && reply.json()["status"] == "ERROR" => {
                Self::Other(200, "job-failed".to_owned())
            }
            Ok(reply) if reply.status == expected => Self::Served(expected),
            Ok(reply) => Self::Other(reply.status, reply.code().to_owned()),
            Err(error) if error.is::<Elapsed>() => Self::TimedOut,
            Err(_) => Self::Disconnected,
        }
    }

    /// Whether it counts as goodput.
    #[must_use]
    pub const fn is_served(&self) -> bool {
        matches!(self, Self::Served(_))
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Served(status) => write!(f, "{status} served"),
            Self::Other(status, code) => write!(f, "{status} {code}"),
            Self::TimedOut => f.write_str("timed-out"),
            Self::Disconnected => f.write_str("disconnected"),
            Self::NotSent => f.write_str("not-sent"),
        }
    }
}

/// One request of a flood.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Exchange {
    /// When it was due.
    pub due: Instant,
    /// When it ended.
    pub done: Instant,
    /// How it ended.
    pub answer: Answer,
}

/// Makes so many requests a second during `time`, each given its number, and waits for all.
pub async fn offer<F>(
    per_second: f64,
    time: Range<Instant>,
    request: impl Fn(usize) -> F,
) -> Vec<Exchange>
where
    F: Future<Output = Answer> + Send + 'static,
{
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    // Without it, the requests beyond the limit count as disconnected.
    let _ = setrlimit(Resource::Nofile, files);
    let mut flights = JoinSet::new();
    let mut exchanges = Vec::new();
    let offsets =
        (0_u32..).map_while(|n| Duration::try_from_secs_f64(f64::from(n) / per_second).ok());
    let schedule = offsets.map(|offset| time.start + offset);
    for (number, due) in schedule.take_while(|due| *due < time.end).enumerate() {
        tokio::time::sleep_until(due.into()).await;
        exchanges.extend(std::iter::from_fn(|| flights.try_join_next()).flatten());
        let end = move |answer| Exchange {
            due,
            done: Instant::now(),
            answer,
        };
        if flights.len() < IN_FLIGHT_MAX {
            let flight = request(number);
            flights.spawn(async move { end(flight.await) });
        } else {
            exchanges.push(end(Answer::NotSent));
        }
    }
    exchanges.extend(flights.join_all().await);
    exchanges
}

/// How often each answer came.
#[must_use]
pub fn count_answers(exchanges: &[Exchange]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for exchange in exchanges {
        *counts.entry(exchange.answer.to_string()).or_default() += 1;
    }
    counts
}

/// The requests that were served.
pub fn served(exchanges: &[Exchange]) -> impl Iterator<Item = &Exchange> {
    exchanges
        .iter()
        .filter(|exchange| exchange.answer.is_served())
}

/// Requests served each second during `time`, whenever they were sent.
#[must_use]
pub fn goodput(exchanges: &[Exchange], time: &Range<Instant>) -> f64 {
    let within = served(exchanges).filter(|exchange| time.contains(&exchange.done));
    within.count() as f64 / (time.end - time.start).as_secs_f64()
}

/// From the start of `time` to the first success from which goodput is back: over the next second,
/// the next two, and so on until the end of `time`. A burst before another collapse does not count.
#[must_use]
pub fn recovery(exchanges: &[Exchange], offered: f64, time: &Range<Instant>) -> Option<Duration> {
    let is_back = |from: &Instant| {
        let seconds = (time.end - *from).as_secs();
        let mut spans = (1..=seconds).map(|seconds| *from..*from + Duration::from_secs(seconds));
        seconds >= RECOVERED_SECONDS_MIN
            && spans.all(|span| goodput(exchanges, &span) >= RECOVERED_SHARE * offered)
    };
    let mut successes: Vec<_> = served(exchanges).map(|exchange| exchange.done).collect();
    successes.retain(|done| time.contains(done));
    successes.sort();
    Some(successes.into_iter().find(is_back)? - time.start)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::{Call, Client};

    #[tokio::test]
    async fn only_silence_is_a_timeout() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::new(listener.local_addr().unwrap());
        let close = async { drop(listener.accept().await.unwrap()) };
        let (reply, ()) = tokio::join!(client.call(Call::get("/")), close);
        assert_eq!(Answer::of(&reply, 200), Answer::Disconnected);
        let reply = client.call_within(Call::get("/"), Duration::from_millis(10));
        assert_eq!(Answer::of(&reply.await, 200), Answer::TimedOut);
    }

    #[test]
    fn only_lasting_goodput_is_a_recovery() {
        let start = Instant::now();
        let at = |tenths: u64| start + Duration::from_millis(100 * tenths);
        let after = |first: Range<u64>, second: Range<u64>| {
            let exchange = |tenths| Exchange {
                due: start,
                done: at(tenths),
                answer: Answer::Served(200),
            };
            let exchanges: Vec<_> = first.chain(second).map(exchange).collect();
            recovery(&exchanges, 10.0, &(start..at(120))).map(|time| time.as_secs())
        };
        assert_eq!(after(0..60, 60..120), Some(0));
        assert_eq!(after(0..20, 50..120), Some(5));
        assert_eq!(after(0..60, 110..120), None);
    }
}
