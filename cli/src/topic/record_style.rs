//! The output of consumed records.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use milena_client::consumer::{ConsumedRecord, TimestampKind};
use serde_json::{Value, json};

use super::format::RecordFormat;
use super::schemas::{DecodedRecord, RecordDecoder};
use super::terminal;
use super::transaction_marks::Uncommitted;
use crate::output::{CliResult, print_stderr};

/// How to print records.
pub struct RecordStyle {
    /// The format, unless `json` is set.
    pub format: RecordFormat,
    /// The text for null; by default nothing.
    pub null: Option<String>,
    /// Whether to print JSON.
    pub json: bool,
    /// Whether the output is a terminal, which gets no binary data.
    pub is_terminal: bool,
    /// Decodes keys and values that have a schema.
    pub decoder: Option<RecordDecoder>,
    /// The marks that have been reported, for formats that cannot show them.
    pub reported_marks: Vec<Uncommitted>,
}

impl RecordStyle {
    /// Prints a record.
    pub async fn write(
        &mut self,
        record: &ConsumedRecord,
        mark: Option<Uncommitted>,
        out: &mut impl Write,
    ) -> CliResult {
        let decoded = self.decode(record).await?;
        self.write_decoded(record, decoded, mark, out)
    }

    /// Decodes the parts of a record that have a schema, if there is a decoder.
    pub async fn decode(&mut self, record: &ConsumedRecord) -> CliResult<DecodedRecord> {
        match &mut self.decoder {
            Some(decoder) => decoder.decode(record).await,
            None => Ok(DecodedRecord::default()),
        }
    }

    /// Prints a record with the result of [`RecordStyle::decode`].
    pub fn write_decoded(
        &mut self,
        record: &ConsumedRecord,
        decoded: DecodedRecord,
        mark: Option<Uncommitted>,
        out: &mut impl Write,
    ) -> CliResult {
        if self.json {
            return Ok(write_json(record, decoded, mark, out)?);
        }
        if let Some(mark) = mark.filter(|mark| !self.reported_marks.contains(mark)) {
            self.reported_marks.push(mark);
            warn_of_mark(record, mark);
        }
        if decoded.key.is_none() && decoded.value.is_none() {
            return Ok(self.write_text(record, out)?);
        }
        let mut record = record.clone();
        record.key = decoded.key.map(Bytes::from).or(record.key);
        record.value = decoded.value.map(Bytes::from).or(record.value);
        Ok(self.write_text(&record, out)?)
    }

    fn write_text(&self, record: &ConsumedRecord, out: &mut impl Write) -> io::Result<()> {
        let null = self.null.as_deref().unwrap_or_default().as_bytes();
        let readable = self.is_terminal.then(|| terminal::readable(record, self.decoder.is_some()));
        self.format.write(record, readable.as_ref(), null, out)
    }
}

fn warn_of_mark(record: &ConsumedRecord, mark: Uncommitted) {
    let ConsumedRecord { topic, partition, offset, .. } = record;
    let transactions = match mark {
        Uncommitted::Aborted => "aborted transactions",
        Uncommitted::Pending => "transactions that may yet be aborted",
    };
    print_stderr(format_args!(
        "warning: the output has records of {transactions}, first at offset {offset} of \
         {topic}-{partition}; --json marks them"
    ));
}

/// Prints a record as `topic consume --json` does without a schema.
pub fn write_undecoded_json(
    record: &ConsumedRecord,
    mark: Option<Uncommitted>,
    out: &mut impl Write,
) -> io::Result<()> {
    write_json(record, DecodedRecord::default(), mark, out)
}

/// Prints a record in kcat's JSON format. Bytes that are not text become `{"base64": …}`. Decoded
/// keys and values are embedded unchanged, because parsing them would round their numbers.
fn write_json(
    record: &ConsumedRecord,
    decoded: DecodedRecord,
    mark: Option<Uncommitted>,
    out: &mut impl Write,
) -> io::Result<()> {
    let key = decoded.key.unwrap_or_else(|| text(record.key.as_ref()).to_string());
    let payload = decoded.value.unwrap_or_else(|| text(record.value.as_ref()).to_string());
    let headers: Value = record
        .headers
        .iter()
        .flat_map(|(name, value)| [json!(name), text(value.as_ref())])
        .collect();
    let (topic, partition) = (json!(*record.topic), record.partition.0);
    let (offset, ts) = (record.offset.0, record.timestamp.0);
    let tstype = match record.timestamp_kind {
        TimestampKind::Created => "create",
        TimestampKind::Appended => "logappend",
    };
    write!(out, r#"{{"headers":{headers},"key":{key},"offset":{offset},"partition":{partition},"#)?;
    write!(out, r#""payload":{payload},"topic":{topic},"#)?;
    if let Some(mark) = mark {
        write!(out, r#""transaction":"{}","#, mark.name())?;
    }
    writeln!(out, r#""ts":{ts},"tstype":"{tstype}"}}"#)
}

fn text(bytes: Option<&Bytes>) -> Value {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => Value::Null,
        Some((_, Ok(text))) => json!(text),
        Some((bytes, Err(_))) => json!({ "base64": STANDARD.encode(bytes) }),
    }
}
