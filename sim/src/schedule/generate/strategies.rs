//! Draws the split-brain strategies of some runs, or of all if the suite says `strategy = "random"`.
//!
//! They come from a stream of their own, so a seed has the same faults under every strategy.

use super::selection::{STRATEGIES, Selection};
use super::stream::Stream;
use crate::schedule::model::{Server, Setting};
use crate::schedule::settings::{QUORUM_SIZE, STRATEGY};
use std::collections::BTreeMap;

type Settings = BTreeMap<String, Setting>;

/// Whether a suite with these settings leaves the strategy to the generator.
pub(super) fn is_random(settings: &Settings) -> bool {
    matches!(settings.get(STRATEGY), Some(Setting::Word(word)) if word == "random")
}

/// In a third of these runs the servers disagree, as they do during a rolling change.
pub(super) fn draw(run: Selection<'_>, common: &mut Settings, servers: &mut [Server]) {
    let is_chosen = run.profile.leaves_open(STRATEGY) && run.has(STRATEGIES, 10);
    if !is_chosen && !is_random(common) {
        return;
    }
    let mut stream = Stream::of(run.seed, "resolvers");
    let count = u64::try_from(servers.len()).unwrap_or(u64::MAX);
    let count = (!common.contains_key(QUORUM_SIZE)).then_some(count);
    draw_one(common, count, &mut stream);
    if stream.percent(33) {
        for server in servers {
            if stream.percent(50) {
                draw_one(&mut server.settings, count, &mut stream);
            }
        }
    }
}

/// `servers` is `None` if the suite fixes the quorum size.
fn draw_one(settings: &mut Settings, servers: Option<u64>, stream: &mut Stream) {
    let weights = [
        ("keep-oldest", 1),
        ("keep-majority", 3),
        ("static-quorum", 3),
    ];
    let name = stream.weighted(&weights).unwrap_or("keep-oldest");
    settings.insert(STRATEGY.to_owned(), Setting::Word(name.to_owned()));
    if let Some(servers) = servers.filter(|_| name == "static-quorum") {
        // A majority, or any size from one that every side reaches to one that no side can.
        let size = if stream.percent(50) {
            servers / 2 + 1
        } else {
            stream.between(1, servers.saturating_add(1))
        };
        settings.insert(QUORUM_SIZE.to_owned(), Setting::Number(size));
    }
}
