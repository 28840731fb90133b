//! Values for scripted histories.

use crate::schedule::model::{At, Fault, FaultKind, Phases, Rest, Schedule, Server};
use doyen_core::gossip::Status;
use doyen_core::identity::{
    Address, CallId, ClusterId, ContextId, Identity, Incarnation, JobId, Role,
};
use doyen_core::process::{ClusterView, MemberView};
use doyen_core::records::call::{CallOperation, CallRecord, CallState};
use doyen_core::records::cluster::{ClusterRecord, Generation, Roster, Secret};
use doyen_core::records::context::{
    ContextRecord, ContextState, DriverPhase, Intent, IntentKind, IntentNumber, LifeRecord, Owner,
    OwnerRecord, ProcessId,
};
use doyen_core::records::job::{JobRecord, JobState};
use doyen_core::records::layout::Layout;
use doyen_core::records::singleton::{Epoch, PulseRecord, SingletonRecord};
use doyen_core::store::content::Content;
use doyen_core::store::encode;
use doyen_core::time::Stamp;
use std::collections::BTreeMap;

/// The schedule of a scripted history.
pub(crate) fn schedule(servers: u16, faults: Vec<FaultKind>) -> Schedule {
    let server = |number: u16| Server {
        name: format!("s{number}"),
        start: At::default(),
        seed_list: Vec::new(),
        settings: BTreeMap::new(),
        rest: Rest::new(),
    };
    let fault = |kind| Fault {
        at: At::default(),
        until: Some(At::from_secs(1)),
        kind,
        rest: Rest::new(),
    };
    Schedule {
        format: 1,
        rules: 1,
        name: String::new(),
        story: String::new(),
        expect: Default::default(),
        catches: Vec::new(),
        happens: Vec::new(),
        never: Vec::new(),
        seed: 1,
        seeds: BTreeMap::new(),
        servers: (1..=servers).map(server).collect(),
        settings: BTreeMap::new(),
        store: Default::default(),
        phases: Phases::default(),
        workload: Vec::new(),
        faults: faults.into_iter().map(fault).collect(),
        rest: Rest::new(),
    }
}

/// A server's identity, by number and incarnation.
pub(crate) fn server(number: u16, incarnation: u64) -> Identity {
    Identity::new(
        Address::new(format!("s{number}"), 2_552),
        Incarnation(u64::from(number) * 100 + incarnation),
    )
}

/// The driver of this number.
pub(crate) fn driver(number: u16) -> Identity {
    Identity::new(
        Address::new(format!("d{number}"), 0),
        Incarnation(10_000 + u64::from(number)),
    )
}

pub(crate) fn layout() -> Layout {
    Layout::new(&ClusterId::new("x"))
}

pub(crate) fn cluster(roster: Roster) -> Content {
    encode(&ClusterRecord {
        id: ClusterId::new("x"),
        secret: Secret("s".into()),
        roster,
        rest: Default::default(),
    })
}

pub(crate) fn singleton_record(epoch: u64, holder: &Identity) -> Content {
    encode(&SingletonRecord {
        epoch: Epoch(epoch),
        holder: holder.clone(),
        rest: Default::default(),
    })
}

pub(crate) fn store_heartbeat(epoch: u64, count: u64) -> Content {
    encode(&PulseRecord {
        epoch: Epoch(epoch),
        count,
        rest: Default::default(),
    })
}

pub(crate) fn key_name(id: &str) -> String {
    format!("{{\"context\":\"{id}\"}}")
}

/// An intent to launch on the first server.
pub(crate) fn launch(number: u64) -> Intent {
    Intent {
        number: IntentNumber(number),
        since: Stamp(1),
        kind: IntentKind::Launch {
            launcher: server(1, 1),
        },
    }
}

pub(crate) fn context_record(
    id: &str,
    state: ContextState,
    intent: Option<Intent>,
) -> ContextRecord {
    ContextRecord {
        id: ContextId::new(id),
        name: id.to_owned(),
        settings: "{}".into(),
        adhoc: false,
        user: String::new(),
        state,
        intent,
        ending: None,
        started: Stamp(1),
        ended: None,
        given_up: None,
        key: None,
        error: None,
        application_id: None,
        url: None,
        rest: Default::default(),
    }
}

pub(crate) fn owner(intent: u64, number: Option<u16>) -> Content {
    encode(&OwnerRecord {
        intent: IntentNumber(intent),
        owner: number.map(owner_of),
        given_up: None,
        rest: Default::default(),
    })
}

pub(crate) fn owner_of(number: u16) -> Owner {
    Owner {
        driver: driver(number).incarnation,
        process: ProcessId {
            host: "s1".into(),
            boot: "b".into(),
            pid: u32::from(number),
            start_time: 1,
        },
    }
}

pub(crate) fn driver_status(number: Option<u16>, phase: DriverPhase, count: u64) -> Content {
    encode(&LifeRecord {
        driver: number.map(|number| driver(number).incarnation),
        phase,
        count,
        room: 0,
        rest: Default::default(),
    })
}

pub(crate) fn job_record(context: &str, job: &str, state: JobState) -> JobRecord {
    let id = JobId::new(job);
    let context_id = ContextId::new(context);
    JobRecord {
        state,
        ..JobRecord::new(id, context_id, context, "m", Stamp(1))
    }
}

pub(crate) fn call_record(id: &str, progress: CallState) -> CallRecord {
    CallRecord {
        id: CallId::new(id),
        user: String::new(),
        route: "POST /contexts".into(),
        key: None,
        deadline_ms: 30_000,
        operation: CallOperation::CreateContext {
            name: id.to_owned(),
            settings: "{}".into(),
            adhoc: false,
        },
        progress,
        rest: Default::default(),
    }
}

/// A server in a view. It is Up if it has an age.
pub(crate) fn member(number: u16, age: Option<usize>) -> MemberView {
    MemberView {
        identity: server(number, 1),
        role: Role::Server,
        status: if age.is_some() {
            Status::Up
        } else {
            Status::Joining
        },
        age,
        reachable: true,
        version: String::new(),
        context: None,
    }
}

/// What a server of this number shows.
pub(crate) fn view(number: u16, generation: u64, members: Vec<MemberView>) -> ClusterView {
    ClusterView {
        identity: server(number, 1),
        cluster: None,
        epoch: Epoch(1),
        holder: Some(server(1, 1)),
        generation: Generation(generation),
        leader: None,
        converged: true,
        ready: true,
        takes_calls: true,
        not_ready: None,
        store_age_ms: None,
        others_have_store: false,
        members,
    }
}
