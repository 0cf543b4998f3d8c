//! `milena topic produce`.
//!
//! A rejected record does not stop the following ones: failures are printed and counted, and the
//! command fails at the end. If no broker can be reached, it stops reading. With
//! `--expect-offset`, the whole input is one batch instead.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::Arc;
use std::thread::JoinHandle;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use milena_admin::key_hash::KeyHash;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::Client;
use milena_client::producer::{Delivery, NewRecord, Producer, ProducerOptions};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::Compression;
use milena_runtime::system::clock::WallClock;
use serde_json::json;
use tokio::sync::mpsc;

use super::conditional::{self, target_partition};
use super::encoding::{Encoding, RecordEncoder};
use super::format::separator;
use super::json_record;
use super::lines::{self, InputLine, TextOptions};
use super::pretty_values;
use super::produce_notices::ProduceNotices;
use super::record_kinds::{AcceptedKinds, RecordKind};
use super::retention_check::RetentionCheck;
use super::schedule::Schedule;
use super::tombstones::{self, KeyIndex};
use crate::connect::{Connect, block_on};
use crate::denial;
use crate::output::{CliError, CliResult, counted, print_failure, print_stderr};
use crate::producer_options::{AcksArgument, codec};
use crate::setting::setting;
use crate::wait_notice::await_replicas;

/// The maximum number of unacknowledged records; enough to keep the producer busy.
const MAX_PENDING: usize = 10_000;
/// The maximum number of failures printed; further ones are only counted.
const MAX_REPORTED_FAILURES: usize = 10;
/// The largest record that is sent, in bytes. Whether it fits is for the topic to decide.
const MAX_RECORD_BYTES: usize = 64 << 20;

/// The arguments of `milena topic produce`.
#[derive(Args, Clone, Debug)]
pub struct Produce {
    /// The topic to produce to.
    name: String,
    /// The partition to produce to. By default it is chosen by the hash of the key. In a
    /// compacted topic, a tombstone goes to each partition that holds its key.
    #[arg(short, long)]
    partition: Option<i32>,
    /// The hash that chooses the partition of a key. Use that of the topic's other producers.
    #[arg(long, value_name = "HASH", value_enum,
        conflicts_with_all = ["partition", "expect_offset"])]
    partitioner: Option<PartitionerArgument>,
    /// The key of every record.
    #[arg(short, long, conflicts_with = "key_delimiter")]
    key: Option<String>,
    /// The separator between key and value in a line.
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = one_separator)]
    key_delimiter: Option<RecordSeparator>,
    /// The separator between records; a line break by default.
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = one_separator)]
    delimiter: Option<RecordSeparator>,
    /// How to read the input. The default is text, or raw with --delimiter.
    #[arg(long, value_name = "FORMAT", value_enum)]
    input: Option<InputFormat>,
    /// With --input json, ignores the partitions in the input and chooses them by key.
    #[arg(long, requires = "input", conflicts_with = "partition")]
    repartition: bool,
    /// A header to add to every record.
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = setting)]
    headers: Vec<(String, String)>,
    /// The compression codec: none, gzip, snappy, lz4 or zstd.
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none", value_parser = codec)]
    compression: Compression,
    /// Which replicas must have a record before it counts as written.
    #[arg(long, value_enum, default_value_t = AcksArgument::All, allow_negative_numbers = true)]
    acks: AcksArgument,
    /// Writes the whole input as one atomic batch, only if its first record gets this offset.
    /// Otherwise writes nothing and exits with 3.
    #[arg(long, value_name = "OFFSET", conflicts_with_all = ["acks", "repartition"],
        value_parser = clap::value_parser!(i64).range(0..))]
    expect_offset: Option<i64>,
    #[command(flatten)]
    schedule: Schedule,
    /// Turns empty keys and values into null.
    #[arg(short = 'Z', long)]
    null: bool,
    /// Prints the partition and offset of every record.
    #[arg(short, long)]
    verbose: bool,
    /// Prints one line of JSON for each record.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    encoding: Encoding,
    #[command(flatten)]
    connect: Connect,
}

/// The format of standard input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum InputFormat {
    /// Text, also from Windows: converts UTF-16, removes a byte-order mark, accepts CRLF and CR.
    Text,
    /// Bytes, which are stored unchanged.
    Raw,
    /// The output of `topic consume --json` or the console's JSON Lines export, with keys,
    /// headers, timestamps and partitions.
    Json,
}

/// The hash of keys.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum PartitionerArgument {
    /// As the Java client does. This is the default.
    Murmur2,
    /// As librdkafka, confluent-kafka and kcat do.
    Crc32,
    /// As Sarama does.
    Fnv1a,
}

impl From<PartitionerArgument> for KeyHash {
    fn from(argument: PartitionerArgument) -> Self {
        match argument {
            PartitionerArgument::Murmur2 => Self::Murmur2,
            PartitionerArgument::Crc32 => Self::Crc32,
            PartitionerArgument::Fnv1a => Self::Fnv1a,
        }
    }
}

impl Produce {
    fn text_options(&self) -> Option<TextOptions> {
        let mut delimiters = self.key_delimiter.iter().chain(&self.delimiter);
        let expects_zero_bytes = delimiters.any(|delimiter| delimiter.0.contains(&0));
        (self.input_format() != InputFormat::Raw).then_some(TextOptions { expects_zero_bytes })
    }

    /// Returns the word that precedes a number in an error. A blank line is no encoded record.
    fn unit(&self, encoder: &RecordEncoder) -> &'static str {
        if encoder.is_active() && self.delimiter.is_none() { "line" } else { "record" }
    }

    fn input_format(&self) -> InputFormat {
        let default = if self.delimiter.is_some() { InputFormat::Raw } else { InputFormat::Text };
        self.input.unwrap_or(default)
    }
}

/// A separator between records, or between key and value.
#[derive(Clone, Debug)]
pub struct RecordSeparator(Vec<u8>);

fn one_separator(text: &str) -> Result<RecordSeparator, String> {
    separator(text).map(RecordSeparator)
}

pub fn run(arguments: &Produce, out: &mut impl Write) -> CliResult {
    if arguments.input_format() == InputFormat::Json
        && (arguments.key_delimiter.is_some() || arguments.null)
    {
        let message = "JSON input has its own keys and nulls, so omit --key-delimiter and --null";
        return Err(CliError::Usage(message.to_owned()));
    }
    let has_keys = arguments.key.is_some()
        || arguments.key_delimiter.is_some()
        || arguments.input_format() == InputFormat::Json;
    if arguments.encoding.has_keys() && !has_keys {
        let message = "there are no keys to encode; add --key, --key-delimiter or --input json";
        return Err(CliError::Usage(message.to_owned()));
    }
    let counts = block_on(produce(arguments, out))?;
    let ProduceCounts { written, refused, aborted, .. } = counts;
    if aborted > 0 {
        print_stderr(format_args!(
            "{} of aborted transactions skipped",
            counted(aborted, "record")
        ));
    }
    if refused > 0 {
        print_stderr(format_args!("{written} written, {refused} rejected"));
        return Err(CliError::PartialFailure);
    }
    if !arguments.json {
        print_stderr(format_args!("{} written to {}", counted(written, "record"), arguments.name));
    }
    Ok(())
}

/// The numbers of written and rejected records.
#[derive(Clone, Copy, Debug, Default)]
struct ProduceCounts {
    written: usize,
    refused: usize,
    /// Sent, but not acknowledged when the command gave up: they may have been written.
    unknown: usize,
    /// Skipped, because the input marks them as aborted.
    aborted: usize,
}

impl ProduceCounts {
    /// Reports the results so far when the command gives up.
    fn print_unfinished(&self) {
        let Self { written, refused, unknown, .. } = self;
        if written + refused + unknown == 0 {
            return;
        }
        let unknown = match unknown {
            0 => String::new(),
            _ => format!(", {unknown} not acknowledged (they may have been written)"),
        };
        print_stderr(format_args!(
            "{written} written, {refused} rejected{unknown}, and the rest was not sent"
        ));
    }
}

async fn produce(arguments: &Produce, out: &mut impl Write) -> CliResult<ProduceCounts> {
    let client = arguments.connect.client().await?;
    arguments.schedule.check_topic(&client, &arguments.name).await?;
    let encoder = &arguments.encoding.encoder(&arguments.name, &arguments.connect, &client).await?;
    let Produce { name, encoding, connect, .. } = arguments;
    let notices = ProduceNotices::prepare(&client, name, &encoding.registry, connect).await;
    let options = ProducerOptions {
        acks: arguments.acks.into(),
        compression: arguments.compression,
        delivery_timeout: arguments.connect.response_timeout(),
        ..Default::default()
    };
    let target = match arguments.expect_offset {
        Some(offset) => {
            let partition = target_partition(&client, &arguments.name, arguments.partition).await?;
            Some((partition, Offset(offset)))
        }
        None => None,
    };
    let format = arguments.input_format();
    let expansion = if format == InputFormat::Json { json_record::MAX_EXPANSION } else { 1 };
    let delimiter = arguments.delimiter.as_ref().map_or(b"\n".as_slice(), |it| it.0.as_slice());
    // Read input on a separate thread, so that sending continues while the user types.
    let (mut queue, reader) =
        lines::read(delimiter, MAX_RECORD_BYTES * expansion, arguments.text_options());
    if arguments.encoding.has_values() && arguments.delimiter.is_none() {
        let key_delimiter = arguments.key_delimiter.clone().map(|it| it.0);
        queue = pretty_values::join(queue, key_delimiter, MAX_RECORD_BYTES * expansion);
    }
    let mut writer = RecordWriter {
        arguments,
        encoder,
        out,
        admin: Admin::new(client.clone()),
        producer: Producer::new(client.clone(), options.clone()),
        client,
        options,
        notices,
        kinds: AcceptedKinds::default(),
        retention: RetentionCheck::default(),
        keys: None,
        has_seen_tombstone: false,
        deliveries: Vec::new(),
        number: 0,
        counts: ProduceCounts::default(),
    };
    let template = template(arguments);
    if let Some((partition, expected)) = target {
        let records =
            read_batch(arguments, encoder, &template, &mut queue, &mut writer.counts).await?;
        join_reader(reader)?;
        writer.allow_large_records().await?;
        return writer.append_at(partition, expected, records).await;
    }
    let mut sent = Ok(());
    while let Some(lines) = queue.recv().await {
        sent = writer.send(&template, lines).await;
        if sent.is_ok() && queue.is_empty() {
            sent = writer.settle().await;
        }
        if sent.is_err() {
            break;
        }
    }
    let settled = writer.settle().await;
    let RecordWriter { producer, counts, .. } = writer;
    if let Err(error) = sent.and(settled) {
        // Do not join the reader thread: it may wait forever for terminal input.
        if !error.is_closed_pipe() {
            counts.print_unfinished();
        }
        return Err(error);
    }
    // Every delivery has been awaited.
    drop(producer);
    join_reader(reader).inspect_err(|_| counts.print_unfinished())?;
    Ok(counts)
}

fn join_reader(reader: JoinHandle<io::Result<()>>) -> io::Result<()> {
    reader.join().map_err(|_| io::Error::other("reading standard input failed"))?
}

/// Reads the whole input, which must be valid and fit into a request.
async fn read_batch(
    arguments: &Produce,
    encoder: &RecordEncoder,
    template: &NewRecord,
    queue: &mut mpsc::Receiver<Vec<InputLine>>,
    counts: &mut ProduceCounts,
) -> CliResult<Vec<NewRecord>> {
    let (mut records, mut number, mut total_bytes) = (Vec::new(), 0_u64, 0);
    while let Some(lines) = queue.recv().await {
        for line in lines {
            number += 1;
            let line = match line {
                InputLine::Whole(line) if total_bytes + line.len() < MAX_RECORD_BYTES => line,
                InputLine::Continued { lines } => {
                    number = number - 1 + lines;
                    continue;
                }
                _ => {
                    return Err(CliError::Cannot(format!(
                        "with --expect-offset, the input must fit into one batch of \
                         {MAX_RECORD_BYTES} bytes; nothing was written"
                    )));
                }
            };
            total_bytes += line.len() + 1;
            let record = parse_line(arguments, encoder, template, line, counts).map_err(|why| {
                CliError::Cannot(format!(
                    "{} {number}: {why}; nothing was written",
                    arguments.unit(encoder)
                ))
            })?;
            records.extend(record.map(|mut record| {
                record.partition = None;
                record
            }));
        }
    }
    Ok(records)
}

/// Converts a line of the input. Returns `None` for a blank line between JSON records, and for an
/// aborted record, which it counts.
fn parse_line(
    arguments: &Produce,
    encoder: &RecordEncoder,
    template: &NewRecord,
    line: Bytes,
    counts: &mut ProduceCounts,
) -> Result<Option<NewRecord>, String> {
    let is_json = arguments.input_format() == InputFormat::Json;
    if (is_json || encoder.is_active() && !arguments.null) && line.trim_ascii().is_empty() {
        return Ok(None);
    }
    let parsed = match is_json {
        true => json_record::parse(&encoder.quote_documents(line), template)?,
        false => Some(record(arguments, template, line)),
    };
    counts.aborted += usize::from(parsed.is_none());
    parsed.map(|record| encoder.encode(arguments.schedule.apply(record))).transpose()
}

/// Sends records and reports their results.
struct RecordWriter<'a, W> {
    arguments: &'a Produce,
    encoder: &'a RecordEncoder,
    out: &'a mut W,
    admin: Admin,
    client: Client,
    producer: Producer,
    options: ProducerOptions,
    notices: ProduceNotices,
    kinds: AcceptedKinds,
    retention: RetentionCheck,
    /// Where the topic's keys are, from the first tombstone on that needs to know.
    keys: Option<KeyIndex>,
    has_seen_tombstone: bool,
    /// Records in flight, each with its line number.
    deliveries: Vec<(u64, Delivery)>,
    number: u64,
    counts: ProduceCounts,
}

impl<W: Write> RecordWriter<'_, W> {
    /// Sends records.
    ///
    /// # Errors
    /// When the following records would fail too.
    async fn send(&mut self, template: &NewRecord, lines: Vec<InputLine>) -> CliResult {
        for line in lines {
            self.number += 1;
            let line = match line {
                InputLine::Whole(line) => line,
                InputLine::Continued { lines } => {
                    self.number = self.number - 1 + lines;
                    continue;
                }
                InputLine::TooLong { bytes } => {
                    self.rejected(
                        self.number,
                        format!("it has {bytes} bytes, which exceeds the maximum request size"),
                    );
                    continue;
                }
            };
            if self.number == 1 && self.arguments.input.is_none() && json_record::is_printed(&line)
            {
                print_stderr(
                    "warning: each line is stored as a value; to copy the records of an export \
                     or of `topic consume --json`, use --input json",
                );
            }
            let parsed = parse_line(self.arguments, self.encoder, template, line, &mut self.counts);
            let mut record = match parsed {
                Ok(Some(record)) => record,
                Ok(None) => continue,
                Err(why) => {
                    self.rejected(self.number, why);
                    continue;
                }
            };
            if let Err(why) = self.retention.check(&self.admin, &record).await {
                self.rejected(self.number, why);
                continue;
            }
            if self.arguments.repartition {
                record.partition = None;
            }
            let mut partitions = self.tombstone_partitions(&record).await?;
            record.partition = partitions.pop_last().or(record.partition);
            for partition in partitions {
                self.submit(record.clone().partition(partition)).await?;
            }
            self.submit(record).await?;
            if self.deliveries.len() >= MAX_PENDING {
                self.settle().await?;
            }
        }
        Ok(())
    }

    /// Returns the partitions that hold the key, if the record is a tombstone whose partition the
    /// user has not chosen.
    async fn tombstone_partitions(
        &mut self,
        record: &NewRecord,
    ) -> CliResult<BTreeSet<PartitionIndex>> {
        let Produce { partitioner, repartition, connect, .. } = self.arguments;
        let is_placed = record.partition.is_some() || partitioner.is_some() || *repartition;
        let Some(key) = record.key.as_ref().filter(|_| record.value.is_none() && !is_placed) else {
            return Ok(BTreeSet::new());
        };
        if !std::mem::replace(&mut self.has_seen_tombstone, true) {
            // The search must find the records before this one.
            self.settle().await?;
            self.keys = KeyIndex::new(&self.client, &record.topic).await;
        }
        let Some(keys) = &mut self.keys else { return Ok(BTreeSet::new()) };
        keys.partitions(key, connect.limit().unwrap_or(tombstones::TIME_LIMIT)).await
    }

    /// Sends a record of the current line, and adds it to those in flight.
    async fn submit(&mut self, record: NewRecord) -> CliResult {
        if let (Some(keys), Some(key)) = (&mut self.keys, &record.key) {
            keys.note(key, record.partition);
        }
        let is_json = self.arguments.input_format() == InputFormat::Json;
        self.notices.check_record(&record);
        let sent = self.send_record(record).await?;
        if matches!(sent, Ok(_) | Err(ClientError::NoSuchPartition { .. })) {
            self.notices.report_creation();
        }
        match sent {
            Ok(delivery) => self.deliveries.push((self.number, delivery)),
            Err(error @ ClientError::Unwritable { .. }) => self.rejected(self.number, error),
            Err(error @ ClientError::NoSuchPartition { .. }) if is_json => {
                let step = "add partitions, or choose them by key with --repartition";
                return Err(CliError::Cannot(format!("{error}; {step}")));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    async fn send_record(
        &mut self,
        mut record: NewRecord,
    ) -> CliResult<Result<Delivery, ClientError>> {
        let kind = RecordKind::of(&record, WallClock.now());
        if self.kinds.needs_new_batch(kind) {
            self.settle().await?;
        }
        if size_bound(&record) > self.options.max_request_bytes {
            self.allow_large_records().await?;
        }
        self.kinds.note_sent(kind);
        let sending = async {
            if let (Some(hash), Some(key), None) =
                (self.arguments.partitioner, &record.key, record.partition)
            {
                let topic = self.client.topic(&record.topic, self.options.create_topics).await?;
                record.partition = Some(KeyHash::from(hash).partition(key, topic.partitions.len()));
            }
            self.producer.send(record).await
        };
        await_replicas(&self.admin, "leaders of the topic", sending).await
    }

    /// Replaces the producer with one that sends large requests. Until a record needs that,
    /// requests keep the size that every broker accepts.
    async fn allow_large_records(&mut self) -> CliResult {
        if self.options.max_request_bytes < MAX_RECORD_BYTES {
            self.settle().await?;
            self.options.max_request_bytes = MAX_RECORD_BYTES;
            self.options.buffer_bytes = MAX_RECORD_BYTES;
            self.producer = Producer::new(self.client.clone(), self.options.clone());
        }
        Ok(())
    }

    async fn append_at(
        mut self,
        partition: PartitionIndex,
        expected: Offset,
        records: Vec<NewRecord>,
    ) -> CliResult<ProduceCounts> {
        for record in &records {
            self.retention.check(&self.admin, record).await.map_err(|why| {
                CliError::Cannot(format!("a record is rejected: {why}; nothing was written"))
            })?;
            self.notices.check_record(record);
        }
        let count = records.len() as i64;
        let appending = conditional::append(&self.producer, partition, expected, records);
        await_replicas(&self.admin, "acknowledgements", appending).await??;
        for index in 0..count {
            self.written(partition, expected.plus(index))?;
        }
        self.out.flush()?;
        Ok(self.counts)
    }

    /// Waits for records in flight and reports their results.
    ///
    /// # Errors
    /// The first error that would also affect the following records.
    async fn settle(&mut self) -> CliResult {
        let mut ended = Ok(());
        let mut deliveries = std::mem::take(&mut self.deliveries).into_iter();
        while let Some((number, delivery)) = deliveries.next() {
            let delivered = await_replicas(&self.admin, "acknowledgements", delivery.wait()).await;
            let delivered = delivered.inspect_err(|_| self.counts.unknown = 1 + deliveries.len());
            match delivered? {
                Ok(delivered) => self.written(delivered.partition, delivered.offset)?,
                // Returned once, because the following records would fail with it too.
                Err(error) if error.code().is_none() => {
                    self.counts.refused += 1;
                    ended = ended.and(Err(CliError::Client(error)));
                }
                Err(error) => {
                    self.rejected(number, &error);
                    if self.counts.refused == 1
                        && let Some(step) = denial::next_step_after(&error)
                    {
                        print_stderr(format_args!("        {step}"));
                    }
                    // An endless input would be discarded without a further message.
                    if self.counts.refused > MAX_REPORTED_FAILURES && is_access_denied(&error) {
                        ended = ended.and(Err(CliError::Client(error)));
                    }
                }
            }
        }
        self.out.flush()?;
        ended
    }

    fn written(&mut self, partition: PartitionIndex, offset: Offset) -> io::Result<()> {
        self.counts.written += 1;
        self.kinds.note_written();
        if self.arguments.json {
            let told = json!({ "topic": self.arguments.name, "partition": partition.0,
                "offset": offset.0 });
            writeln!(self.out, "{told}")?;
        } else if self.arguments.verbose {
            writeln!(self.out, "partition {partition} offset {offset}")?;
        }
        Ok(())
    }

    fn rejected(&mut self, number: u64, why: impl std::fmt::Display) {
        self.counts.refused += 1;
        let unit = self.arguments.unit(self.encoder);
        match self.counts.refused {
            ..=MAX_REPORTED_FAILURES => print_failure(format_args!("{unit} {number}: {why}")),
            count if count == MAX_REPORTED_FAILURES + 1 => {
                print_failure("further failures are only counted")
            }
            _ => {}
        }
    }
}

fn is_access_denied(error: &ClientError) -> bool {
    let code = error.code().unwrap_or(ErrorCode::NONE);
    denial::is_denial(code) || code == ErrorCode::SASL_AUTHENTICATION_FAILED
}

/// Returns an upper bound on the size of a record in a batch, in bytes.
fn size_bound(record: &NewRecord) -> usize {
    const OVERHEAD_BYTES: usize = 64;
    let size = |bytes: &Option<Bytes>| OVERHEAD_BYTES + bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + size(value));
    size(&record.key) + size(&record.value) + headers.sum::<usize>()
}

fn template(arguments: &Produce) -> NewRecord {
    let mut record = NewRecord::new(Arc::from(arguments.name.as_str()));
    record.partition = arguments.partition.map(PartitionIndex);
    record.key = arguments.key.clone().map(Bytes::from);
    for (name, value) in &arguments.headers {
        record.headers.push((name.clone(), Some(Bytes::from(value.clone()))));
    }
    record
}

fn record(arguments: &Produce, template: &NewRecord, line: Bytes) -> NewRecord {
    let mut record = template.clone();
    let at = arguments.key_delimiter.as_ref().and_then(|RecordSeparator(delimiter)| {
        let at = line.windows(delimiter.len()).position(|window| window == delimiter)?;
        Some((at, at + delimiter.len()))
    });
    let (key, value) = match at {
        Some((end, begin)) => (Some(line.slice(..end)), line.slice(begin..)),
        None => (record.key.take(), line),
    };
    let kept = |bytes: &Bytes| !(arguments.null && bytes.is_empty());
    record.key = key.filter(kept);
    record.value = Some(value).filter(kept);
    record
}
