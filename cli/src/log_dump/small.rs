//! The small files next to a segment.

use std::io::Write;
use std::path::Path;

use milena_protocol::ids::Offset;
use milena_storage::inspect;
use serde_json::{Value, json};

use super::file::{LogDump, LogFileKind, base_offset};
use crate::output::CliResult;

/// Prints a file. Returns whether it is intact.
pub fn dump(
    arguments: &LogDump,
    path: &Path,
    kind: LogFileKind,
    bytes: &[u8],
    out: &mut impl Write,
) -> CliResult<bool> {
    let base = base_offset(path).unwrap_or(0);
    let entries: Vec<Value> = match kind {
        LogFileKind::Batches | LogFileKind::Text => {
            out.write_all(bytes)?;
            if bytes.last().is_some_and(|last| *last != b'\n') {
                writeln!(out)?;
            }
            return Ok(true);
        }
        LogFileKind::OffsetIndex => inspect::offset_index(bytes)
            .iter()
            .map(|entry| {
                json!({ "offset": base + i64::from(entry.relative_offset),
                "position": entry.position })
            })
            .collect(),
        LogFileKind::TimeIndex => inspect::time_index(bytes)
            .iter()
            .map(|entry| {
                json!({ "timestamp": entry.timestamp.0,
                "offset": base + i64::from(entry.relative_offset) })
            })
            .collect(),
        LogFileKind::TransactionIndex => inspect::transaction_index(bytes)
            .iter()
            .map(|entry| {
                json!({ "producer_id": entry.producer_id.0,
                "first_offset": entry.first_offset.0, "last_offset": entry.last_offset.0,
                "last_stable_offset": entry.last_stable_offset.0 })
            })
            .collect(),
        LogFileKind::ProducerSnapshot => match inspect::producer_snapshot(bytes) {
            Some(producers) => producers
                .iter()
                .map(|producer| {
                    json!({ "producer_id": producer.producer_id.0,
                    "producer_epoch": producer.producer_epoch.0,
                    "last_sequence": producer.last_sequence.0,
                    "last_timestamp": producer.last_timestamp.0,
                    "coordinator_epoch": producer.coordinator_epoch,
                    "transaction_start_offset":
                        producer.transaction_start_offset.map(|Offset(offset)| offset) })
                })
                .collect(),
            None => {
                writeln!(out, "damaged: not a producer snapshot; the broker recreates it")?;
                return Ok(false);
            }
        },
    };
    for entry in &entries {
        write_entry(entry, arguments.json, out)?;
    }
    if entries.is_empty() && !arguments.json {
        writeln!(out, "no entries")?;
    }
    Ok(true)
}

/// Prints one entry on a line, as JSON or as named fields.
pub fn write_entry(entry: &Value, as_json: bool, out: &mut impl Write) -> CliResult {
    if as_json {
        writeln!(out, "{entry}")?;
        return Ok(());
    }
    let fields = entry.as_object().into_iter().flatten();
    let shown = fields.filter(|(_, value)| !value.is_null()).map(|(name, value)| match value {
        Value::String(text) => format!("{name} {text}"),
        other => format!("{name} {other}"),
    });
    writeln!(out, "{}", shown.collect::<Vec<_>>().join("  "))?;
    Ok(())
}
