//! A small chart for each series, in one SVG.

use super::series::Samples;
use super::trend::{Trend, WARM_UP};
use anyhow::Result;
use plotters::prelude::*;
use std::path::Path;

const FONT: &str = "sans-serif";
const COLUMNS: usize = 4;
const TITLE: &str =
    "By minute. Red: growing. Orange: rising to a known limit. Grey: warm-up and faults.";

pub(super) fn draw(file: &Path, samples: &Samples) -> Result<()> {
    let mut all: Vec<_> = samples.trends().collect();
    all.sort_by_key(|(key, _, trend)| !matches!((trend, key.bound), (Trend::Growing(_), None)));
    let rows = all.len().div_ceil(COLUMNS);
    let root = SVGBackend::new(file, (1_400, 40 + 130 * u32::try_from(rows)?)).into_drawing_area();
    root.fill(&WHITE)?;
    let areas = root
        .titled(TITLE, (FONT, 20))?
        .split_evenly((rows, COLUMNS));
    for ((key, points, trend), area) in all.into_iter().zip(&areas) {
        let top = points.iter().map(|(_, value)| *value).fold(3.0, f64::max) * 1.1;
        let mut chart = ChartBuilder::on(area)
            .caption(key.to_string(), (FONT, 15))
            .margin(6)
            .x_label_area_size(18)
            .y_label_area_size(56)
            .build_cartesian_2d(0.0..samples.end, 0.0..top)?;
        chart
            .configure_mesh()
            .disable_mesh()
            .x_labels(7)
            .y_labels(4)
            .label_style((FONT, 13))
            .y_label_formatter(&|value| format!("{value:.0}"))
            .draw()?;
        let warm_up = [(0.0, 0.0), (samples.end * WARM_UP, top)];
        chart.draw_series([Rectangle::new(warm_up, BLACK.mix(0.05).filled())])?;
        let mark = |at: &f64| PathElement::new([(*at, 0.0), (*at, top)], BLACK.mix(0.15));
        chart.draw_series(samples.faults.iter().map(mark))?;
        let colour = match (trend, key.bound) {
            (Trend::Growing(_), None) => RGBColor(198, 40, 40),
            (Trend::Growing(_), Some(_)) => RGBColor(230, 159, 0),
            (Trend::Level | Trend::TooFewSamples, _) => RGBColor(0, 114, 178),
        };
        chart.draw_series(LineSeries::new(
            points.iter().copied(),
            colour.stroke_width(2),
        ))?;
    }
    Ok(root.present()?)
}
