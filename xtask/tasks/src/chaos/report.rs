//! Availability over time as one HTML file that opens offline.

use doyen_tests::load::{Sample, millis};
use doyen_tests::site::FaultRecord;
use std::fmt::Write;
use std::time::Instant;

/// The seconds in one line of the picture, and the points for each second.
const LINE_SECONDS: usize = 240;
const SECOND: usize = 5;
const HEIGHT: usize = 60;
/// A request that took at least this long fills the height.
const FULL_MS: f64 = 10_000.0;

const STYLE: &str = "body{font:14px sans-serif;margin:2em;color:#222}svg{display:block;margin:6px 0}\
    .good{fill:#3a8f5c}.bad{fill:#c62828}.fault{fill:#f4d9a6}.after{fill:#f9efdc}\
    text{font-size:10px;fill:#666}td,th{text-align:left;padding:2px 12px 2px 0}";

/// What happened in one second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Second {
    calls: usize,
    failed: usize,
    longest_ms: f64,
}

/// The page: the latency of requests in each second, over the faults of that time.
pub(super) fn html(
    start: Instant,
    past: &[FaultRecord],
    samples: &[Sample],
    driver_access: &str,
) -> String {
    let seconds = by_second(start, samples);
    let mut page = format!(
        "<!doctype html><meta charset=\"utf-8\"><title>Availability</title><style>{STYLE}</style>\
         <h1>Availability under faults</h1><p>A column is a second: the longest call sent in it, \
         green; red if one failed. Its height grows with the root of the time, and is full at \
         {} s. Bands are faults, paler until all servers were Up again.</p>\
         <p>doyen.driver-access = {driver_access}</p>",
        FULL_MS / 1000.0
    );
    for (line, part) in seconds.chunks(LINE_SECONDS).enumerate() {
        draw(&mut page, line * LINE_SECONDS, part, start, past);
    }
    page.push_str("<table><tr><th>from, s</th><th>fault</th><th>all Up again after, s</th></tr>");
    for fault in past {
        let from = fault.from.duration_since(start).as_secs_f64();
        let up = fault.up.duration_since(fault.over).as_secs_f64();
        let what = &fault.what;
        let _ = write!(
            page,
            "<tr><td>{from:.1}</td><td>{what}</td><td>{up:.1}</td></tr>"
        );
    }
    page.push_str("</table>\n");
    page
}

fn by_second(start: Instant, samples: &[Sample]) -> Vec<Second> {
    let mut seconds = Vec::new();
    for sample in samples {
        let at = sample.sent.duration_since(start).as_secs();
        let at = usize::try_from(at).unwrap_or(usize::MAX);
        if at >= seconds.len() {
            seconds.resize(at + 1, Second::default());
        }
        let second = &mut seconds[at];
        second.calls += 1;
        second.failed += usize::from(sample.failure.is_some());
        second.longest_ms = second.longest_ms.max(millis(sample.took()));
    }
    seconds
}

/// One line: the bands of its faults, then its columns.
fn draw(page: &mut String, first: usize, seconds: &[Second], start: Instant, past: &[FaultRecord]) {
    let width = LINE_SECONDS * SECOND;
    let _ = write!(page, "<svg width=\"{width}\" height=\"{}\">", HEIGHT + 12);
    let mut band = |class: &str, from: Instant, to: Instant, what: &str| {
        let place = |at: Instant| {
            let at = at.duration_since(start).as_secs_f64() - first as f64;
            at.clamp(0.0, LINE_SECONDS as f64) * SECOND as f64
        };
        let from = place(from);
        let to = place(to);
        if to > from {
            let _ = write!(
                page,
                "<rect class=\"{class}\" x=\"{from:.0}\" width=\"{:.0}\" height=\"{HEIGHT}\">\
                 <title>{what}</title></rect>",
                to - from
            );
        }
    };
    for fault in past {
        band("fault", fault.from, fault.over, &fault.what);
        band("after", fault.over, fault.up, &fault.what);
    }
    for (index, second) in seconds.iter().enumerate() {
        let share = (second.longest_ms / FULL_MS).min(1.0).sqrt();
        let height = share * HEIGHT as f64;
        let class = if second.failed == 0 { "good" } else { "bad" };
        let _ = write!(
            page,
            "<rect class=\"{class}\" x=\"{}\" y=\"{:.1}\" width=\"{}\" height=\"{height:.1}\">\
             <title>second {}: {} calls, {} failed, longest {:.0} ms</title></rect>",
            index * SECOND,
            HEIGHT as f64 - height,
            SECOND - 1,
            first + index,
            second.calls,
            second.failed,
            second.longest_ms
        );
    }
    let _ = write!(page, "<text y=\"{}\">{first} s</text></svg>", HEIGHT + 11);
}

#[cfg(test)]
mod tests {
    use super::*;
    use doyen_tests::load::Kind;
    use std::time::Duration;

    #[test]
    fn shows_seconds_and_faults() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let sample = |sent, done, failure: Option<&str>| Sample {
            kind: Kind::Read,
            server: 0,
            sent: at(sent),
            done: at(done),
            failure: failure.map(str::to_owned),
            job: None,
        };
        let samples = [
            sample(100, 120, None),
            sample(900, 1_400, None),
            sample(2_100, 2_200, Some("503")),
        ];
        let seconds = by_second(start, &samples);
        let calls: Vec<_> = seconds.iter().map(|s| (s.calls, s.failed)).collect();
        assert_eq!(calls, [(2, 0), (0, 0), (1, 1)]);
        assert!((seconds[0].longest_ms - 500.0).abs() < 1e-6);
        let past = [FaultRecord {
            what: "the holder killed".to_owned(),
            from: at(500),
            over: at(1_000),
            up: at(1_500),
            ended: Vec::new(),
        }];
        let page = html(start, &past, &samples, "servers");
        assert!(page.contains("driver-access = servers"));
        assert_eq!(page.matches("class=\"bad\"").count(), 1);
        assert_eq!(
            page.matches("the holder killed").count(),
            3,
            "two bands and a row"
        );
        assert!(!page.contains("http"), "it asks no network");
    }
}
