//! Draws the JSON of this program, or of `starling-scale`, as an SVG with one bar chart for each quantity.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::figures::number;

/// Sizes in pixels. Two panels side by side fit the width of a page on GitHub.
const PANEL_WIDTH: f64 = 420.0;
const MARGIN: f64 = 16.0;
const LABEL_WIDTH: f64 = 150.0;
/// The longest bar, which leaves room for its number.
const BAR_WIDTH: f64 = 200.0;
const LINE_HEIGHT: f64 = 22.0;

pub(crate) const STRONG: &str = "#0969da";
pub(crate) const FAINT: &str = "#afb8c1";
const TEXT: &str = "#1f2328";

/// The keys of `starling-scale` that are drawn, with their titles.
const SCALE: [(&str, &str); 6] = [
    ("run_s", "Until all tasks run, s"),
    ("leader_mib", "Memory of the leader, MiB"),
    ("write_ms", "One write, ms"),
    ("failover_write_s", "Leader killed, until a write, s"),
    (
        "failover_agents_s",
        "Leader killed, until all agents are back, s",
    ),
    (
        "restart_all_write_s",
        "All managers restarted, until a write, s",
    ),
];

pub(crate) struct Panel {
    pub(crate) title: String,
    pub(crate) bars: Vec<Bar>,
}

pub(crate) struct Bar {
    pub(crate) label: String,
    pub(crate) value: f64,
    /// What stands behind the bar, instead of its value.
    pub(crate) text: Option<String>,
    pub(crate) range: Option<(f64, f64)>,
    pub(crate) color: &'static str,
}

pub(crate) fn svg(report: &Value) -> Result<String> {
    let (panels, caption) = match report["scale"].as_array() {
        Some(sizes) => (
            of_scale(sizes),
            "Each bar is one run, with so many hosts / tasks.",
        ),
        None => (
            of_speed(report).context(
                "these are not the figures of `scripts/bench speed` or `scripts/bench hosts`",
            )?,
            "Bars are medians and lines are ranges. Shorter is better, except per second.",
        ),
    };
    let has_bars = panels.iter().any(|panel| !panel.bars.is_empty());
    ensure!(has_bars, "there are no figures to draw");
    Ok(of_panels(&panels, caption))
}

pub(crate) fn of_panels(panels: &[Panel], caption: &str) -> String {
    let (mut body, mut top) = (String::new(), MARGIN);
    for pair in panels.chunks(2) {
        for (panel, left) in pair.iter().zip([MARGIN, MARGIN + PANEL_WIDTH]) {
            body += &format!(
                "<g transform='translate({left} {top})'>\n{}</g>\n",
                draw(panel)
            );
        }
        let bars = pair.iter().map(|panel| panel.bars.len()).max();
        top += (bars.unwrap_or(0) + 2) as f64 * LINE_HEIGHT;
    }
    let (width, height) = (2.0 * (PANEL_WIDTH + MARGIN), top + LINE_HEIGHT);
    // The background is part of the image, so that it is legible on a dark page too.
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' viewBox='0 0 {width} {height}' \
         font-family='Helvetica, Arial, sans-serif' font-size='13' fill='{TEXT}'>\n\
         <rect width='100%' height='100%' rx='6' fill='white'/>\n\
         {body}<text x='{MARGIN}' y='{top}' font-style='italic'>{caption}</text>\n</svg>\n"
    )
}

/// The first bar of each panel is the build under test.
fn of_speed(report: &Value) -> Option<Vec<Panel>> {
    let bar = |(index, series): (usize, &Value)| {
        Some(Bar {
            label: series["name"].as_str()?.to_owned(),
            value: series["median"].as_f64()?,
            text: None,
            range: series["min"].as_f64().zip(series["max"].as_f64()),
            color: if index == 0 { STRONG } else { FAINT },
        })
    };
    let panel = |row: &Value| {
        let series = row["series"].as_array()?.iter().enumerate();
        Some(Panel {
            title: format!("{}, {}", row["what"].as_str()?, row["unit"].as_str()?),
            bars: series.map(bar).collect::<Option<_>>()?,
        })
    };
    report.as_array()?.iter().map(panel).collect()
}

/// A size at which the swarm failed has only the bars of the steps before that.
fn of_scale(sizes: &[Value]) -> Vec<Panel> {
    let bar = |size: &Value, key: &str| {
        Some(Bar {
            label: format!("{} / {}", count(&size["hosts"])?, count(&size["tasks"])?),
            value: size[key].as_f64()?,
            text: None,
            range: None,
            color: STRONG,
        })
    };
    let panel = |(key, title): (&str, &str)| Panel {
        title: title.to_owned(),
        bars: sizes.iter().filter_map(|size| bar(size, key)).collect(),
    };
    SCALE.into_iter().map(panel).collect()
}

fn count(value: &Value) -> Option<String> {
    Some(crate::figures::grouped(value.as_f64()? as u64))
}

fn draw(panel: &Panel) -> String {
    let end = |bar: &Bar| bar.range.map_or(bar.value, |(_, max)| max);
    let longest = panel.bars.iter().map(end).fold(f64::EPSILON, f64::max);
    let width = |value: f64| (value / longest * BAR_WIDTH * 10.0).round() / 10.0;
    let title = escape(&panel.title);
    let mut svg = format!("<text y='14' font-weight='bold'>{title}</text>\n");
    for (index, bar) in panel.bars.iter().enumerate() {
        let top = (index + 1) as f64 * LINE_HEIGHT + 2.0;
        svg += &format!(
            "<g transform='translate({LABEL_WIDTH} {top})'><text x='-8' y='12' text-anchor='end'>{}</text>\
             <rect width='{}' height='16' fill='{}'/><text x='{}' y='12'>{}</text>",
            escape(&bar.label),
            width(bar.value).max(1.0),
            bar.color,
            width(end(bar)).round() + 6.0,
            escape(&bar.text.clone().unwrap_or_else(|| number(bar.value))),
        );
        if let Some((min, max)) = bar.range {
            let (min, max) = (width(min), width(max));
            svg += &format!("<path d='M{min} 4v8m0 -4H{max}m0 -4v8' stroke='{TEXT}' fill='none'/>");
        }
        svg += "</g>\n";
    }
    svg
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
