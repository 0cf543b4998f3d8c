//! Formats the results of a comparison as text, JSON and Markdown.

use std::io::{self, Write};

use milena::bench_parts::{Table, format_count, json_object, printable, write_json};
use serde_json::{Value, json};

use super::columns::ExtraColumn;
use super::results::{BrokerRuns, LoadResults, Measure, Summary};
use super::stage::Outcome;
use super::timeline::LEGEND;

/// The results of the workloads that have finished.
pub struct Comparison<'a> {
    pub addresses: &'a [String],
    /// The brokers' names in reports.
    pub names: &'a [String],
    pub columns: &'a [ExtraColumn],
    pub loads: Vec<LoadResults>,
}

impl Comparison<'_> {
    /// Prints the table and the latency charts.
    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let mut titles = vec!["LOAD".to_owned(), String::new()];
        titles.extend(self.names.iter().map(|name| format!(">{name}")));
        titles.extend((self.names.len() > 1).then(|| ">BETTER".to_owned()));
        titles.extend(self.columns.iter().map(|column| format!(">{}", column.title)));
        let mut table = Table::new(&titles.iter().map(String::as_str).collect::<Vec<_>>());
        let mut pictures = Table::new(&["LOAD", "BROKER", ""]);
        for results in &self.loads {
            let rows = rows(results, results.measures(), self.columns, str::to_owned);
            rows.into_iter().for_each(|row| table.row(row));
            let mut title = results.load.title;
            for (name, runs) in self.names.iter().zip(&results.brokers) {
                let traffic = runs.rounds.iter().map(|run| &run.traffic);
                let worst = traffic.max_by_key(|traffic| traffic.latencies.max());
                if let Some(worst) = worst.filter(|worst| !worst.latencies.is_empty()) {
                    let title = std::mem::take(&mut title).to_owned();
                    pictures.row([title, name.clone(), worst.timeline.picture()]);
                }
            }
        }
        table.write("", out)?;
        writeln!(out, "\nThe longest latencies over time, in the round with the longest of all")?;
        writeln!(out, "{LEGEND}\n")?;
        pictures.write("", out)
    }

    /// Returns throughput, CPU time and p99 latency as a Markdown table.
    pub fn markdown(&self) -> String {
        let mut titles = vec!["Workload".to_owned(), "Metric".to_owned()];
        titles.extend(self.names.iter().map(|name| escape_markdown(name)));
        titles.extend((self.names.len() > 1).then(|| "Ratio".to_owned()));
        titles.extend(self.columns.iter().map(|column| escape_markdown(&column.title)));
        let columns = titles.len();
        let mut table = vec![titles, vec!["---".to_owned(); columns]];
        for results in &self.loads {
            table.extend(rows(results, results.brief_measures(), self.columns, escape_markdown));
        }
        let lines = table.into_iter().map(|mut row| {
            row.resize(columns, String::new());
            format!("| {} |\n", row.join(" | "))
        });
        let failures = self.failures().map(|failure| format!("\n{}\n", escape_markdown(&failure)));
        lines.chain(failures).collect()
    }

    /// Prints every run as JSON.
    pub fn write_json(&self, out: &mut impl Write) -> io::Result<()> {
        let loads = self.loads.iter().map(|results| {
            let brokers = self.addresses.iter().zip(&results.brokers).enumerate();
            let brokers: Vec<Value> = brokers
                .map(|(index, (address, runs))| broker_json(results, index, address, runs))
                .collect();
            let ratios =
                json_object(results.measures().map(|it| (it.name, json!(results.ratio(it)))));
            let (name, title) = (results.load.name, results.load.title);
            json!({ "load": name, "title": title, "brokers": brokers, "ratios": ratios })
        });
        write_json(&loads.collect::<Vec<_>>(), out)
    }

    /// Describes each workload that failed on a broker.
    pub fn failures(&self) -> impl Iterator<Item = String> {
        self.loads.iter().flat_map(|results| {
            self.names.iter().zip(&results.brokers).filter_map(|(name, runs)| {
                let error = runs.error.as_ref()?.lines().next()?;
                Some(printable(format!("{} failed on {name}: {error}", results.load.name)))
            })
        })
    }
}

/// Returns a row for each known metric of a workload, and one for its warm-up.
fn rows(
    results: &LoadResults,
    measures: impl Iterator<Item = &'static Measure>,
    columns: &[ExtraColumn],
    escape: fn(&str) -> String,
) -> Vec<Vec<String>> {
    let mut title = results.load.title;
    let mut rows = Vec::new();
    for measure in measures {
        let summaries = results.summaries(measure);
        if summaries.iter().any(Option::is_some) {
            let mut row = vec![std::mem::take(&mut title).to_owned(), measure.name.to_owned()];
            row.extend(
                summaries.into_iter().map(|one| one.map(format_summary).unwrap_or_default()),
            );
            let ratio = results.ratio(measure).map(|ratio| format!("{ratio:.1}×"));
            row.extend((results.brokers.len() > 1).then(|| ratio.unwrap_or_default()));
            let cells = columns.iter().map(|column| column.cell(results.load.name, measure.name));
            row.extend(cells.map(|cell| escape(cell.unwrap_or_default())));
            rows.push(row);
        }
    }
    let mut row = vec![title.to_owned(), "warm-up s".to_owned()];
    row.extend(results.brokers.iter().map(|runs| {
        let remark = if runs.is_warm() { "" } else { ", not steady" };
        format!("{:.0}{remark}", runs.warm_up_seconds())
    }));
    rows.push(row);
    rows
}

fn broker_json(results: &LoadResults, index: usize, address: &str, runs: &BrokerRuns) -> Value {
    let values =
        |run: &Outcome| json_object(results.measures().map(|it| (it.name, json!((it.of)(run)))));
    let rounds = runs.rounds.iter().map(|run| {
        let mut round = values(run);
        round.insert("longest_us_over_time".to_owned(), json!(run.traffic.timeline.longest_us()));
        round
    });
    let summary = results.measures().filter_map(|measure| {
        let Summary { median, min, max } = (*results.summaries(measure).get(index)?)?;
        Some((measure.name, json!({ "median": median, "min": min, "max": max })))
    });
    json!({
        "broker": address,
        "rounds": rounds.collect::<Vec<_>>(),
        "summary": json_object(summary),
        "warm_up": runs.warm_up.iter().map(values).collect::<Vec<_>>(),
        "is_warm": runs.is_warm(),
        "error": runs.error,
    })
}

fn format_summary(Summary { median, min, max }: Summary) -> String {
    match min < max {
        true => format!("{} ({}–{})", format_value(median), format_value(min), format_value(max)),
        false => format_value(median),
    }
}

/// Formats a value with about three significant digits, which is enough for a comparison.
pub fn format_value(value: f64) -> String {
    match value {
        value if value >= 100.0 => format_count(value.round() as i64),
        value if value >= 10.0 => format!("{value:.1}"),
        value => format!("{value:.2}"),
    }
}

fn escape_markdown(text: &str) -> String {
    let mut escaped = String::new();
    for character in printable(text.to_owned()).chars() {
        if "\\`*_[]<>|&~".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_the_median_and_the_range() {
        let summary = Summary { median: 12.34, min: 1.234, max: 1234.6 };
        assert_eq!(format_summary(summary), "12.3 (1.23–1,235)");
    }
}
