//! The record browser: a topic's newest records, or those from an offset or time, filtered by the
//! broker. Also has a live view and a form to produce records.

use std::time::{Duration, Instant};

use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect};
use futures_util::future::try_join_all;
use maud::{Markup, html};
use milena_broker::monitoring::OffsetRanges;
use milena_client::dead_letters::Origin;
use milena_protocol::ids::{Offset, PartitionIndex};
use serde::Deserialize;
use serde_json::json;

use super::fields::{ConsoleQuery, NameInPath, read_offset, read_time};
use super::form::ConsoleForm;
use super::frame::{PageFrame, PageResult, cell, choice, field, number, path_of, text_field};
use super::newest;
use super::ui::command::{self, quoted};
use crate::context::body;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::encode_path_segment;
use crate::context::response_cache::RECORDS_TIMEOUT;
use crate::records::new_record::NewRecord;
use crate::records::produce::TopicProducer;
use crate::records::record_view::{ShownData, ShownRecord, ShownSchema};
use crate::records::search::{RecordFilter, SearchGoal, SearchRange, SearchResult};

/// Records per page.
const PAGE_SIZE: usize = 50;
/// How long a search reads before it shows what it has found.
const TIME_LIMIT: Duration = Duration::from_secs(1);
/// The maximum number of failures shown on a page.
const FAILURES: usize = 5;
/// The maximum number of partitions in the equivalent command of a search.
const COMMAND_PARTITIONS: usize = 10;
/// How many partitions are asked for the offset at a time in parallel.
const PARALLEL_LOOKUPS: usize = 16;
/// The longest offset or time, which is parsed for each partition.
const MAX_START_BYTES: usize = 64;
/// The maximum number of characters of a key or value in the live view.
const LIVE_CHARACTERS: usize = 1_000;

/// Which records to show.
#[derive(Debug, Default, Deserialize)]
pub struct BrowserQuery {
    /// The partition; empty for all.
    #[serde(default)]
    partition: String,
    #[serde(default)]
    from: StartChoice,
    /// The offset or the time.
    #[serde(default)]
    at: String,
    #[serde(flatten)]
    filter: RecordFilter,
    /// Where the previous page ended, as `PARTITION-OFFSET`.
    #[serde(default)]
    next: String,
}

/// Where to start reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum StartChoice {
    #[default]
    Newest,
    Oldest,
    Offset,
    Time,
}

impl StartChoice {
    fn name(self) -> &'static str {
        match self {
            Self::Newest => "newest",
            Self::Oldest => "oldest",
            Self::Offset => "offset",
            Self::Time => "time",
        }
    }
}

impl BrowserQuery {
    /// Returns the selected partition; `None` for all.
    fn partition(&self) -> Result<Option<i32>, Failure> {
        let text = self.partition.trim();
        let parsed = (!text.is_empty()).then(|| text.parse()).transpose();
        parsed.map_err(|_| Failure::bad_request(format!("{text:?} is not a partition")))
    }

    /// Returns the range of a partition that starts at the selected offset or time.
    async fn range(
        &self,
        at: &HttpRequestContext,
        topic: &str,
        (PartitionIndex(partition), (first, end)): (PartitionIndex, (Offset, Offset)),
    ) -> Result<SearchRange, Failure> {
        let text = self.at.trim();
        let from = match self.from {
            StartChoice::Newest | StartChoice::Oldest => first.0,
            StartChoice::Offset => read_offset(text)?.max(first.0),
            StartChoice::Time => {
                let found = at.offset_at(topic, partition, read_time(text)?).await?;
                if found < 0 { end.0 } else { found }
            }
        };
        Ok(SearchRange { partition, from, until: end.0 })
    }

    /// Removes from `ranges` the records that previous pages have shown.
    fn skip_previous_pages(&self, ranges: &mut Vec<SearchRange>) -> Result<(), Failure> {
        let Some((partition, offset)) = self.next.split_once('-') else { return Ok(()) };
        let wrong =
            || Failure::bad_request(format!("{:?} is not a partition and offset", self.next));
        let partition: i32 = partition.parse().map_err(|_| wrong())?;
        let offset = offset.parse().map_err(|_| wrong())?;
        ranges.retain(|range| range.partition >= partition);
        for range in ranges.iter_mut().filter(|range| range.partition == partition) {
            range.from = offset;
        }
        Ok(())
    }

    /// Builds the query string of another page with the same filter.
    fn query(&self, from: StartChoice, next: &str) -> String {
        let fields = [
            ("partition", self.partition.as_str()),
            ("from", from.name()),
            ("at", if from == self.from { &self.at } else { "" }),
            ("next", next),
        ];
        let given =
            fields.into_iter().chain(self.filter.fields()).filter(|(_, text)| !text.is_empty());
        let given = given.map(|(name, text)| format!("{name}={}", encode_path_segment(text)));
        format!("?{}", given.collect::<Vec<_>>().join("&"))
    }
}

/// Shows records of a topic.
pub async fn show(
    at: HttpRequestContext,
    NameInPath(name): NameInPath,
    ConsoleQuery(query): ConsoleQuery<BrowserQuery>,
) -> PageResult {
    if query.at.len() > MAX_START_BYTES {
        let message = format!("an offset or a time has at most {MAX_START_BYTES} bytes");
        return Err(Failure::bad_request(message).into());
    }
    let topic = at.topic(&name).await?;
    let chosen = query.partition()?;
    let indexes = topic.partitions.iter().map(|one| one.partition_index);
    let indexes: Vec<_> = indexes.filter(|one| chosen.is_none_or(|only| one.0 == only)).collect();
    if let Some(chosen) = chosen
        && indexes.is_empty()
    {
        return Err(Failure::no_partition(&name, chosen).into());
    }
    let known =
        OffsetRanges::of_topic(&at.broker, &topic, indexes.iter().copied(), RECORDS_TIMEOUT).await;
    let silent: Vec<String> =
        indexes.iter().filter(|one| !known.contains_key(one)).map(ToString::to_string).collect();
    let mut ranges = Vec::with_capacity(known.len());
    for part in Vec::from_iter(known).chunks(PARALLEL_LOOKUPS) {
        let lookups = part.iter().copied().map(|known| query.range(&at, &name, known));
        ranges.extend(try_join_all(lookups).await?);
    }
    let command = command(&at, &name, &query, &ranges)?;
    query.skip_previous_pages(&mut ranges)?;
    ranges.retain(|range| range.from < range.until);
    let filter = &query.filter;
    let began = Instant::now();
    let deadline = began + TIME_LIMIT;
    let is_newest = query.from == StartChoice::Newest;
    let mut found = SearchResult::default();
    let is_all = if is_newest {
        newest::search(&at, &name, &ranges, filter, (PAGE_SIZE, deadline), &mut found).await?
    } else {
        at.search(&name, &ranges, filter, (SearchGoal::First(PAGE_SIZE), deadline), &mut found)
            .await?;
        found.next.is_none()
    };
    // Without READ permission, all partitions fail for the same reason.
    if let Some((_, failure)) = found.failures.first()
        && failure.status() == StatusCode::FORBIDDEN
    {
        return Err(failure.clone().into());
    }
    let path = path_of("/console/topics", &name);
    let frame = PageFrame {
        section: "/console/topics",
        title: format!("Records of {name}"),
        command,
        is_live: false,
    };
    let next = found.next.filter(|_| !is_newest);
    let next = next.map(|(partition, offset)| format!("{partition}-{offset}"));
    Ok(frame.with(&html! {
        p { a href=(path) { "← " (name) } }
        (form(&query, topic.partitions.len()))
        @if !silent.is_empty() {
            p.problem role="alert" { "Not shown, because their leader does not answer: partition "
                (silent.join(", ")) }
        }
        @for (partition, failure) in found.failures.iter().take(FAILURES) {
            p.problem role="alert" { "Partition " (partition) ": "
                (failure.clone().into_body().message) }
        }
        p.quiet role="status" {
            (number(found.records.len())) " records of " (number(found.read))
            " that the broker read in " (began.elapsed().as_millis()) " ms."
            @if is_newest && !is_all && found.records.len() < PAGE_SIZE {
                " There was no time for older ones: "
                a href=(query.query(StartChoice::Oldest, "")) { "search from the oldest on" } "."
            }
        }
        @if found.records.iter().any(is_dead_letter) {
            p { a href={ (path) "/dead-letters" } {
                "These records were put aside by a program: send them back"
            } }
        }
        (table(&found.records))
        @if let Some(next) = next {
            p { a.button href=(query.query(query.from, &next)) { "Go on" } }
        }
        @if let [only] = indexes.as_slice() {
            (live(&at, &name, only.0, filter))
        } @else {
            p.quiet { "Choose a partition to watch its new records." }
        }
        (new_record(&name))
    }))
}

/// Returns the command that prints the same records. Only the broker can apply a filter, so a
/// search becomes an HTTP request that starts at the same offsets and continues with new records.
fn command(
    call: &HttpRequestContext,
    topic: &str,
    query: &BrowserQuery,
    ranges: &[SearchRange],
) -> Result<String, Failure> {
    if !query.filter.is_empty() {
        return Ok(search_command(call, topic, &query.filter, ranges));
    }
    let text = query.at.trim();
    let start = match query.from {
        StartChoice::Newest => format!("-{PAGE_SIZE}"),
        StartChoice::Oldest => String::new(),
        StartChoice::Offset => read_offset(text)?.to_string(),
        StartChoice::Time => format!("s@{}", read_time(text)?),
    };
    let options = [("--partition", query.partition.trim()), ("--offset", start.as_str())];
    Ok(command::line("milena topic consume --exit --decode", topic, &options))
}

fn search_command(
    call: &HttpRequestContext,
    topic: &str,
    filter: &RecordFilter,
    ranges: &[SearchRange],
) -> String {
    let address = |range: &SearchRange| {
        let path = stream_path(topic, range.partition, filter);
        quoted(&call.url(&format!("{path}&offset={}", range.from)))
    };
    // A command for more partitions would be too long to read.
    let addresses: Vec<String> = ranges.iter().take(COMMAND_PARTITIONS).map(address).collect();
    if addresses.is_empty() {
        return String::new();
    }
    format!("curl --no-buffer --parallel {}", addresses.join(" "))
}

fn form(query: &BrowserQuery, partitions: usize) -> Markup {
    let starts = [
        ("newest", "the newest"),
        ("oldest", "the oldest"),
        ("offset", "an offset"),
        ("time", "a time"),
    ];
    let highest = partitions.saturating_sub(1);
    let partition = html! {
        input type="number" name="partition" min="0" max=(highest) value=(query.partition)
            placeholder="all";
    };
    html! {
        form.bar method="get" role="search" {
            (field("Partition", &partition))
            (choice("From", "from", query.from.name(), &starts))
            (text_field("Offset or time", "at", &query.at, "2026-05-04T13:30"))
            (text_field("Key contains", "key", &query.filter.key, ""))
            (text_field("Value contains", "value", &query.filter.value, ""))
            (text_field("Header", "header", &query.filter.header, "name=value"))
            (text_field("JSON field", "json", &query.filter.json, "order.id=7"))
            button { "Show" }
        }
    }
}

fn table(records: &[ShownRecord]) -> Markup {
    html! {
        table.records {
            thead { tr {
                th.number { "Partition" } th.number { "Offset" } th { "Time" } th { "Key" }
                th { "Value" } th { "Headers" }
            } }
            tbody #records {
                @for record in records {
                    tr {
                        td.number { (record.partition_id) }
                        td.number { (number(record.offset)) }
                        td { (record.timestamp.as_deref().unwrap_or("–")) }
                        td { (data(record.key.as_ref())) }
                        td { (data(record.value.as_ref())) }
                        td { (cell(&headers(record))) }
                    }
                }
            }
        }
    }
}

/// Renders a key or a value, with its schema.
fn data(data: Option<&ShownData>) -> Markup {
    let Some(data) = data else { return html! { span.quiet { "none" } } };
    html! {
        (cell(&data.text()))
        @match &data.schema {
            Some(ShownSchema::Known { subject, version, kind }) => {
                small.schema { (subject) ", version " (version) ", " (kind) }
            }
            Some(ShownSchema::Problem { problem }) => small.schema.problem { (problem) },
            None => {}
        }
    }
}

fn is_dead_letter(record: &ShownRecord) -> bool {
    record.headers.iter().any(|header| Origin::has_header(&header.name))
}

fn headers(record: &ShownRecord) -> String {
    let shown = record.headers.iter().map(|one| format!("{}={}", one.name, one.text()));
    shown.collect::<Vec<_>>().join("\n")
}

/// Returns the path of a partition's record stream. More query parameters can be appended.
fn stream_path(topic: &str, index: i32, filter: &RecordFilter) -> String {
    let topic = encode_path_segment(topic);
    let mut path = format!("/topics/{topic}/partitions/{index}/records:stream?decode=true");
    for (name, text) in filter.fields().iter().filter(|(_, text)| !text.is_empty()) {
        path.push_str(&format!("&{name}={}", encode_path_segment(text)));
    }
    path
}

/// Renders a button that adds new records to the table as they are produced.
fn live(call: &HttpRequestContext, topic: &str, index: i32, filter: &RecordFilter) -> Markup {
    let path = stream_path(topic, index, filter);
    let path =
        format!("/v3/clusters/{}{path}&characters={LIVE_CHARACTERS}", call.broker.cluster_id);
    html! {
        p {
            button type="button" data-stream=(path) aria-pressed="false" { "Watch new records" }
        }
    }
}

fn new_record(topic: &str) -> Markup {
    let value = html! { textarea name="value" rows="4" spellcheck="false" {} };
    html! {
        details {
            summary { "New record" }
            form.bar method="post" {
                (text_field("Partition", "partition", "", "by key"))
                (text_field("Key", "key", "", "none"))
                (field("Value", &value))
                button { "Write" }
                (command::of_form(&["printf %s {value} | milena topic produce --delimiter='\\x00'",
                    "--partition={partition}", "--key={key}", &quoted(topic)]))
            }
        }
    }
}

/// The fields of the form that produces a record.
#[derive(Debug, Deserialize)]
pub struct NewRecordFields {
    partition: String,
    key: String,
    value: String,
}

/// Produces a record, then shows the newest records.
pub async fn produce(
    call: HttpRequestContext,
    NameInPath(topic): NameInPath,
    ConsoleForm(fields): ConsoleForm<NewRecordFields>,
) -> PageResult {
    let string = |text: &str| json!({"type": "STRING", "data": text});
    let mut record = json!({"value": string(&fields.value)});
    if !fields.key.is_empty() {
        record["key"] = string(&fields.key);
    }
    let partition = BrowserQuery { partition: fields.partition, ..BrowserQuery::default() };
    if let Some(partition) = partition.partition()? {
        record["partition_id"] = partition.into();
    }
    let record: NewRecord = body::parse(record.to_string().as_bytes())?;
    let mut producer = TopicProducer::new(&call, &topic).await?;
    producer.append(&record).await?.acknowledged().await?;
    Ok(Redirect::to(&format!("{}/records", path_of("/console/topics", &topic))).into_response())
}
