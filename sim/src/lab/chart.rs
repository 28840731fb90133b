//! Draws a comparison as SVG: the distribution of the time without a singleton, and below it the
//! totals of four other measures.

use super::comparison::{
    CLUSTERS_LOST, Comparison, DOWNED, Measure, NEEDLESS, NO_SINGLETON, TWO_WRITE,
};
use anyhow::anyhow;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use std::error::Error;

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type DrawResult = Result<(), Box<dyn Error>>;

const FONT: &str = "sans-serif";
const WIDTH: u32 = 900;
const CURVES_HEIGHT: u32 = 400;
const BAR_HEIGHT: u32 = 24;
/// The curves' logarithmic axis begins here, in seconds.
const SHORTEST: f64 = 0.01;
/// A curve has this many points, however many runs there are.
const POINTS: u32 = 400;
/// The palette of Okabe and Ito, which colour-blind readers can tell apart.
const COLOURS: [RGBColor; 7] = [
    RGBColor(0, 114, 178),
    RGBColor(230, 159, 0),
    RGBColor(0, 158, 115),
    RGBColor(213, 94, 0),
    RGBColor(204, 121, 167),
    RGBColor(86, 180, 233),
    RGBColor(0, 0, 0),
];

/// The chart of a comparison.
pub(crate) fn svg(comparison: &Comparison) -> anyhow::Result<String> {
    let mut text = String::new();
    draw(comparison, &mut text).map_err(|error| anyhow!("cannot draw the chart: {error}"))?;
    Ok(text)
}

fn draw(comparison: &Comparison, text: &mut String) -> DrawResult {
    let panel_height = 50 + BAR_HEIGHT * u32::try_from(comparison.variants.len())?;
    let size = (WIDTH, CURVES_HEIGHT + 2 * panel_height);
    let root = SVGBackend::with_string(text, size).into_drawing_area();
    root.fill(&WHITE)?;
    let (top, bottom) = root.split_vertically(CURVES_HEIGHT);
    curves(comparison, &top)?;
    let measures = [TWO_WRITE, CLUSTERS_LOST, DOWNED, NEEDLESS];
    for (panel, measure) in bottom.split_evenly((2, 2)).iter().zip(&measures) {
        bars(comparison, measure, panel)?;
    }
    Ok(root.present()?)
}

const fn colour(variant: usize) -> RGBColor {
    COLOURS[variant % COLOURS.len()]
}

/// For each variant, the share of schedules that were without a singleton for longer than a time.
fn curves(comparison: &Comparison, area: &Area<'_>) -> DrawResult {
    let variants = 0..comparison.variants.len();
    let samples: Vec<_> = variants
        .map(|variant| comparison.values(variant, &NO_SINGLETON))
        .collect();
    let longest = samples.iter().flatten().copied().fold(1.0, f64::max) * 1.2;
    let shares = samples.iter().map(|values| percent_above(values, SHORTEST));
    let highest = (shares.fold(10.0, f64::max) * 1.3).min(100.0);
    let title = format!(
        "Time without a singleton in {} schedules",
        comparison.compared()
    );
    let mut chart = ChartBuilder::on(area)
        .caption(title, (FONT, 20))
        .margin(16)
        .x_label_area_size(44)
        .y_label_area_size(60)
        .build_cartesian_2d((SHORTEST..longest).log_scale(), 0.0..highest)?;
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .bold_line_style(BLACK.mix(0.1))
        .label_style((FONT, 15))
        .x_desc("seconds")
        .y_desc("schedules with a longer time")
        .x_label_formatter(&|seconds| format!("{}", (seconds * 100.0).round() / 100.0))
        .y_label_formatter(&|percent| format!("{percent:.0}%"))
        .draw()?;
    for (variant, values) in samples.iter().enumerate() {
        let points = (0..=POINTS).map(|step| {
            let time = SHORTEST * (longest / SHORTEST).powf(f64::from(step) / f64::from(POINTS));
            (time, percent_above(values, time))
        });
        let style = colour(variant).stroke_width(2);
        // Curves often coincide, so later ones have gaps through which earlier ones show.
        let series = match [None, Some(14), Some(5), Some(24)][variant % 4] {
            None => chart.draw_series(LineSeries::new(points, style))?,
            Some(dash) => chart.draw_series(DashedLineSeries::new(points, dash, 7_i32, style))?,
        };
        series
            .label(&comparison.variants[variant])
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style));
    }
    let mut legend = chart.configure_series_labels();
    legend
        .position(SeriesLabelPosition::UpperRight)
        .label_font((FONT, 15));
    Ok(legend.background_style(WHITE.mix(0.8)).draw()?)
}

fn percent_above(values: &[f64], limit: f64) -> f64 {
    let above = values.iter().filter(|value| **value > limit).count();
    100.0 * above as f64 / values.len().max(1) as f64
}

/// One bar for each variant, with the sum of a measure over all schedules.
fn bars(comparison: &Comparison, measure: &Measure, area: &Area<'_>) -> DrawResult {
    const LEFT: i32 = 170;
    const LENGTH: f64 = 210.0;
    const NAME_MAX: usize = 24;
    let variants = 0..comparison.variants.len();
    let total = |variant| {
        comparison
            .values(variant, measure)
            .iter()
            .fold(0.0, |sum, value| sum + value)
    };
    let totals: Vec<f64> = variants.map(total).collect();
    let highest = totals.iter().copied().fold(1.0, f64::max);
    let font = |size: i32, side| TextStyle::from((FONT, size)).pos(Pos::new(side, VPos::Center));
    let title = format!("{}, total", measure.title);
    area.draw_text(&title, &font(17, HPos::Left), (LEFT, 20))?;
    let middles = (46..).step_by(BAR_HEIGHT as usize);
    for ((variant, total), y) in totals.iter().enumerate().zip(middles) {
        #[expect(clippy::cast_possible_truncation, reason = "at most `LENGTH` pixels")]
        let right = LEFT + (total / highest * LENGTH).ceil() as i32;
        // Long names mostly differ in their ends. The legend has them in full.
        let name = &comparison.variants[variant];
        let name = match name.char_indices().nth_back(NAME_MAX - 1) {
            Some((start, _)) if start > 0 => format!("…{}", &name[start..]),
            _ => name.clone(),
        };
        area.draw_text(&name, &font(15, HPos::Right), (LEFT - 8, y))?;
        area.draw(&Rectangle::new(
            [(LEFT, y - 8), (right, y + 8)],
            colour(variant).filled(),
        ))?;
        area.draw_text(
            &format!("{total:.0}"),
            &font(15, HPos::Left),
            (right + 6, y),
        )?;
    }
    Ok(())
}
