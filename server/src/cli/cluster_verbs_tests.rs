//! What `members` prints.

use super::*;
use doyen_core::gossip::Status;
use doyen_core::identity::{Address, Identity, Incarnation, Role};
use doyen_core::records::cluster::Generation;

fn identity(port: u16) -> Identity {
    Identity::new(
        Address::new("127.0.0.1", port),
        Incarnation(u64::from(port)),
    )
}

fn member(port: u16, age: Option<usize>, reachable: bool, context: Option<&str>) -> MemberView {
    MemberView {
        identity: identity(port),
        role: if context.is_some() {
            Role::Driver
        } else {
            Role::Server
        },
        status: Status::Up,
        age,
        reachable,
        version: "0.1.0".to_owned(),
        context: context.map(str::to_owned),
    }
}

fn view(members: Vec<MemberView>) -> ClusterView {
    ClusterView {
        identity: identity(2553),
        cluster: None,
        epoch: Epoch(7),
        holder: Some(identity(2552)),
        generation: Generation(3),
        leader: Some(identity(2552)),
        converged: true,
        ready: true,
        takes_calls: true,
        not_ready: None,
        store_age_ms: Some(3),
        others_have_store: true,
        members,
    }
}

#[test]
fn members_table_fits_80_columns() {
    let text = for_people(
        &view(vec![
            member(2552, Some(0), true, None),
            member(2553, Some(1), false, None),
            member(0, None, true, Some("word-count")),
        ]),
        80,
    );
    assert!(
        text.lines().all(|line| line.chars().count() <= 80),
        "{text}"
    );
    let words: Vec<Vec<&str>> = text
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    let head = "Singleton holder: 127.0.0.1:2552 (epoch 7)\n\
                Membership as seen by 127.0.0.1:2553: generation 3, converged\n";
    assert!(text.starts_with(head), "{text}");
    assert!(words.contains(&vec![
        "127.0.0.1:2552",
        "Up",
        "0",
        "server",
        "*",
        "yes",
        "0.1.0"
    ]));
    assert!(words.contains(&vec!["127.0.0.1:2553", "Up", "1", "server", "NO", "0.1.0"]));
    assert!(words.contains(&vec!["-", "Up", "driver", "yes", "0.1.0", "word-count"]));
}

#[test]
fn pod_address_stays_on_one_line() {
    let host = "jobs-doyen-0.jobs-doyen-peers.default.svc.cluster.local";
    let mut pod = member(2552, Some(0), true, None);
    pod.identity.address = Address::new(host, 2552);
    let text = for_people(&view(vec![pod]), 80);
    let words = Vec::from_iter(text.lines().last().unwrap().split_whitespace());
    assert_eq!(
        words.join(" "),
        format!("{host}:2552 Up 0 server yes 0.1.0")
    );
}
