//! Which servers are ready during a fault, where no oracle checks it.

use doyen_core::time::Time;
use doyen_sim::backend::Backend;
use doyen_sim::backend::direct::Direct;
use doyen_sim::schedule::format;
use doyen_sim::trace::observation::{Observation, Sink};
use std::collections::BTreeMap;

/// The ready servers, second by second.
#[derive(Default)]
struct Ready(BTreeMap<u64, Vec<u16>>);

impl Sink for Ready {
    fn seen(&mut self, at: Time, observation: &Observation<'_>) {
        if let Observation::Views { views } = observation {
            let ready = views.iter().filter(|(_, view)| view.ready);
            let ready = ready.map(|(node, _)| node.0).collect();
            self.0.insert(at.as_millis() / 1_000, ready);
        }
    }

    fn is_settled(&self) -> bool {
        false
    }
}

/// The schedule is in the corpus too, where the oracles judge the rest of it.
#[test]
fn isolated_server_is_not_ready() {
    let name = "found-a-server-that-reached-nobody-was-ready.toml";
    let text =
        include_str!("../../../tests/corpus/found-a-server-that-reached-nobody-was-ready.toml");
    let schedule = format::read(name, text).unwrap();
    let mut ready = Ready::default();
    Direct.run(&schedule, &mut ready).unwrap();
    for (second, who) in [(9, &[0, 1, 2][..]), (20, &[0, 1]), (30, &[0, 1, 2])] {
        assert_eq!(ready.0[&second], who, "after {second} s");
    }
}
