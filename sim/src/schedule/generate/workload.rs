//! Generates the client requests of a run: creations and deletions of contexts, short and long
//! jobs, kills, reads, idempotency keys that are repeated at other servers, and competing names.

use super::stream::Stream;
use super::topology::Cast;
use crate::schedule::model::{At, Request, ScheduledRequest, Target};
use std::collections::BTreeMap;

/// The time of the earliest request. Without faults, the cluster has formed by then.
const FIRST: At = At::from_millis(1_500);
/// How long clients keep sending requests after the heal.
const AFTER_HEAL: At = At::from_secs(4);
/// [`end_soon`] does not shorten a job to less than this.
const JOB_MIN: At = At::from_secs(1);

struct Client<'a> {
    cast: &'a Cast,
    heal: At,
    stream: Stream,
    requests: Vec<ScheduledRequest>,
    jobs: u32,
    keys: u32,
}

/// Draws the requests of a run, sorted by time.
pub(super) fn draw(
    cast: &Cast,
    contexts: &[String],
    requests: u64,
    heal: At,
    stream: Stream,
) -> Vec<ScheduledRequest> {
    let mut client = Client {
        cast,
        heal,
        stream,
        requests: Vec::new(),
        jobs: 0,
        keys: 0,
    };
    for context in contexts {
        let at = client.stream.time(FIRST, At::from_secs(6));
        client.create(at, context);
    }
    for _ in 0..requests {
        let at = client.moment();
        if let Some(context) = client.stream.pick(contexts).cloned() {
            client.random_request(at, &context);
        } else {
            // In a run without contexts, clients delete one that does not exist.
            let what = Request::DeleteContext {
                context: "c1".to_owned(),
            };
            client.send(at, what);
        }
    }
    let mut requests = client.requests;
    requests.sort_by_key(|request| request.at);
    requests
}

/// The time of the latest request.
const fn last(heal: At) -> At {
    At(heal.0.saturating_add(AFTER_HEAL.0))
}

/// Makes a third of the jobs invalid, in a tenth of the runs. It draws by name, so that a repeated
/// submission stays the same.
pub(super) fn spoil(workload: &mut [ScheduledRequest], seed: u64) {
    if !Stream::of(seed, "invalid").percent(10) {
        return;
    }
    for request in workload {
        if let Request::Submit { job, invalid, .. } = &mut request.what {
            *invalid = Stream::of(seed, job).percent(33);
        }
    }
}

/// Makes all work end soon after the heal. A healed cluster that waits for a late request or a long
/// job is as costly to simulate as the rest of the run, and reveals nothing. The requests stay
/// sorted by time.
pub(super) fn end_soon(requests: &mut [ScheduledRequest], heal: At) {
    let last = last(heal);
    let mut lengths: BTreeMap<String, At> = BTreeMap::new();
    for request in requests {
        request.at = request.at.min(last);
        if let Request::Submit { job, lasts, .. } = &mut request.what {
            let left = At(last.0.saturating_sub(request.at.0)).max(JOB_MIN);
            let length = (*lasts).min(left);
            // A retry with the same idempotency key must submit the same job.
            *lasts = *lengths.entry(job.clone()).or_insert(length);
        }
    }
}

impl Client<'_> {
    /// The time of a request: usually during the faults, sometimes after the heal.
    fn moment(&mut self) -> At {
        let last = last(self.heal);
        if self.stream.percent(12) {
            return self.stream.time(self.heal, last);
        }
        self.stream.time(At::from_secs(3), last)
    }

    fn server(&mut self) -> Target {
        if self.stream.percent(80) {
            let named = self.stream.pick(&self.cast.servers).cloned();
            return named.unwrap_or(Target::FirstSeed);
        }
        self.cast.server(&mut self.stream)
    }

    fn send(&mut self, at: At, what: Request) {
        let of = self.server();
        // Only requests that create a record have an idempotency key (C5).
        let keyed = matches!(
            what,
            Request::CreateContext { .. } | Request::DeleteContext { .. } | Request::Submit { .. }
        );
        let key = if keyed && self.stream.percent(40) {
            self.keys = self.keys.saturating_add(1);
            Some(format!("k{}", self.keys))
        } else {
            None
        };
        let request = ScheduledRequest {
            key,
            ..ScheduledRequest::new(at, of, what)
        };
        // A client without a response retries at any server, with the same key.
        if request.key.is_some() && self.stream.percent(50) {
            let again = self.stream.span(At::from_millis(5), At::from_secs(20));
            let mut again = ScheduledRequest {
                at: At(at.0.saturating_add(again.0)),
                of: self.server(),
                ..request.clone()
            };
            if self.stream.percent(10) {
                mistake(&mut again.what);
            }
            self.requests.push(again);
        }
        self.requests.push(request);
    }

    fn create(&mut self, at: At, context: &str) {
        let what = Request::CreateContext {
            context: context.to_owned(),
        };
        // Two creations compete for the name, and only one may succeed.
        if self.stream.percent(15) {
            let later = self.stream.span(At::from_millis(1), At::from_secs(2));
            self.send(At(at.0.saturating_add(later.0)), what.clone());
        }
        self.send(at, what);
    }

    fn random_request(&mut self, at: At, context: &str) {
        let name = context.to_owned();
        match self.stream.below(100) {
            0..=7 => self.create(at, context),
            8..=19 => {
                self.send(at, Request::DeleteContext { context: name });
                if self.stream.percent(50) {
                    let later = self.stream.span(At::from_millis(10), At::from_secs(10));
                    self.create(At(at.0.saturating_add(later.0)), context);
                }
            }
            20..=29 => self.send(at, Request::ReadContext { context: name }),
            30..=37 => self.crowd(at, context),
            38..=45 => self.relay(at, context),
            _ => {
                self.submit(at, name);
            }
        }
    }

    /// Submits more jobs at once than there are slots. Some are killed while they are queued.
    fn crowd(&mut self, at: At, context: &str) {
        for _ in 0..self.stream.between_u32(2, 6) {
            let later = self.stream.span(At::from_millis(1), At::from_millis(100));
            self.submit(At(at.0.saturating_add(later.0)), context.to_owned());
        }
    }

    /// Submits a job, and more jobs just after its end.
    fn relay(&mut self, at: At, context: &str) {
        let end = self.submit(at, context.to_owned());
        for _ in 0..self.stream.between_u32(1, 3) {
            let later = self.stream.span(At::from_millis(1), At::from_secs(4));
            self.submit(At(end.0.saturating_add(later.0)), context.to_owned());
        }
    }

    /// Submits a job. Returns the time at which it ends if it starts at once.
    fn submit(&mut self, at: At, context: String) -> At {
        self.jobs = self.jobs.saturating_add(1);
        let job = format!("j{}", self.jobs);
        let roll = self.stream.below(100);
        // A job that will be killed is usually long, so that it still runs then.
        let kills = roll < 15;
        let longest = if !kills && self.stream.percent(75) {
            At::from_secs(1)
        } else {
            At::from_secs(30)
        };
        let lasts = self.stream.span(At::from_millis(1), longest);
        let what = Request::Submit {
            context,
            job: job.clone(),
            lasts,
            sync: self.stream.percent(30),
            fails: self.stream.percent(15),
            invalid: false,
            adhoc: self.stream.percent(8),
        };
        self.send(at, what);
        let max = if kills { lasts } else { At::from_secs(8) };
        let later = self.stream.span(At::from_millis(1), max);
        let later = At(at.0.saturating_add(later.0));
        match roll {
            0..=19 => self.send(later, Request::Kill { job }),
            20..=49 => {
                let of = self.server();
                self.requests
                    .push(ScheduledRequest::new(later, of, Request::ReadJob { job }));
            }
            _ => {}
        }
        At(at.0.saturating_add(lasts.0))
    }
}

/// Changes a request, so that its client reuses an idempotency key for another request.
fn mistake(what: &mut Request) {
    match what {
        Request::CreateContext { context: name }
        | Request::DeleteContext { context: name }
        | Request::Submit { job: name, .. } => name.push_str("-other"),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A job ends by then, whoever submits it again.
    #[test]
    fn workload_ends_soon_after_heal() {
        let submit = |seconds| {
            let what = Request::Submit {
                context: "c1".to_owned(),
                job: "j1".to_owned(),
                lasts: At::from_secs(30),
                sync: false,
                fails: false,
                invalid: false,
                adhoc: false,
            };
            ScheduledRequest::new(At::from_secs(seconds), Target::FirstSeed, what)
        };
        let mut requests = [10, 20, 40].map(submit);
        end_soon(&mut requests, At::from_secs(21));
        let times = requests.each_ref().map(|request| request.at);
        assert_eq!(times, [10, 20, 25].map(At::from_secs));
        for request in &requests {
            let is_short = matches!(
                &request.what,
                Request::Submit { lasts, .. } if *lasts == At::from_secs(15)
            );
            assert!(is_short, "{request:?}");
        }
    }
}
