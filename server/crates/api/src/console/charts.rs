//! Bar charts of the last hour's jobs, as inline SVG.

use doyen_core::time::Stamp;
use doyen_service::jobs::list::activity::{Activity, MINUTE_MS, MINUTES};
use doyen_support::time::instant;
use maud::{Markup, html};

/// The units of the drawing, which is stretched to its box.
const BAR_PITCH: usize = 10;
const HEIGHT: u64 = 100;
/// One job is visible beside thousands.
const BAR_HEIGHT_MIN: u64 = 4;

pub(super) fn last_hour(activity: Option<&Activity>) -> Markup {
    let Some(activity) = activity else {
        return html! { section class="card" { p class="empty" { "Counting the last hour's jobs…" } } };
    };
    let since = activity.since;
    html! {
        div class="columns" {
            (chart("Jobs in the last hour", "busy", "since=1h", since, &activity.submitted))
            (chart("Of these, failed", "bad", "since=1h&status=ERROR", since, &activity.failed))
        }
    }
}

fn chart(title: &str, tone: &str, filter: &str, since: Stamp, counts: &[u64; MINUTES]) -> Markup {
    let clock = |minute: usize| {
        let time = instant(Stamp(since.0 + minute as u64 * MINUTE_MS));
        time.get(11..16).unwrap_or_default().to_owned()
    };
    let total: u64 = counts.iter().sum();
    let peak = counts.iter().enumerate().max_by_key(|(_, count)| **count);
    let (peak_minute, peak) = peak.map_or((0, 0), |(minute, count)| (minute, *count));
    let summary = match peak {
        0 => "none".to_owned(),
        _ => format!("peak {peak} a minute, at {}", clock(peak_minute)),
    };
    let view_box = format!("0 0 {} {HEIGHT}", MINUTES * BAR_PITCH);
    html! {
        figure class={ "card chart " (tone) } {
            figcaption {
                a href={ "/console/jobs?kind=any&" (filter) } { (title) ": " strong { (total) } }
                @if peak > 0 { span class="muted" { (summary) } }
            }
            svg viewBox=(view_box) preserveAspectRatio="none" role="img"
                aria-label={ (title) ", by the minute of submission: " (summary) } {
                @for (minute, count) in counts.iter().enumerate().filter(|(_, count)| **count > 0) {
                    @let height = (count * HEIGHT / peak).max(BAR_HEIGHT_MIN);
                    rect x=(minute * BAR_PITCH + 1) y=(HEIGHT - height) width=(BAR_PITCH - 2) height=(height) {
                        title { (clock(minute)) ": " (count) }
                    }
                }
            }
            div class="axis" aria-hidden="true" {
                @for minute in [0, MINUTES / 2, MINUTES - 1] { span { (clock(minute)) } }
            }
        }
    }
}
