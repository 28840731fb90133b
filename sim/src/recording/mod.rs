//! Replays the flight recordings of real servers, merged by wall-clock time.
//!
//! [`doyen_core::recording`] replays one recording. This module finds and opens the files, runs several
//! replays side by side, and puts what happens into words.
//!
//! A file is a gzip stream that is flushed after each frame. It holds the line `doyen-recording 1`,
//! a header with the versions and settings, and checksummed frames of steps. A step is a time, an
//! input, and the kind and a 32-bit digest of each output. Only the fields that
//! `core/src/recording/shapes.rs` lists are recorded, so a field of a later release is omitted.

pub(crate) mod files;
pub(crate) mod track;
pub(crate) mod wall_time;
pub(crate) mod words;

use doyen_core::recording::Step;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;
use track::{End, Track};

/// The wall-clock times that are shown. A replay always begins at the start of its recording.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(crate) from: Duration,
    pub(crate) to: Duration,
}

/// What happens next in a recording.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event<'a> {
    Step(&'a Step),
    End(&'a End),
}

/// Replays all tracks up to the end of the window, and shows what lies in it in the order of time.
pub(crate) fn replay(
    tracks: &mut [Track],
    window: Window,
    mut show: impl FnMut(&Track, Event<'_>),
) {
    let mut next = BinaryHeap::new();
    for (index, track) in tracks.iter_mut().enumerate() {
        track.advance(window.to);
        next.push(Reverse((track.wall(), index)));
    }
    while let Some(Reverse((wall, index))) = next.pop() {
        let track = &mut tracks[index];
        let Some(event) = track.event() else {
            continue;
        };
        if wall >= window.from {
            show(track, event);
        }
        if track.last_end().is_none() {
            track.advance(window.to);
            next.push(Reverse((track.wall(), index)));
        }
    }
}
