//! Draws the main metric of each workload as an SVG bar chart.

use super::report::{Comparison, format_value};
use super::results::LoadResults;
use crate::table::printable;

const WIDTH: usize = 820;
/// Where the bars start, and the length of a workload's longest one.
const BARS_X: f64 = 310.0;
const BARS_WIDTH: f64 = 380.0;
const LINE_HEIGHT: usize = 18;
/// One colour per broker, from the Okabe–Ito palette for colour-blind readers.
const COLOURS: [&str; 4] = ["#0072b2", "#e69f00", "#009e73", "#cc79a7"];

/// Returns the chart. Each workload has its own scale.
pub fn draw(comparison: &Comparison<'_>) -> String {
    let mut shapes = Vec::new();
    for (index, (name, colour)) in comparison.names.iter().zip(COLOURS.iter().cycle()).enumerate() {
        let x = BARS_X + 150.0 * index as f64;
        shapes.push(bar(x, LINE_HEIGHT, 14.0, colour));
        shapes.push(text(x + 20.0, LINE_HEIGHT, "", name));
    }
    let mut y = 3 * LINE_HEIGHT;
    for results in &comparison.loads {
        draw_load(results, y, &mut shapes);
        y += (comparison.names.len().max(2) + 1) * LINE_HEIGHT;
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{y}\" \
         font-family=\"sans-serif\" font-size=\"13\">\n\
         <title>The median and the range of each workload</title>\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{}\n</svg>\n",
        shapes.join("\n")
    )
}

fn draw_load(results: &LoadResults, top: usize, shapes: &mut Vec<String>) {
    let [throughput, cpu] = results.main_measures();
    let has_cpu = results.summaries(cpu).iter().all(Option::is_some);
    let measure = if has_cpu && !results.load.charts_throughput { cpu } else { throughput };
    let direction = if measure.is_speed { "higher" } else { "lower" };
    let caption = format!("{}, {direction} is better", measure.name);
    shapes.push(text(12.0, top, "", results.load.title));
    shapes.push(text(12.0, top + LINE_HEIGHT, " fill=\"#666\"", &caption));
    let summaries = results.summaries(measure);
    let highest = summaries.iter().flatten().map(|summary| summary.max).fold(1e-9, f64::max);
    let length = |value: f64| value / highest * BARS_WIDTH;
    for (index, (summary, colour)) in summaries.iter().zip(COLOURS.iter().cycle()).enumerate() {
        let y = top + index * LINE_HEIGHT;
        let Some(summary) = summary else {
            shapes.push(text(BARS_X, y, "", "no result"));
            continue;
        };
        let (from, to) = (BARS_X + length(summary.min), BARS_X + length(summary.max));
        shapes.push(bar(BARS_X, y, length(summary.median), colour));
        shapes.push(format!("<path d=\"M{from:.1} {}H{to:.1}\" stroke=\"black\"/>", y - 5));
        shapes.push(text(to + 6.0, y, "", &format_value(summary.median)));
    }
    if let Some(ratio) = results.ratio(measure) {
        let style = " text-anchor=\"end\" font-weight=\"bold\"";
        shapes.push(text(
            WIDTH as f64 - 12.0,
            top + LINE_HEIGHT / 2,
            style,
            &format!("{ratio:.1}×"),
        ));
    }
}

/// Draws a bar beside text whose baseline is at `y`.
fn bar(x: f64, y: usize, width: f64, colour: &str) -> String {
    format!(
        "<rect x=\"{x}\" y=\"{}\" width=\"{width:.1}\" height=\"14\" fill=\"{colour}\"/>",
        y - 12
    )
}

fn text(x: f64, y: usize, attributes: &str, content: &str) -> String {
    let content = printable(content.to_owned());
    let content = content.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    format!("<text x=\"{x:.1}\" y=\"{y}\"{attributes}>{content}</text>")
}
