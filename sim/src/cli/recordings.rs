//! `doyen-sim replay` and `explain` for flight recordings.

use super::subject::Subject;
use super::{Exit, Outcome, note, say, say_json};
use crate::explain::page;
use crate::explain::record::flight::FlightPicture;
use crate::recording::track::{End, Track};
use crate::recording::{self, Event, Window, files, wall_time, words};
use anyhow::{Context as _, Result, bail};
use clap::Args;
use doyen_core::recording::{RULES, Replay, ReplayError};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The arguments that only flight recordings take.
#[derive(Args, Clone, Debug)]
#[group(id = "recordings")]
pub(super) struct Options {
    /// Further flight recordings, or folders of them.
    #[arg(value_name = "RECORDING")]
    more: Vec<PathBuf>,
    /// Of recordings: show nothing before this time, like 2026-03-05T02:10 (UTC).
    #[arg(long, value_name = "TIME", value_parser = wall_time::parse)]
    from: Option<Duration>,
    /// Of recordings: stop at this time.
    #[arg(long, value_name = "TIME", value_parser = wall_time::parse)]
    to: Option<Duration>,
    /// Replay recordings of another version too. Changed rules then show as a divergence.
    #[arg(long)]
    any_version: bool,
}

/// What `replay` prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listing {
    Decisions,
    Trace,
    Json,
    Settings,
}

/// Opened recordings.
pub(super) struct Recordings {
    tracks: Vec<Track>,
    window: Window,
    progress: ProgressBar,
}

impl Options {
    /// The recordings; `None` if the subject is a schedule.
    pub(super) fn open(&self, subject: &Subject) -> Result<Option<Recordings>> {
        let first = subject.path();
        if self.more.is_empty() && !files::is_recording(first) {
            if self.from.is_some() || self.to.is_some() || self.any_version {
                bail!(
                    "--from, --to and --any-version are for flight recordings, and {} is none",
                    first.display()
                );
            }
            return Ok(None);
        }
        if subject.has_options() {
            bail!("a recording is replayed as it was, without a schedule's options");
        }
        let window = Window {
            from: self.from.unwrap_or(Duration::ZERO),
            to: self.to.unwrap_or(Duration::MAX),
        };
        if window.from >= window.to {
            bail!("--from must be before --to");
        }
        let progress =
            ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::stderr_with_hz(5));
        if let Ok(style) = ProgressStyle::with_template("{wide_bar} {percent}%") {
            progress.set_style(style);
        }
        let tracks = self.tracks(&[&[first.to_owned()], &self.more[..]].concat(), &progress);
        Ok(Some(Recordings {
            tracks: tracks.inspect_err(|_| progress.finish_and_clear())?,
            window,
            progress,
        }))
    }

    fn tracks(&self, paths: &[PathBuf], progress: &ProgressBar) -> Result<Vec<Track>> {
        let mut tracks: Vec<Track> = Vec::new();
        for path in files::expand(paths)? {
            let name = path.display();
            let source = File::open(&path).and_then(|file| {
                progress.inc_length(file.metadata()?.len());
                files::decompressed(progress.wrap_read(file))
            });
            let source = source.with_context(|| name.to_string())?;
            let replay = match self.any_version {
                true => Replay::open_any_version(source),
                false => Replay::open(source),
            };
            let replay = match replay {
                Ok(replay) => replay,
                // A server that dies as it starts leaves such a file. The others are still useful.
                Err(error @ ReplayError::Empty) => {
                    progress.suspend(|| note(&format!("{name}: {error}")));
                    continue;
                }
                Err(error @ ReplayError::Version { .. }) if !self.any_version => {
                    bail!("{name}: {error}, or try --any-version");
                }
                Err(error) => bail!("{name}: {error}"),
            };
            let is_same = |track: &&Track| track.replay.identity() == replay.identity();
            if let Some(same) = tracks.iter().find(is_same) {
                let other = same.path.display();
                let identity = replay.identity();
                bail!("{name} and {other} both record {identity}; give only one of them");
            }
            tracks.push(Track::new(path, replay));
        }
        if tracks.is_empty() {
            bail!("no recording has anything to replay");
        }
        Ok(tracks)
    }
}

impl Recordings {
    pub(super) fn replay(mut self, listing: Listing) -> Outcome {
        if listing == Listing::Settings {
            self.progress.finish_and_clear();
            for Track { path, replay, .. } in &self.tracks {
                let file = path.display();
                let identity = replay.identity();
                say(&format!("{file}: {identity}\n{:#?}", replay.config()));
            }
            return Ok(Exit::Passed);
        }
        let width = self.tracks.iter().map(|track| track.name().len()).max();
        let width = width.unwrap_or(0);
        let mut decisions = Vec::new();
        let mut is_empty = true;
        recording::replay(&mut self.tracks, self.window, |track, event| {
            is_empty &= track.steps == 0;
            for text in lines(track, event, listing == Listing::Trace) {
                let time = wall_time::show(track.wall());
                let server = track.name();
                if listing == Listing::Json {
                    decisions.push(json!({ "time": time, "server": server, "text": text }));
                } else {
                    self.progress
                        .suspend(|| say(&format!("{time}  {server:width$}  {text}")));
                }
            }
        });
        self.progress.finish_and_clear();
        if listing == Listing::Json {
            let recordings: Vec<_> = self.tracks.iter().map(summary_json).collect();
            say_json(&json!({ "recordings": recordings, "decisions": decisions }));
        }
        self.conclude(is_empty)
    }

    pub(super) fn explain(mut self, output: Option<&Path>) -> Outcome {
        let mut drawing = FlightPicture::new(&self.tracks);
        recording::replay(&mut self.tracks, self.window, |track, event| {
            drawing.add(track, event);
        });
        self.progress.finish_and_clear();
        let Some((mut picture, origin)) = drawing.finish() else {
            return self.conclude(true);
        };
        let end = origin.saturating_add(Duration::from_micros(picture.end));
        let from = wall_time::show(origin);
        let to = wall_time::show(end);
        picture.name = format!("Flight recordings from {from} to {to}");
        let summaries: Vec<_> = self.tracks.iter().map(summary).collect();
        picture.story = summaries.join("\n");
        // This includes a track that ends that way before the window.
        let is_bad =
            |end: &End| matches!(end, End::Damaged(_) | End::Diverged(_) | End::Panicked(_));
        if let Some(track) = self.first(is_bad) {
            picture.remark = summary(track);
        }
        let file = output.unwrap_or(Path::new("recordings.html"));
        let text = page::html_at(&picture, Some(origin))?;
        std::fs::write(file, text).with_context(|| file.display().to_string())?;
        let items = picture.items.len();
        let lanes = picture.lanes.len();
        note(&format!(
            "{}: {items} items on {lanes} lanes",
            file.display()
        ));
        self.conclude(false)
    }

    /// The first track that ends in this way.
    fn first(&self, ends_so: impl Fn(&End) -> bool) -> Option<&Track> {
        let tracks = self.tracks.iter();
        let tracks = tracks.filter(|track| track.end.iter().chain(track.last_end()).any(&ends_so));
        tracks.min_by_key(|track| track.replayed_until())
    }

    fn conclude(&self, is_empty: bool) -> Outcome {
        for track in &self.tracks {
            note(&summary(track));
        }
        if let Some(track) = self.first(|end| matches!(end, End::Damaged(_))) {
            bail!(
                "{} is damaged, and was replayed up to the damage; copy it from its server again",
                track.path.display()
            );
        }
        if let Some(track) = self.first(|end| matches!(end, End::Diverged(_))) {
            let time = wall_time::show(track.replayed_until());
            let file = track.path.display();
            note(&format!("the first divergence is at {time} in {file}"));
            return Ok(Exit::Violation);
        }
        if self.first(|end| matches!(end, End::Panicked(_))).is_some() {
            return Ok(Exit::Violation);
        }
        if is_empty && (self.window.from, self.window.to) != (Duration::ZERO, Duration::MAX) {
            bail!("nothing is recorded in this time window; times are UTC");
        }
        note("the replay reaches the same decisions as the servers did");
        Ok(Exit::Passed)
    }
}

/// What is printed of an event, to follow the time and the server's name.
fn lines(track: &Track, event: Event<'_>, is_trace: bool) -> Vec<String> {
    let step = match event {
        Event::Step(step) => step,
        Event::End(End::BeyondWindow) => return Vec::new(),
        Event::End(end) => return vec![end.text()],
    };
    let mut lines = Vec::from_iter(track.pause.map(words::pause));
    if step.input.is_none() {
        let incarnation = track.replay.identity().incarnation;
        lines.push(format!("starts as incarnation {incarnation}"));
    }
    if is_trace {
        lines.extend(step.input.iter().map(|input| format!("<- {input:?}")));
        lines.extend(step.outputs.iter().map(|output| format!("-> {output:?}")));
    } else {
        lines.extend(step.input.iter().filter_map(words::notable_input));
        lines.extend(step.outputs.iter().filter_map(words::notable_output));
    }
    lines.iter().map(|line| words::readable(line)).collect()
}

fn summary(track: &Track) -> String {
    let file = track.path.display();
    let name = track.name();
    let from = wall_time::show(track.start);
    let to = wall_time::show(track.replayed_until());
    let steps = track.steps;
    let decisions = track.decisions;
    let end = track.end.as_ref().map(End::text).unwrap_or_default();
    if track.start > track.wall() && steps == 0 {
        return format!("{file}: it begins at {from}, after --to");
    }
    let mut text = format!(
        "{file}: {steps} steps with {decisions} decisions match, from {from} to {to}; {name} {}",
        end.lines().next().unwrap_or_default()
    );
    if let (Some(_), Some(end)) = (&track.rest, track.last_end()) {
        let read = track.steps_read();
        let to = wall_time::show(track.wall());
        let end = end.text();
        text += &format!(
            "\n  only inputs are shown from there on: {read} steps in all, to {to}; {name} {end}"
        );
    }
    let version = track.replay.version();
    let rules = track.replay.rules();
    if (version, rules) != (env!("CARGO_PKG_VERSION"), RULES) {
        text += &format!("\n  doyen-sim {version} with rules {rules} repeats its decisions");
    }
    text
}

fn summary_json(track: &Track) -> serde_json::Value {
    json!({
        "file": track.path.to_string_lossy(),
        "server": track.name(),
        "incarnation": track.replay.identity().incarnation,
        "from": wall_time::show(track.start),
        "to": wall_time::show(track.replayed_until()),
        "steps": track.steps,
        "decisions": track.decisions,
        "end": track.end.as_ref().map(End::name),
        "steps_read": track.steps_read(),
        "read_end": track.last_end().map(End::name),
        "version": track.replay.version(),
        "rules": track.replay.rules(),
    })
}
