//! Goodput against offered load, as SVG.

use super::phases::FLOOD;
use super::site::Workload;
use super::{Figures, Options};
use crate::bench::shared::name;
use anyhow::{Context, Result};
use plotters::prelude::*;
use std::path::Path;

const FONT: &str = "sans-serif";

pub(super) fn save(file: &Path, options: &Options, all: &[Figures]) -> Result<()> {
    draw(file, options, all).with_context(|| format!("cannot draw {}", file.display()))
}

fn draw(file: &Path, options: &Options, all: &[Figures]) -> Result<()> {
    let root = SVGBackend::new(file, (800, 400)).into_drawing_area();
    root.fill(&WHITE)?;
    let points = all.iter().flat_map(|figures| &figures.curve);
    let highest = points.map(|point| point.goodput).fold(1.0, f64::max);
    let title = format!(
        "Goodput with a store of {} requests/s ({})",
        options.store_rate(),
        name(&options.store)
    );
    let mut chart = ChartBuilder::on(&root)
        .caption(title, (FONT, 20))
        .margin(16)
        .x_label_area_size(44)
        .y_label_area_size(60)
        .build_cartesian_2d(0.0..FLOOD, 0.0..highest * 1.3)?;
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .bold_line_style(BLACK.mix(0.1))
        .label_style((FONT, 15))
        .x_desc("offered load, as a multiple of capacity")
        .y_desc("requests served each second")
        .x_label_formatter(&|load| format!("{load:.0}"))
        .y_label_formatter(&|goodput| format!("{goodput:.0}"))
        .draw()?;
    for figures in all {
        let (label, colour) = match figures.workload {
            Workload::Jobs => ("synchronous jobs", RGBColor(0, 114, 178)),
            Workload::Contexts => ("context operations", RGBColor(230, 159, 0)),
        };
        let style = colour.filled().stroke_width(2);
        // The last step goes back to a low load.
        let rising = figures.curve.iter().rev().skip(1);
        let points = rising.map(|point| (point.load, point.goodput));
        chart
            .draw_series(LineSeries::new(points, style).point_size(3))?
            .label(format!(
                "{label}, capacity {:.0}/s",
                figures.calibration.capacity
            ))
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style));
    }
    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperRight)
        .label_font((FONT, 15))
        .background_style(WHITE.mix(0.8))
        .draw()?;
    Ok(root.present()?)
}
