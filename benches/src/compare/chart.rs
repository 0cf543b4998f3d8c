//! Draws the main metric of each workload as an SVG bar chart.

use milena::bench_parts::printable;

use super::columns::ExtraColumn;
use super::load::LoadSource;
use super::report::{Comparison, format_value};
use super::results::{END_TO_END_P99, LoadResults, Measure};

const WIDTH: usize = 880;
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
        for measure in charted_measures(results) {
            let lines = draw_measure(results, measure, comparison.columns, y, &mut shapes);
            y += (lines.max(2) + 1) * LINE_HEIGHT;
        }
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{y}\" \
         font-family=\"sans-serif\" font-size=\"13\">\n\
         <title>The median and the range of each workload</title>\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{}\n</svg>\n",
        shapes.join("\n")
    )
}

fn charted_measures(results: &LoadResults) -> Vec<&'static Measure> {
    let [throughput, cpu] = results.main_measures();
    let has_cpu = results.summaries(cpu).iter().all(Option::is_some);
    let measure = if has_cpu && !results.load.charts_throughput { cpu } else { throughput };
    match results.load.source {
        LoadSource::Pipeline => vec![measure, &END_TO_END_P99],
        _ => vec![measure],
    }
}

/// Returns the number of lines drawn. An additional column's number is a bar, and its text goes
/// below the ratio.
fn draw_measure(
    results: &LoadResults,
    measure: &Measure,
    columns: &[ExtraColumn],
    top: usize,
    shapes: &mut Vec<String>,
) -> usize {
    let (mut numbers, mut notes) = (Vec::new(), Vec::new());
    for column in columns {
        let Some(cell) = column.cell(results.load.name, measure.name) else { continue };
        match cell.parse::<f64>().ok().filter(|value| value.is_finite() && *value >= 0.0) {
            Some(value) => numbers.push((&column.title, value)),
            None => notes.push(format!("{} {cell}", column.title)),
        }
    }
    let direction = if measure.is_speed { "higher" } else { "lower" };
    let caption = format!("{}, {direction} is better", measure.name);
    shapes.push(text(12.0, top, "", results.load.title));
    shapes.push(text(12.0, top + LINE_HEIGHT, " fill=\"#666\"", &caption));
    let summaries = results.summaries(measure);
    let highest = summaries.iter().flatten().map(|summary| summary.max).fold(1e-9, f64::max);
    let highest = numbers.iter().map(|(_, value)| *value).fold(highest, f64::max);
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
    for (index, (title, value)) in numbers.iter().enumerate() {
        let y = top + (summaries.len() + index) * LINE_HEIGHT;
        shapes.push(bar(BARS_X, y, length(*value), "#999"));
        let label = format!("{} {title}", format_value(*value));
        shapes.push(text(BARS_X + length(*value) + 6.0, y, " fill=\"#666\"", &label));
    }
    for (index, note) in notes.iter().enumerate() {
        let (x, y) = (WIDTH as f64 - 12.0, top + (index + 1) * LINE_HEIGHT);
        shapes.push(text(x, y, " text-anchor=\"end\" fill=\"#666\"", note));
    }
    if let Some(ratio) = results.ratio(measure) {
        let style = " text-anchor=\"end\" font-weight=\"bold\"";
        shapes.push(text(WIDTH as f64 - 12.0, top, style, &format!("{ratio:.1}×")));
    }
    (summaries.len() + numbers.len()).max(1 + notes.len())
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
