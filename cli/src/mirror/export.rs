//! `milena mirror export`: the records of quarantined files, as `topic consume --json` prints them.
//!
//! The files of one truncation are read twice: first for how their transactions end.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use clap::Args;
use milena_admin::mirror::batches::marker_type;
use milena_client::consumer::{ConsumedRecord, TimestampKind};
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp};
use milena_protocol::record::Batch;
use milena_protocol::record::batch::TimestampType;
use milena_protocol::record::compression::decompress;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;

use crate::log_dump::batches::{BatchEnd, BatchFile};
use crate::output::{CliError, CliResult, counted, print_failure, print_stderr};
use crate::topic::record_style::write_undecoded_json;
use crate::topic::transaction_marks::Uncommitted;

/// The arguments of `milena mirror export`.
#[derive(Args, Clone, Debug)]
pub struct Export {
    /// Quarantined files, directories of partitions, or log directories. Give those of only one
    /// replica of each partition.
    #[arg(required = true, value_name = "FILE|DIRECTORY")]
    paths: Vec<PathBuf>,
    /// Leaves out earlier records, which the other cluster has, unless their transaction was still
    /// open at this offset.
    #[arg(long, value_name = "OFFSET")]
    from_offset: Option<i64>,
    /// Also prints the records of aborted transactions, with a mark.
    #[arg(long)]
    aborted: bool,
    /// Accepted like on the other commands. The output is always JSON.
    #[arg(long, hide = true)]
    json: bool,
}

/// One truncation of one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Truncation {
    topic: Arc<str>,
    partition: PartitionIndex,
    /// The time in the names of its files.
    at: u64,
    directory: PathBuf,
}

/// The files of each truncation, whose names sort by offset.
type QuarantinedFiles = BTreeMap<Truncation, BTreeSet<PathBuf>>;

/// Whether a transaction is committed, by producer and the leader epoch and offset of its marker.
type Outcomes = BTreeMap<(ProducerId, LeaderEpoch, Offset), bool>;

/// The offsets of a partition that have been read. Files can overlap, and a leader epoch with an
/// offset names one record. Maps an epoch and the start of a range to its end.
#[derive(Debug, Default)]
struct ReadOffsets(BTreeMap<(LeaderEpoch, Offset), Offset>);

impl ReadOffsets {
    /// Adds the offsets of a batch. Returns whether they are new.
    fn insert(&mut self, epoch: LeaderEpoch, offsets: Range<Offset>) -> bool {
        let earlier = self.0.range_mut((epoch, Offset(i64::MIN))..=(epoch, offsets.start));
        match earlier.map(|(_, end)| end).next_back() {
            Some(end) if *end > offsets.start => return false,
            Some(end) if *end == offsets.start => *end = offsets.end,
            _ => self.0.extend([((epoch, offsets.start), offsets.end)]),
        }
        true
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct RecordCounts {
    printed: usize,
    aborted: usize,
    pending: usize,
}

pub fn run(arguments: &Export, out: &mut impl Write) -> CliResult {
    let mut files = QuarantinedFiles::new();
    for path in &arguments.paths {
        let path = path.canonicalize().map_err(|error| named(path, &error))?;
        if find_files(&path, 2, &mut files)? == 0 {
            let problem = "found no files named like OFFSET.log.TIME.quarantined; `milena mirror \
                           status` shows where they are";
            return Err(named(&path, &problem));
        }
    }
    require_one_replica(&files, arguments.from_offset.is_some())?;
    let (mut out, mut counts) = (BufWriter::new(out), RecordCounts::default());
    let mut read: BTreeMap<(&str, PartitionIndex), (ReadOffsets, Outcomes)> = BTreeMap::new();
    let mut damage = Vec::new();
    for (truncation, paths) in &files {
        // A tiered log keeps its local records, with their markers, before the uploaded ones.
        let (read, outcomes) = read.entry((&truncation.topic, truncation.partition)).or_default();
        // The second pass reports damage.
        let _ = for_each_batch(paths, &mut |batch| {
            let key = (batch.producer_id(), batch.leader_epoch(), batch.base_offset());
            outcomes.extend(marker_type(batch).map(|kind| (key, kind == ControlType::Commit)));
            Ok(())
        });
        let found = for_each_batch(paths, &mut |batch| {
            if !read.insert(batch.leader_epoch(), batch.base_offset()..batch.next_offset()) {
                return Ok(());
            }
            print_batch(arguments, truncation, batch, outcomes, &mut counts, &mut out)
        })?;
        damage.extend(found);
    }
    out.flush()?;
    let RecordCounts { printed, aborted, pending } = counts;
    print_stderr(format_args!("exported {}", counted(printed, "record")));
    if aborted > 0 && !arguments.aborted {
        let aborted = counted(aborted, "record");
        print_stderr(format_args!("left out {aborted} of aborted transactions"));
    }
    if pending > 0 {
        print_stderr(format_args!(
            "warning: {} marked \"pending\", because the transaction has not ended in these files; \
             `milena topic produce` rejects those unless you remove the mark",
            counted(pending, "record")
        ));
    }
    if damage.is_empty() {
        return Ok(());
    }
    for problem in &damage {
        print_failure(problem);
    }
    let problem = "the files are damaged; keep them, and export those of another replica";
    Err(CliError::Cannot(problem.to_owned()))
}

/// Adds the quarantined files at or below a path. Returns how many it has found.
fn find_files(path: &Path, depth: usize, files: &mut QuarantinedFiles) -> CliResult<usize> {
    if path.is_dir() {
        let mut count = 0;
        for entry in std::fs::read_dir(path).map_err(|error| named(path, &error))? {
            let entry = entry.map_err(|error| named(path, &error))?.path();
            if depth > 1 || !entry.is_dir() {
                count += find_files(&entry, depth - 1, files)?;
            }
        }
        return Ok(count);
    }
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let Some(at) = quarantine_time(&name(path)) else { return Ok(0) };
    let directory = path.parent().unwrap_or(path).to_owned();
    let directory_name = name(&directory);
    let parts = directory_name.rsplit_once('-');
    let parts = parts.and_then(|(topic, index)| Some((topic, index.parse().ok()?)));
    let problem = "its directory must be named TOPIC-PARTITION, as on the broker";
    let (topic, index) = parts.ok_or_else(|| named(path, &problem))?;
    let truncation =
        Truncation { topic: topic.into(), partition: PartitionIndex(index), at, directory };
    files.entry(truncation).or_default().insert(path.to_owned());
    Ok(1)
}

/// Parses `OFFSET.log.TIME.quarantined`. Unconfirmed records, which have another name, were never
/// acknowledged.
fn quarantine_time(name: &str) -> Option<u64> {
    name.strip_suffix(".quarantined")?.split_once(".log.")?.1.parse().ok()
}

fn require_one_replica(files: &QuarantinedFiles, has_offset: bool) -> CliResult {
    for (one, next) in files.keys().zip(files.keys().skip(1)) {
        let is_same_partition = (&one.topic, one.partition) == (&next.topic, next.partition);
        if is_same_partition && one.directory != next.directory {
            let (one, next) = (one.directory.display(), next.directory.display());
            return Err(CliError::Usage(format!(
                "{one} and {next} are replicas of one partition; give only one of them"
            )));
        }
        if has_offset && !is_same_partition {
            let problem = "--from-offset applies to one partition; export each by itself";
            return Err(CliError::Usage(problem.to_owned()));
        }
    }
    Ok(())
}

/// Visits the intact batches of the files. Returns the damage that it has passed.
fn for_each_batch(
    paths: &BTreeSet<PathBuf>,
    visit: &mut dyn FnMut(&Batch<'_>) -> CliResult,
) -> CliResult<Vec<String>> {
    let mut damage = Vec::new();
    for path in paths {
        let found = read_file(path, visit)?;
        damage.extend(found.iter().map(|problem| format!("{}: {problem}", path.display())));
    }
    Ok(damage)
}

fn read_file(
    path: &Path,
    visit: &mut dyn FnMut(&Batch<'_>) -> CliResult,
) -> CliResult<Vec<String>> {
    let mut file = BatchFile::open(path).map_err(|error| named(path, &error))?;
    let (mut damage, mut last_read) = (Vec::new(), None::<Offset>);
    let place = |last_read: Option<Offset>| match last_read {
        Some(offset) => format!("after offset {offset}"),
        None => "at its start".to_owned(),
    };
    let end = loop {
        let bytes = match file.next() {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(end)) => break end,
            Err(error) => break BatchEnd::Damaged(error.to_string()),
        };
        let batch = match Batch::parse(&bytes) {
            Ok((batch, _)) => batch,
            Err(error) => {
                damage.push(format!("skipped a batch {}: {error}", place(last_read)));
                continue;
            }
        };
        let (first, last) = (batch.base_offset(), batch.last_offset());
        if let Err(error) = batch.verify_crc() {
            damage.push(format!("skipped offsets {first} to {last}: {error}"));
            continue;
        }
        // No checksum covers the first offset of a batch.
        if first <= last_read.unwrap_or(Offset(-1)) {
            damage.push(format!(
                "offsets do not ascend: {first} is {}, so records there may be misnumbered or left \
                 out",
                place(last_read)
            ));
        }
        last_read = Some(last);
        visit(&batch)?;
    };
    let why = match end {
        BatchEnd::Damaged(why) => why,
        BatchEnd::Zeros if !file.has_only_zeros_left().unwrap_or(false) => {
            "zeros are followed by other bytes".to_owned()
        }
        _ if last_read.is_none() && damage.is_empty() => "it has no batch".to_owned(),
        BatchEnd::Clean | BatchEnd::Zeros => return Ok(damage),
    };
    damage.push(format!("cannot be read {}: {why}", place(last_read)));
    Ok(damage)
}

fn print_batch(
    arguments: &Export,
    truncation: &Truncation,
    batch: &Batch<'_>,
    outcomes: &Outcomes,
    counts: &mut RecordCounts,
    out: &mut impl Write,
) -> CliResult {
    let producer = batch.producer_id();
    let marker = outcomes.range((producer, batch.leader_epoch(), batch.base_offset())..).next();
    let marker = marker.filter(|(key, _)| key.0 == producer);
    let mut from = Offset(arguments.from_offset.unwrap_or(0));
    // The other cluster has these records without their marker, so a failover has aborted them.
    if batch.attributes().is_transactional() && marker.is_none_or(|(key, _)| key.2 >= from) {
        from = Offset::ZERO;
    }
    if batch.attributes().is_control() || batch.last_offset() < from {
        return Ok(());
    }
    let mark = match marker {
        _ if !batch.attributes().is_transactional() => None,
        Some((_, true)) => None,
        Some((_, false)) => Some(Uncommitted::Aborted),
        None => Some(Uncommitted::Pending),
    };
    let records = decode(truncation, batch).map_err(|error| {
        named(&truncation.directory, &format!("at offset {}: {error}", batch.base_offset()))
    })?;
    for record in records.iter().filter(|record| record.offset >= from) {
        counts.aborted += usize::from(mark == Some(Uncommitted::Aborted));
        counts.pending += usize::from(mark == Some(Uncommitted::Pending));
        if arguments.aborted || mark != Some(Uncommitted::Aborted) {
            counts.printed += 1;
            write_undecoded_json(record, mark, out)?;
        }
    }
    Ok(())
}

fn decode(truncation: &Truncation, batch: &Batch<'_>) -> io::Result<Vec<ConsumedRecord>> {
    /// The maximum decompressed size of a batch. An export must not omit a record.
    const BATCH_BYTES: usize = 1 << 30;
    let codec = batch.attributes().codec().ok_or_else(|| io::Error::other("unknown codec"))?;
    let mut plain = Vec::new();
    decompress(codec, batch.records_bytes(), BATCH_BYTES, &mut plain).map_err(io::Error::other)?;
    let plain = Bytes::from(plain);
    let share = |bytes: Option<&[u8]>| bytes.map(|bytes| plain.slice_ref(bytes));
    let mut records = Vec::new();
    for record in Records::new(&plain, batch.record_count()) {
        let record = record.map_err(io::Error::other)?;
        let headers =
            record.headers().map(|it| it.map(|(name, value)| (name.into(), share(value))));
        let created = Timestamp(batch.base_timestamp().0.saturating_add(record.timestamp_delta));
        let (timestamp, timestamp_kind) = match batch.attributes().timestamp_type() {
            TimestampType::CreateTime => (created, TimestampKind::Created),
            TimestampType::LogAppendTime => (batch.max_timestamp(), TimestampKind::Appended),
        };
        let offset = batch.base_offset().plus(i64::from(record.offset_delta));
        let mut read =
            ConsumedRecord::new(Arc::clone(&truncation.topic), truncation.partition, offset);
        read.leader_epoch = batch.leader_epoch();
        (read.timestamp, read.timestamp_kind) = (timestamp, timestamp_kind);
        (read.key, read.value) = (share(record.key), share(record.value));
        read.headers = headers.collect::<Result<_, _>>().map_err(io::Error::other)?;
        records.push(read);
    }
    Ok(records)
}

fn named(path: &Path, problem: &dyn std::fmt::Display) -> CliError {
    CliError::Cannot(format!("{}: {problem}", path.display()))
}

#[cfg(test)]
mod tests {
    use milena_protocol::record::batch::CRC_POSITION;
    use milena_protocol::record::builder::{BatchBuilder, BatchOptions};

    use super::*;

    fn batch(offset: i64) -> Vec<u8> {
        let options = BatchOptions { base_offset: Offset(offset), ..BatchOptions::default() };
        BatchBuilder::new(options).build().unwrap().to_vec()
    }

    #[test]
    fn damage_is_reported_and_intact_batches_are_read() {
        let mut flipped = batch(20);
        flipped[CRC_POSITION] ^= 1;
        let cases = [
            (vec![batch(10), vec![0; 99]], vec![10], None),
            (vec![batch(10), vec![0; 99], batch(30)], vec![10], Some("zeros are followed")),
            (vec![], vec![], Some("no batch")),
            (vec![batch(10), flipped, batch(30)], vec![10, 30], Some("skipped offsets 20 to")),
            (vec![batch(90), batch(30)], vec![90, 30], Some("do not ascend")),
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        for (parts, intact, problem) in cases {
            std::fs::write(file.path(), parts.concat()).unwrap();
            let mut offsets = Vec::new();
            let found = read_file(file.path(), &mut |batch| {
                offsets.push(batch.base_offset().0);
                Ok(())
            });
            let damage = found.unwrap().concat();
            assert_eq!(offsets, intact, "{damage}");
            let is_reported = problem.map_or(damage.is_empty(), |it| damage.contains(it));
            assert!(is_reported, "expected {problem:?}, found {damage:?}");
        }
    }

    #[test]
    fn a_batch_in_overlapping_files_is_read_once() {
        let mut read = ReadOffsets::default();
        let batches =
            [(0, 4, 6), (0, 6, 9), (0, 2, 4), (0, 4, 6), (0, 6, 9), (0, 9, 10), (7, 4, 6)];
        let is_new = batches
            .map(|(epoch, start, end)| read.insert(LeaderEpoch(epoch), Offset(start)..Offset(end)));
        assert_eq!(is_new, [true, true, true, false, false, true, true]);
    }
}
