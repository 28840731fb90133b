//! Contexts, drivers, calls and jobs as the tests of C, E, J and W see them.

use super::world::{World, layout, ms, secs};
use crate::identity::{Address, CallId, ContextId, Identity, Incarnation, JobId};
use crate::input::{
    Command, EffectReport, Input, LinkEvent, NewCall, NewJob, RequestId, RequestKey, Verdict,
};
use crate::output::{Answer, Effect};
use crate::records::Rest;
use crate::records::call::{CallOperation, CallOutcome, CallRecord, CallState};
use crate::records::context::{
    ContextRecord, ContextState, DriverPhase, IntentNumber, LifeRecord, NameRecord, Owner,
    OwnerRecord, ProcessId,
};
use crate::records::job::{JobContextRecord, JobRecord, JobState, Payload};
use crate::store::encode;
use crate::store::key::Key;
use crate::store::transaction::Transaction;
use crate::wire::Message;
use std::time::Duration;

pub(super) fn call_id(n: u64) -> CallId {
    CallId::new(format!("018e2b1c-5f00-7000-8000-{n:012x}"))
}

/// A context has the id of the call that made it.
pub(super) fn context_id(n: u64) -> ContextId {
    ContextId::new(call_id(n).as_str())
}

pub(super) fn job_id(n: u64) -> JobId {
    JobId::new(format!("018e2b1c-5f00-7000-9000-{n:012x}"))
}

pub(super) fn driver() -> Identity {
    Identity::new(Address::new("10.0.0.1", 0), Incarnation(77))
}

pub(super) fn owner() -> Owner {
    Owner {
        driver: driver().incarnation,
        process: ProcessId {
            host: "machine".into(),
            boot: "boot".into(),
            pid: 42,
            start_time: 4_242,
        },
    }
}

pub(super) fn creation(name: &str) -> CallOperation {
    CallOperation::CreateContext {
        name: name.into(),
        settings: "{}".into(),
        adhoc: false,
    }
}

pub(super) fn deletion(name: &str) -> CallOperation {
    CallOperation::DeleteContext { name: name.into() }
}

pub(super) fn key(digest: &str, request: &str) -> Option<RequestKey> {
    Some(RequestKey {
        digest: digest.into(),
        request: request.into(),
    })
}

pub(super) fn new_job(n: u64, sync: bool) -> NewJob {
    NewJob {
        id: job_id(n),
        context_name: "etl".into(),
        adhoc: None,
        main_class: "words.Count".into(),
        class_path: Vec::new(),
        config: Payload::Inline("{}".into()),
        sync,
        user: "u".into(),
        key: None,
        wait: secs(20),
    }
}

impl World {
    /// A lone holder, past its first reads.
    pub(super) fn holder() -> Self {
        let mut world = Self::member(1, &[1], 1);
        world.pass(ms(50));
        world.forget();
        world
    }

    pub(super) fn asks(&mut self, n: u64, operation: CallOperation) {
        self.asks_with(n, operation, None, secs(30));
    }

    /// A client of this server sends a call; the request has the call's number.
    pub(super) fn asks_with(
        &mut self,
        n: u64,
        operation: CallOperation,
        key: Option<RequestKey>,
        wait: Duration,
    ) {
        let call = NewCall {
            id: call_id(n),
            user: "u".into(),
            route: "POST /contexts".into(),
            key,
            operation,
            wait,
        };
        let request = RequestId(n);
        self.handle(Input::Command(Command::Call {
            request,
            call: call.into(),
        }));
    }

    pub(super) fn submits(&mut self, n: u64, sync: bool) {
        self.submits_job(n, new_job(n, sync));
    }

    pub(super) fn submits_job(&mut self, request: u64, job: NewJob) {
        let request = RequestId(request);
        self.handle(Input::Command(Command::Submit {
            request,
            job: job.into(),
        }));
    }

    /// A call that the gateway of another server wrote.
    pub(super) fn others_call(&mut self, n: u64, operation: CallOperation) {
        self.others_call_is(n, operation, CallState::Open);
    }

    /// The same, in this state.
    pub(super) fn others_call_is(&mut self, n: u64, operation: CallOperation, progress: CallState) {
        let record = CallRecord {
            id: call_id(n),
            user: "u".into(),
            route: "POST /contexts".into(),
            key: None,
            deadline_ms: 30_000,
            operation,
            progress,
            rest: Rest::new(),
        };
        let key = layout().call(&call_id(n));
        self.other(|write| write.create(key, crate::store::encode(&record)));
    }

    /// The driver of this context takes it: `owner` and `life` in one transaction, as drivers do
    /// (E2).
    pub(super) fn driver_takes(&mut self, n: u64) {
        let key = layout().owner(&context_id(n));
        let mut record = self.get::<OwnerRecord>(&key).unwrap().value;
        record.owner = Some(owner());
        let (status, said) = self.status_saying(n, DriverPhase::Starting);
        self.other(|write| {
            write
                .put_any(key, encode(&record))
                .put_any(status, encode(&said))
        });
    }

    pub(super) fn driver_says(&mut self, n: u64, phase: DriverPhase) {
        let (key, record) = self.status_saying(n, phase);
        self.puts(key, &record);
    }

    fn status_saying(&self, n: u64, phase: DriverPhase) -> (Key, LifeRecord) {
        let key = layout().life(&context_id(n));
        let mut record = self.get::<LifeRecord>(&key).unwrap().value;
        record.driver = Some(driver().incarnation);
        record.count += 1;
        record.phase = phase;
        (key, record)
    }

    pub(super) fn driver_is_ready(&mut self, n: u64) {
        let application_id = Some("app-1".to_owned());
        self.driver_says(
            n,
            DriverPhase::Ready {
                application_id,
                url: None,
            },
        );
    }

    pub(super) fn driver_is_linked(&mut self, n: u64) {
        self.handle(Input::Link(LinkEvent::Up { peer: driver() }));
        self.driver_heartbeat(n, 1);
    }

    pub(super) fn driver_heartbeat(&mut self, n: u64, sequence: u64) {
        self.says(
            &driver(),
            Message::DriverBeat {
                sequence,
                context: context_id(n),
                context_name: "etl".into(),
                intent: IntentNumber(1),
                owns: true,
            },
        );
    }

    pub(super) fn driver_is_gone(&mut self) {
        self.handle(Input::Link(LinkEvent::Down { peer: driver() }));
    }

    /// What the launcher found of the driver's processes.
    pub(super) fn verified(&mut self, n: u64, verdict: Verdict) {
        self.handle(Input::EffectReport(EffectReport::Verified {
            context: context_id(n),
            driver: Some(driver().incarnation),
            verdict,
            last_output: "out of memory".into(),
        }));
    }

    /// A holder whose context 1, `etl`, runs, with its driver linked.
    pub(super) fn with_context() -> Self {
        Self::holder().runs_context()
    }

    pub(super) fn runs_context(mut self) -> Self {
        self.asks(1, creation("etl"));
        self.driver_takes(1);
        self.driver_is_linked(1);
        self.driver_is_ready(1);
        let outcome = CallOutcome::ContextCreated {
            context: context_id(1),
        };
        assert_eq!(self.answer_to(1), Some(&Answer::Call(outcome)));
        self.forget();
        self
    }

    pub(super) fn context(&self, n: u64) -> Option<ContextRecord> {
        self.get(&layout().context(&context_id(n)))
            .map(|record| record.value)
    }

    /// Replaces this context with a new, equally ready one of the same name.
    pub(super) fn replaces_context(&mut self, n: u64, new: u64) {
        let old = context_id(n);
        let new = context_id(new);
        let mut context = self.context(n).unwrap();
        context.id = new.clone();
        let owner = encode(&self.owner(n));
        let status = encode(&self.get::<LifeRecord>(&layout().life(&old)).unwrap().value);
        let name = NameRecord {
            context: new.clone(),
            rest: Rest::new(),
        };
        self.other(|write| {
            write
                .put_any(layout().context_name(&context.name), encode(&name))
                .create(layout().context(&new), encode(&context))
                .create(layout().owner(&new), owner)
                .create(layout().life(&new), status)
                .delete_any(layout().context(&old))
                .delete_any(layout().owner(&old))
                .delete_any(layout().life(&old))
        });
    }

    /// A context that has ended.
    pub(super) fn ended(&self, n: u64) -> Option<ContextRecord> {
        self.get(&layout().ended(&context_id(n)))
            .map(|record| record.value)
    }

    pub(super) fn owner(&self, n: u64) -> OwnerRecord {
        self.get(&layout().owner(&context_id(n))).unwrap().value
    }

    pub(super) fn call(&self, n: u64) -> Option<CallState> {
        let found = self.get::<CallRecord>(&layout().call(&call_id(n)));
        found.map(|record| record.value.progress)
    }

    pub(super) fn settled(&self, n: u64) -> Option<CallOutcome> {
        let found = self.get::<CallRecord>(&layout().settled(&call_id(n)))?;
        match found.value.progress {
            CallState::Settled { outcome } => Some(outcome),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn launches(&self) -> Vec<u64> {
        let all = self.effects.iter().filter_map(|effect| match effect {
            Effect::Launch { intent, .. } => Some(intent.0),
            _ => None,
        });
        all.collect()
    }

    /// A job of context 1, written by another server.
    pub(super) fn puts_job(&mut self, n: u64, state: JobState) {
        let record = job(n, state);
        let place = JobContextRecord {
            context: context_id(1),
        };
        let keys = (job_key(n), layout().job_context(&job_id(n)));
        self.other(|write| {
            write
                .create(keys.0, crate::store::encode(&record))
                .create(keys.1, crate::store::encode(&place))
        });
    }

    /// The driver changes a job's state in its live record.
    pub(super) fn job_becomes(&mut self, n: u64, state: JobState) {
        self.change_job(n, |job| job.state = state);
    }

    pub(super) fn change_job(&mut self, n: u64, change: impl FnOnce(&mut JobRecord)) {
        let mut record = self.live_job(n).unwrap();
        change(&mut record);
        self.puts(job_key(n), &record);
    }

    /// The driver moves a job to `done/`.
    pub(super) fn job_is_done(&mut self, n: u64, state: JobState) {
        let mut record = self.live_job(n).unwrap();
        record.state = state;
        record.result = Some(Payload::Inline("42".into()));
        let live = job_key(n);
        let done = layout().done(&job_id(n));
        let place = (!record.rewritten).then(|| layout().job_context(&job_id(n)));
        self.other(|write| {
            let moved = place.into_iter().fold(write, Transaction::delete_any);
            moved
                .delete_any(live)
                .create(done, crate::store::encode(&record))
        });
    }

    pub(super) fn live_job(&self, n: u64) -> Option<JobRecord> {
        self.get(&job_key(n)).map(|record| record.value)
    }

    pub(super) fn done_job(&self, n: u64) -> Option<JobRecord> {
        self.get(&layout().done(&job_id(n)))
            .map(|record| record.value)
    }

    /// Every record under the cluster's folder whose key holds this text.
    pub(super) fn keys_with(&self, part: &str) -> Vec<String> {
        let all = self.store.records().map(|(key, _)| key.as_str());
        all.filter(|key| key.contains(part))
            .map(str::to_owned)
            .collect()
    }
}

pub(super) fn job_key(n: u64) -> Key {
    layout().job(&context_id(1), &job_id(n))
}

pub(super) fn job(n: u64, state: JobState) -> JobRecord {
    let started = crate::time::Stamp(1);
    JobRecord {
        user: "u".into(),
        state,
        ..JobRecord::new(job_id(n), context_id(1), "etl", "words.Count", started)
    }
}

/// A cluster of two in which this server, 2, does not hold the singleton.
pub(super) fn gateway() -> World {
    let mut world = World::member(2, &[1, 2], 1);
    world.pass(ms(50));
    world.forget();
    world
}

pub(super) fn is_running(world: &World, n: u64) -> bool {
    world
        .context(n)
        .is_some_and(|context| context.state == ContextState::Running)
}
