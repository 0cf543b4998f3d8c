//! Line charts over time. `assets/charts.js` draws them with axes and hover values. Without it, the
//! legend still shows the latest values.

use maud::{Html, html};
use serde_json::json;

use super::format;
use super::text::escape;

/// The number of series colours in the style sheet.
const COLOURS: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Count,
    PerSecond,
    Bytes,
    BytesPerSecond,
    Millis,
}

impl Unit {
    fn name(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::PerSecond => "perSecond",
            Self::Bytes => "bytes",
            Self::BytesPerSecond => "bytesPerSecond",
            Self::Millis => "millis",
        }
    }

    fn format(self, value: f64) -> String {
        match self {
            Self::Count => format::decimal(value),
            Self::PerSecond => format!("{}/s", format::decimal(value)),
            Self::Bytes => format::size(value as u64),
            Self::BytesPerSecond => format::byte_rate(value),
            Self::Millis => format::millis(value),
        }
    }
}

/// A chart with one or more series in the same unit.
///
/// ```text
/// Chart::new("Throughput", Unit::BytesPerSecond)
///     .series("Produced", produced)
///     .series("Consumed", consumed)
///     .render()
/// ```
#[derive(Debug)]
pub struct Chart {
    title: String,
    unit: Unit,
    series: Vec<(String, Vec<(i64, f64)>)>,
}

impl Chart {
    pub fn new(title: &str, unit: Unit) -> Self {
        Self { title: title.to_owned(), unit, series: Vec::new() }
    }

    /// Adds a series of points, oldest first: milliseconds since the Unix epoch, and the value. NaN
    /// leaves a gap.
    pub fn series(mut self, name: &str, points: Vec<(i64, f64)>) -> Self {
        self.series.push((escape(name).into_owned(), points));
        self
    }

    /// Renders the chart as a card.
    pub fn render(&self) -> Html {
        let has_line = self.series.iter().any(|(_, points)| points.len() > 1);
        let latest = |points: &[(i64, f64)]| match points.last() {
            Some((_, value)) if value.is_finite() => self.unit.format(*value),
            _ => format::NONE.to_owned(),
        };
        html! {
            figure.card.chart {
                figcaption {
                    span.title { (escape(&self.title)) }
                    span.legend {
                        @for (index, (name, points)) in self.series.iter().enumerate() {
                            span class={ "series-" (index % COLOURS) } {
                                bdi { (name) } " " strong { (latest(points)) }
                            }
                        }
                    }
                }
                @if has_line {
                    div.plot role="img" aria-label=(self.description()) data-chart=(self.data()) {}
                } @else {
                    p.placeholder { "Collecting samples…" }
                }
            }
        }
    }

    fn description(&self) -> String {
        let values = self.series.iter().flat_map(|(_, points)| points).map(|(_, value)| *value);
        let peak = self.unit.format(values.fold(0.0, f64::max));
        format!("{} over time, with a peak of {peak}", escape(&self.title))
    }

    fn data(&self) -> String {
        let series = self.series.iter().map(|(name, points)| {
            let times: Vec<i64> = points.iter().map(|(time, _)| time / 1000).collect();
            let values: Vec<f64> =
                points.iter().map(|(_, value)| (value * 100.0).round() / 100.0).collect();
            json!({ "name": name, "times": times, "values": values })
        });
        json!({ "unit": self.unit.name(), "series": series.collect::<Vec<_>>() }).to_string()
    }
}
