//! Mutations of a schedule's requests.

use super::{Mutant, later};
use crate::schedule::model::{Ask, At, Request, Target};

impl Mutant<'_> {
    /// Adds up to three requests near the moment.
    pub(super) fn add_requests(&mut self) {
        for _ in 0..self.draw.stream.between(1, 3) {
            let (at, server) = (self.around(), self.server());
            match self.draw.stream.below(10) {
                0..=4 => self.submit(at, server),
                5 => {
                    let context = self.context();
                    let ask = Ask::new(at, server, Request::DeleteContext { context });
                    self.schedule.workload.push(ask);
                }
                6 => self.create(at, server),
                _ => self.follow_up(at, server),
            }
        }
    }

    /// Sends a request near the moment, to any server.
    pub(super) fn move_request(&mut self) {
        let index = self.draw.stream.index(self.schedule.workload.len());
        let (at, server) = (self.around(), self.server());
        if let Some(ask) = self.schedule.workload.get_mut(index) {
            (ask.at, ask.of) = (at, server);
        }
    }

    /// Drops a job with all requests about it. `None` if there is no job.
    pub(super) fn drop_request(&mut self) -> Option<()> {
        let workload = &mut self.schedule.workload;
        let jobs: Vec<&String> = workload.iter().filter_map(job_of).collect();
        let job = (*self.draw.stream.pick(&jobs)?).clone();
        workload.retain(|ask| job_of(ask) != Some(&job));
        Some(())
    }

    /// Submits a new job, and sometimes kills it soon.
    fn submit(&mut self, at: At, server: Target) {
        let context = self.context();
        let stream = &mut self.draw.stream;
        let job = format!("m{:08x}", stream.next() >> 32);
        let what = Request::Submit {
            context,
            job: job.clone(),
            lasts: stream.span(At::from_millis(10), At::from_secs(20)),
            sync: stream.percent(30),
            fails: stream.percent(15),
            invalid: stream.percent(5),
            adhoc: stream.percent(15),
        };
        let key = stream.percent(40).then(|| job.clone());
        let ask = Ask::new(at, server, what);
        self.schedule.workload.push(Ask { key, ..ask });
        if stream.percent(20) {
            let at = later(at, stream.span(At::from_millis(10), At::from_secs(15)));
            let kill = Ask::new(at, self.server(), Request::Kill { job });
            self.schedule.workload.push(kill);
        }
    }

    /// Creates a context again, with the options that it had.
    fn create(&mut self, at: At, server: Target) {
        let context = self.context();
        let mut ask = Ask::new(at, server, Request::CreateContext { context });
        let workload = &mut self.schedule.workload;
        if let Some(first) = workload.iter().find(|other| other.what == ask.what) {
            ask.rest.clone_from(&first.rest);
        }
        workload.push(ask);
    }

    /// Repeats one of the last requests under its idempotency key, or kills its job.
    fn follow_up(&mut self, at: At, server: Target) {
        let before = self.schedule.workload.iter().filter(|ask| ask.at <= at);
        let recent: Vec<&Ask> = before.rev().take(4).collect();
        let Some(first) = self.draw.stream.pick(&recent) else {
            return;
        };
        let ask = match job_of(first) {
            Some(job) if first.key.is_none() || self.draw.stream.percent(50) => {
                Ask::new(at, server, Request::Kill { job: job.clone() })
            }
            _ => Ask {
                at,
                of: server,
                ..(*first).clone()
            },
        };
        self.schedule.workload.push(ask);
    }

    /// Often the server of the moment.
    fn server(&mut self) -> Target {
        let draw = &mut self.draw;
        match &self.moment.target {
            Some(server @ Target::Named(_)) if draw.stream.percent(50) => server.clone(),
            _ => draw.cast.server(&mut draw.stream),
        }
    }

    /// The context of the moment's driver, or else any.
    fn context(&mut self) -> String {
        let any = self.draw.cast.driver(&mut self.draw.stream);
        match (&self.moment.target, &any) {
            (Some(Target::DriverOf(context)), _) | (_, Some(Target::DriverOf(context))) => {
                context.clone()
            }
            _ => "c1".to_owned(),
        }
    }
}

const fn job_of(ask: &Ask) -> Option<&String> {
    match &ask.what {
        Request::Submit { job, .. } | Request::Kill { job } | Request::ReadJob { job } => Some(job),
        _ => None,
    }
}
