//! Segments and metadata snapshots, read one record batch at a time.

use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::Path;

use bytes::Bytes;
use milena_cluster::configs::{self, ConfigDeclaration, HIDDEN};
use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::control_record::{
    KRaftVersionRecord, LeaderChangeMessage, SnapshotFooterRecord, SnapshotHeaderRecord,
    VotersRecord,
};
use milena_protocol::message::Message;
use milena_protocol::metadata_record::MetadataRecord;
use milena_protocol::record::batch::{Batch, HEADER_BYTES, LOG_OVERHEAD_BYTES};
use milena_protocol::record::compression::Compression;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::reader::{ReaderError, RecordReader, SizedRecord};
use milena_protocol::record::record::Record;
use serde_json::{Map, Value, json};

use super::file::{LogDump, base_offset};
use super::small::write_entry;
use crate::output::CliResult;

/// The log directory of the cluster metadata.
const METADATA_DIRECTORY: &str = "__cluster_metadata-0";
/// The largest record that is printed after decompression. The command may share a node's memory.
const RECORD_BYTES: usize = 16 << 20;

/// Why there are no more batches.
pub enum BatchEnd {
    /// The file ends after the last batch.
    Clean,
    /// Only zeros follow: preallocated space that has not been written yet.
    Zeros,
    /// The file ends within a batch, or the next bytes are not a batch.
    Damaged(String),
}

/// Prints the batches of a file. Returns whether the file is intact.
pub fn dump(arguments: &LogDump, path: &Path, out: &mut impl Write) -> CliResult<bool> {
    let named =
        |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let mut source = BatchFile::open(path).map_err(named)?;
    let is_metadata = arguments.metadata
        || path.canonicalize().is_ok_and(|path| {
            path.parent().is_some_and(|parent| parent.ends_with(METADATA_DIRECTORY))
        });
    if let (Some(base), false) = (base_offset(path), arguments.json) {
        writeln!(out, "base_offset {base}")?;
    }
    let mut whole = true;
    let end = loop {
        let position = source.position;
        let bytes = match source.next().map_err(named)? {
            Ok(bytes) => bytes,
            Err(end) => break end,
        };
        let batch = match Batch::parse(&bytes) {
            Ok((batch, _)) => batch,
            Err(error) => {
                source.position = position;
                break BatchEnd::Damaged(error.to_string());
            }
        };
        whole &= batch.verify_crc().is_ok();
        if arguments.from.is_some_and(|from| batch.last_offset().0 < from) {
            continue;
        }
        write_entry(&describe(&batch, position), arguments.json, out)?;
        if arguments.records {
            whole &= write_records(arguments, &batch, is_metadata, out)?;
        }
    };
    let (what, is_clean) = match &end {
        BatchEnd::Clean => ("end of the file".to_owned(), true),
        BatchEnd::Zeros => ("zeros, preallocated and never written".to_owned(), true),
        BatchEnd::Damaged(why) => (format!("damaged: {why}"), false),
    };
    let last = json!({ "position": source.position, "end": what });
    write_entry(&last, arguments.json, out)?;
    Ok(whole && is_clean)
}

/// A reader that yields one batch at a time, so that a whole segment is never in memory.
pub struct BatchFile {
    file: BufReader<File>,
    position: u64,
    size: u64,
}

impl BatchFile {
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        Ok(Self { file: BufReader::new(file), position: 0, size })
    }

    /// Returns the bytes of the next batch, or why there is none.
    pub fn next(&mut self) -> io::Result<Result<Vec<u8>, BatchEnd>> {
        let left = self.size.saturating_sub(self.position);
        if left == 0 {
            return Ok(Err(BatchEnd::Clean));
        }
        let mut bytes = Vec::new();
        let wanted = left.min(HEADER_BYTES as u64);
        (&mut self.file).take(wanted).read_to_end(&mut bytes)?;
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(Err(BatchEnd::Zeros));
        }
        let length = bytes.get(8..LOG_OVERHEAD_BYTES).and_then(|length| length.try_into().ok());
        let length = length.map_or(-1, i32::from_be_bytes);
        let total = u64::try_from(length).map(|length| length + LOG_OVERHEAD_BYTES as u64);
        let Some(total) = total.ok().filter(|total| (HEADER_BYTES as u64..=left).contains(total))
        else {
            let why = format!("a batch of {length} bytes, but only {left} are left");
            return Ok(Err(BatchEnd::Damaged(why)));
        };
        // Read no more than the file actually contains.
        (&mut self.file).take(total - bytes.len() as u64).read_to_end(&mut bytes)?;
        self.position += total;
        Ok(Ok(bytes))
    }

    /// After [`BatchEnd::Zeros`], reads the rest of the file. Returns whether that is zeros too.
    pub fn has_only_zeros_left(&mut self) -> io::Result<bool> {
        let other = (&mut self.file).bytes().find(|byte| !matches!(byte, Ok(0)));
        Ok(other.transpose()?.is_none())
    }
}

fn describe(batch: &Batch<'_>, position: u64) -> Value {
    let attributes = batch.attributes();
    let mut told = Map::new();
    let mut tell = |name: &str, value: Value| told.insert(name.to_owned(), value);
    tell("offset", json!(batch.base_offset().0));
    tell("last_offset", json!(batch.last_offset().0));
    tell("position", json!(position));
    tell("bytes", json!(batch.total_bytes()));
    tell("records", json!(batch.record_count()));
    tell("codec", json!(attributes.codec().map_or("unknown", Compression::name)));
    tell("leader_epoch", json!(batch.leader_epoch().0));
    tell("max_timestamp", json!(batch.max_timestamp().0));
    tell("timestamp_type", json!(format!("{:?}", attributes.timestamp_type())));
    if batch.producer_id().0 >= 0 {
        tell("producer_id", json!(batch.producer_id().0));
        tell("producer_epoch", json!(batch.producer_epoch().0));
        tell("sequence", json!(batch.base_sequence().0));
    }
    if attributes.is_transactional() {
        tell("transactional", json!(true));
    }
    if attributes.is_control() {
        tell("control", json!(true));
    }
    let crc = if batch.verify_crc().is_ok() { "ok" } else { "WRONG" };
    tell("crc", json!(crc));
    Value::Object(told)
}

/// Prints the records of a batch. Returns whether they are intact.
fn write_records(
    arguments: &LogDump,
    batch: &Batch<'_>,
    is_metadata: bool,
    out: &mut impl Write,
) -> CliResult<bool> {
    let mut reader = match RecordReader::of(batch) {
        Ok(reader) => reader,
        Err(error) => return write_damage(arguments, &error, out),
    };
    loop {
        let told = match reader.read(RECORD_BYTES.max(batch.total_bytes())) {
            Ok(None) => return Ok(true),
            Ok(Some(SizedRecord::Record(record))) => describe_record(batch, &record, is_metadata),
            Ok(Some(SizedRecord::Large(front))) => json!({
                "offset": batch.base_offset().0.wrapping_add(front.offset_delta.into()),
                "timestamp": batch.base_timestamp().0.saturating_add(front.timestamp_delta),
                "omitted_bytes": front.bytes,
            }),
            Err(error) => return write_damage(arguments, &error, out),
        };
        if !arguments.json {
            write!(out, "  | ")?;
        }
        write_entry(&told, arguments.json, out)?;
    }
}

fn write_damage(arguments: &LogDump, error: &ReaderError, out: &mut impl Write) -> CliResult<bool> {
    write_entry(&json!({ "damaged": error.to_string() }), arguments.json, out)?;
    Ok(false)
}

fn describe_record(batch: &Batch<'_>, record: &Record<'_>, is_metadata: bool) -> Value {
    // The checksum does not cover the base offset.
    let offset = batch.base_offset().0.wrapping_add(i64::from(record.offset_delta));
    let timestamp = batch.base_timestamp().0.saturating_add(record.timestamp_delta);
    let mut told = json!({ "offset": offset, "timestamp": timestamp });
    if batch.attributes().is_control() {
        told["control"] = json!(control(record));
    } else if is_metadata || may_be_secret_metadata(record) {
        let value = Bytes::copy_from_slice(record.value.unwrap_or_default());
        told["metadata"] = match MetadataRecord::decode(value) {
            Ok(record) => json!(format!("{:?}", without_secrets(record))),
            Err(error) => json!(format!("damaged: {error}")),
        };
    } else {
        let headers = record.headers().flatten().map(|(name, value)| {
            let value = value.map_or("null".to_owned(), text);
            format!("{name}={value}")
        });
        let headers: Vec<String> = headers.collect();
        if !headers.is_empty() {
            told["headers"] = json!(headers.join(","));
        }
        told["key"] = record.key.map_or(Value::Null, |key| json!(text(key)));
        told["value"] = record.value.map_or(Value::Null, |value| json!(text(value)));
    }
    told
}

/// Recognizes settings and user keys in a file that was copied or moved out of the metadata's
/// directory, where they would be printed as plain bytes.
fn may_be_secret_metadata(record: &Record<'_>) -> bool {
    let value = record.value.filter(|_| record.key.is_none());
    let decoded = value.map(|value| MetadataRecord::decode(Bytes::copy_from_slice(value)));
    matches!(decoded, Some(Ok(MetadataRecord::Config(_) | MetadataRecord::UserScramCredential(_))))
}

/// Makes a metadata record safe to display by masking broker settings that may be passwords. User
/// keys are masked by their type.
fn without_secrets(record: MetadataRecord) -> MetadataRecord {
    match record {
        MetadataRecord::Config(mut record) if record.resource_type == ConfigResource::BROKER => {
            if configs::broker(&record.name).is_none_or(ConfigDeclaration::is_sensitive) {
                record.value = record.value.map(|_| HIDDEN.into());
            }
            record.into()
        }
        record => record,
    }
}

/// Formats bytes as text, with invalid UTF-8 as `\xHH`.
fn text(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        out.push_str(chunk.valid());
        for byte in chunk.invalid() {
            // Writing to a string cannot fail.
            let _ = write!(out, "\\x{byte:02x}");
        }
    }
    out
}

fn control(record: &Record<'_>) -> String {
    let value = Bytes::copy_from_slice(record.value.unwrap_or_default());
    let Some(kind) = record.key.and_then(ControlType::from_key) else {
        return "unknown".to_owned();
    };
    let shown = match kind {
        ControlType::Abort | ControlType::Commit => Some(String::new()),
        ControlType::LeaderChange => decoded::<LeaderChangeMessage>(value),
        ControlType::SnapshotHeader => decoded::<SnapshotHeaderRecord>(value),
        ControlType::SnapshotFooter => decoded::<SnapshotFooterRecord>(value),
        ControlType::KraftVersion => decoded::<KRaftVersionRecord>(value),
        ControlType::KraftVoters => decoded::<VotersRecord>(value),
    };
    match shown {
        Some(fields) if fields.is_empty() => format!("{kind:?}"),
        Some(fields) => fields,
        None => format!("{kind:?}, damaged"),
    }
}

/// Decodes the value of a control record, which starts with its own version.
fn decoded<M: Message + std::fmt::Debug>(value: Bytes) -> Option<String> {
    let version = i16::from_be_bytes(value.get(..2)?.try_into().ok()?);
    M::from_bytes(value, version).ok().map(|message| format!("{message:?}"))
}

#[cfg(test)]
mod tests {
    use milena_protocol::metadata_record::ConfigRecord;

    use super::*;

    #[test]
    fn settings_that_may_be_passwords_are_masked() {
        let shown = |resource_type, name: &str| {
            let value = Some("value".into());
            let record =
                ConfigRecord { resource_type, resource_name: "1".into(), name: name.into(), value };
            format!("{:?}", without_secrets(record.into())).contains("value\"")
        };
        assert!(shown(ConfigResource::BROKER, "log.retention.ms"));
        assert!(shown(ConfigResource::TOPIC, "retention.ms"));
        assert!(!shown(ConfigResource::BROKER, "listener.name.external.ssl.key.password"));
        assert!(!shown(ConfigResource::BROKER, "unknown.key"));
    }
}
