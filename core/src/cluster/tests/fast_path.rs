//! An idle node does little: inputs without news cause no step and no output.

use super::host::{Host, failed_read};
use crate::input::Input;
use crate::records::singleton::ChallengeRecord;
use crate::tests::world::{layout, s};
use crate::wire::Message;

fn idle() -> Host {
    let mut host = Host::new(&[1, 2], 2);
    host.heartbeat(2, &[1]);
    host.probe().steps = 0;
    host.outputs.clear();
    host
}

#[test]
fn inputs_without_news_cause_no_work() {
    let mut host = idle();
    host.heartbeat(2, &[1]);
    host.read_again();
    host.tell(Input::Timeout);
    let gossip = host.protocol().membership.gossip().clone();
    let message = Message::Gossip { to: s(1), gossip };
    host.tell(Input::Message {
        from: s(2),
        message,
    });
    assert_eq!(host.probe().steps, 0);
    assert_eq!(host.outputs, []);
    assert!(!host.protocol().decide(), "the topology is computed again");
}

#[test]
fn service_can_request_a_step() {
    let mut host = idle();
    host.probe().needs_step = true;
    host.heartbeat(2, &[1]);
    assert_eq!(host.probe().steps, 1);
}

#[test]
fn changed_record_causes_a_step() {
    let mut host = idle();
    host.put(layout().challenge(), &ChallengeRecord::default());
    assert_eq!(host.probe().steps, 1);
}

#[test]
fn outage_start_and_end_cause_steps() {
    let mut host = idle();
    for outcome in [Some(failed_read()), None] {
        host.read_outcome = outcome;
        host.read_again();
    }
    assert_eq!(host.probe().steps, 2);
}
