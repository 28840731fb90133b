//! The tasks of cluster mode, step by step.

use super::*;
use crate::jobs::task::{Reply, Step, Task};
use crate::store::encode;
use crate::store::model::StoreModel;
use crate::store::transaction::{Query, ReadOutcome, Transaction, TransactionId};
use crate::time::{Stamp, Time};
use std::time::Duration;

type Response = Reply<ManagerResponse>;

fn cluster() -> ClusterId {
    ClusterId::new("one")
}

fn tag(intent: u64, driver: u64) -> Tag {
    Tag::new(
        &cluster(),
        &ContextId::new("c"),
        IntentNumber(intent),
        Incarnation(driver),
    )
}

fn application(tag: Tag, state: State) -> Application {
    Application::new(tag.to_string(), tag, state, String::new())
}

fn listing(applications: &[Application]) -> Response {
    Reply::Response(ManagerResponse::Applications(Some(applications.to_vec())))
}

/// The records of a context that waits for the driver of this intent.
fn awaiting(intent: u64) -> Response {
    let layout = Layout::new(&cluster());
    let mut store = StoreModel::new();
    let record = OwnerRecord {
        intent: IntentNumber(intent),
        owner: None,
        given_up: None,
        rest: Default::default(),
    };
    let transaction = Transaction::new(TransactionId("t".into()));
    store.commit(
        &transaction.create(layout.owner(&ContextId::new("c")), encode(&record)),
        Stamp(1),
    );
    Reply::Read(ReadOutcome::Snapshot(
        store.read(&Query::default().with_folder(layout.owners()), Stamp(1)),
    ))
}

/// The last step of a launch that was submitted at time zero, and then saw these lists, each at its
/// second.
fn follow(lists: Vec<(u64, Response)>) -> Step<ManagerRequest, Result<(), LaunchError>> {
    let mut launch = Launch::new(cluster(), ContextId::new("c"), IntentNumber(1));
    launch.next(Time::ZERO, Reply::Resumed);
    assert_eq!(
        launch.next(Time::ZERO, awaiting(1)),
        Step::Request(ManagerRequest::Submit)
    );
    let unknown = Err(SubmitError::Unknown("no response".into()));
    let mut step = launch.next(
        Time::ZERO,
        Reply::Response(ManagerResponse::Submitted(tag(1, 7), unknown)),
    );
    for (second, list) in lists {
        let now = Time::from_millis(second * 1_000);
        launch.next(now, Reply::Resumed);
        assert!(matches!(launch.next(now, list), Step::Read(_)));
        step = launch.next(now, awaiting(1));
    }
    step
}

#[test]
fn missing_submission_is_repeated() {
    let wait = Step::Wait(Duration::from_secs(1));
    let submit = Step::Request(ManagerRequest::Submit);
    let waiting = || listing(&[application(tag(1, 7), State::Waiting)]);
    assert_eq!(follow(vec![(4, listing(&[]))]), wait);
    assert_eq!(follow(vec![(5, listing(&[]))]), submit);
    assert_eq!(follow(vec![(3, waiting()), (7, listing(&[]))]), wait);
    assert_eq!(
        follow(vec![(
            9,
            Reply::Response(ManagerResponse::Applications(None))
        )]),
        wait
    );
}

#[test]
fn launch_fails_only_with_all_copies() {
    let [exited, running] =
        [State::Exited, State::Running].map(|state| application(tag(1, 7), state));
    let both = listing(&[exited.clone(), running]);
    assert!(matches!(follow(vec![(1, both)]), Step::Wait(_)));
    let alone = listing(std::slice::from_ref(&exited));
    assert_eq!(
        follow(vec![(1, alone)]),
        Step::Done(Err(LaunchError::Ended(exited)))
    );
}

#[test]
fn death_needs_all_copies_exited() {
    let check = |states: &[State]| {
        let all: Vec<_> = states
            .iter()
            .map(|state| application(tag(1, 7), *state))
            .collect();
        let mut check = DeathCheck::new(Incarnation(7), false);
        check.next(Time::ZERO, Reply::Resumed);
        check.next(Time::ZERO, listing(&all))
    };
    assert_eq!(check(&[State::Exited]), Step::Wait(Duration::from_secs(8)));
    for states in [
        &[][..],
        &[State::Lost],
        &[State::Exited, State::Lost],
        &[State::Running],
    ] {
        assert_eq!(check(states), Step::Done(None), "{states:?}");
    }
}

#[test]
fn reaper_kills_in_second_round() {
    let [old, awaited] = [1, 2].map(|intent| application(tag(intent, intent), State::Running));
    let mut reaper = Reaper::new(cluster());
    let mut round = |owners: Response| {
        reaper.next(Time::ZERO, listing(&[old.clone(), awaited.clone()]));
        reaper.next(
            Time::ZERO,
            Reply::Response(ManagerResponse::Remains(Vec::new())),
        );
        reaper.next(Time::ZERO, owners)
    };
    let failed = Reply::Read(ReadOutcome::Failed {
        reason: "unavailable".into(),
    });
    for owners in [awaiting(2), failed, awaiting(2)] {
        assert_eq!(round(owners), Step::Done(true));
    }
    assert_eq!(
        round(awaiting(2)),
        Step::Request(ManagerRequest::Kill(old.clone()))
    );
    assert_eq!(
        reaper.next(Time::ZERO, Reply::Response(ManagerResponse::KillSent)),
        Step::Done(true)
    );
}

#[test]
fn reaper_reads_all_owner_pages() {
    let layout = Layout::new(&cluster());
    let mut store = StoreModel::new();
    for context in (0..1_500).map(|n| n.to_string()).chain(["c".to_owned()]) {
        let key = layout.owner(&ContextId::new(context.as_str()));
        let write = Transaction::new(TransactionId(context));
        store.commit(&write.create(key, r#"{"intent":2}"#.into()), Stamp(1));
    }
    let [old, awaited] = [1, 2].map(|intent| application(tag(intent, intent), State::Running));
    let mut reaper = Reaper::new(cluster());
    let rounds = [(); 2].map(|()| {
        reaper.next(Time::ZERO, listing(&[awaited.clone(), old.clone()]));
        let remains = ManagerResponse::Remains(Vec::new());
        let mut step = reaper.next(Time::ZERO, Reply::Response(remains));
        let mut reads = 0;
        while let Step::Read(query) = &step {
            let page = ReadOutcome::Snapshot(store.read(query, Stamp(1)));
            (step, reads) = (reaper.next(Time::ZERO, Reply::Read(page)), reads + 1);
        }
        (step, reads)
    });
    let kill = Step::Request(ManagerRequest::Kill(old));
    assert_eq!(rounds, [(Step::Done(true), 2), (kill, 2)]);
}

#[test]
fn proof_follows_its_wait() {
    let exited = application(tag(1, 7), State::Exited);
    let mut check = DeathCheck::new(Incarnation(7), false);
    assert_eq!(
        check.next(Time::ZERO, Reply::Resumed),
        Step::Request(ManagerRequest::ListApplications)
    );
    check.next(Time::ZERO, listing(std::slice::from_ref(&exited)));
    assert_eq!(
        check.next(Time::from_millis(8_000), Reply::Resumed),
        Step::Done(Some(exited))
    );
}

#[test]
fn f11_successor_reaps_former_cluster() {
    let old = application(tag(1, 1), State::Running);
    let kill = Step::Request(ManagerRequest::Kill(old.clone()));
    for (former, expected) in [(cluster(), kill), (ClusterId::new("x"), Step::Done(true))] {
        let record = serde_json::json!({"id": "new", "secret": "", "former": [former],
            "roster": {"generation": 0, "listed": []}});
        let key = crate::records::layout::cluster_key();
        let mut store = StoreModel::new();
        let write = Transaction::new(TransactionId("repair".into()));
        store.commit(&write.create(key, record.to_string().into()), Stamp(1));
        let mut reaper = Reaper::new(ClusterId::new("new"));
        let [_, second] = [(); 2].map(|()| {
            reaper.next(Time::ZERO, listing(std::slice::from_ref(&old)));
            let remains = Reply::Response(ManagerResponse::Remains(Vec::new()));
            let Step::Read(query) = reaper.next(Time::ZERO, remains) else {
                panic!("no read");
            };
            let found = ReadOutcome::Snapshot(store.read(&query, Stamp(1)));
            reaper.next(Time::ZERO, Reply::Read(found))
        });
        assert_eq!(second, expected);
    }
}
