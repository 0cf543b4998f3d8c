//! The header `traceparent`, by which a producer passes its trace on with a record
//! (<https://www.w3.org/TR/trace-context/>).

use milena_protocol::record::record::Records;
use milena_protocol::record::{Batch, Compression};
use serde_json::{Value, json};

/// The header's name.
const NAME: &str = "traceparent";
/// The records of a batch whose headers are read.
const SEARCHED_RECORDS: usize = 8;
/// The most producers of a request that are kept.
pub const MAX_PARENTS: usize = 8;

/// Identifies a span, here or in another application.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpanId {
    pub trace: u128,
    pub span: u64,
}

/// The span that produced a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    pub id: SpanId,
    /// Whether the producer has sampled the trace.
    pub is_recorded: bool,
}

impl SpanId {
    /// Another span of the same trace.
    #[must_use]
    pub fn plus(self, index: u64) -> Self {
        Self { span: self.span.wrapping_add(index), ..self }
    }

    /// The span in hexadecimal digits.
    pub fn span_hex(&self) -> String {
        format!("{:016x}", self.span)
    }

    /// The fields `traceId` and `spanId`.
    pub fn to_message(self) -> Value {
        json!({ "traceId": format!("{:032x}", self.trace), "spanId": self.span_hex() })
    }
}

/// The spans that sent the first records of a batch. A compressed batch names none: it would have
/// to be decompressed.
pub fn trace_parents(bytes: &[u8]) -> impl Iterator<Item = TraceParent> + '_ {
    let batch = Batch::parse(bytes).ok().map(|(batch, _)| batch);
    let batch = batch.filter(|batch| {
        let attributes = batch.attributes();
        attributes.codec() == Some(Compression::None) && !attributes.is_control()
    });
    let records = batch.into_iter().flat_map(|batch| {
        Records::new(batch.records_bytes(), batch.record_count()).take(SEARCHED_RECORDS)
    });
    records.map_while(Result::ok).filter(|record| record.header_count() > 0).filter_map(|record| {
        let (_, value) = record.headers().map_while(Result::ok).find(|(name, _)| name == NAME)?;
        read(value?)
    })
}

/// Reads `00-TRACE-SPAN-FLAGS`. None if it is malformed.
fn read(value: &[u8]) -> Option<TraceParent> {
    let text = std::str::from_utf8(value).ok()?;
    let mut parts = text.split('-');
    let mut part = |length: usize| {
        let is_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        parts.next().filter(|part| part.len() == length && part.bytes().all(is_hex))
    };
    let (version, trace, span, flags) = (part(2)?, part(32)?, part(16)?, part(2)?);
    let id = SpanId {
        trace: u128::from_str_radix(trace, 16).ok()?,
        span: u64::from_str_radix(span, 16).ok()?,
    };
    let is_recorded = u8::from_str_radix(flags, 16).ok()? & 1 == 1;
    (version != "ff" && id.trace != 0 && id.span != 0).then_some(TraceParent { id, is_recorded })
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Timestamp;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn batch(compression: Compression, headers: &[Option<&str>]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
        for header in headers {
            let headers = header.map(|value| ("traceparent", Some(value.as_bytes())));
            builder.append(Timestamp(1), Some(b"traceparent"), Some(b"x"), headers.as_slice());
        }
        builder.build().unwrap().to_vec()
    }

    /// The broker's span becomes a child of its producer's span.
    #[test]
    fn the_producers_span_is_found_in_the_first_records() {
        let found = |compression, headers: &[Option<&str>]| {
            let batch = batch(compression, headers);
            let recorded = trace_parents(&batch).filter(|parent| parent.is_recorded);
            recorded.map(|parent| parent.id).collect::<Vec<_>>()
        };
        let expected =
            SpanId { trace: 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736, span: 0xf0_67aa_0ba9_02b7 };
        assert_eq!(found(Compression::None, &[None, Some(PARENT)]), [expected]);
        assert_eq!(found(Compression::None, &[Some(PARENT); 20]).len(), SEARCHED_RECORDS);
        assert_eq!(found(Compression::Lz4, &[Some(PARENT)]), []);
        let not_recorded = PARENT.replace("-01", "-00");
        let no_span = PARENT.replace("00f067aa0ba902b7", "0000000000000000");
        for wrong in ["", "00-xyz", "00-+1-2-01", &not_recorded, &no_span] {
            assert_eq!(found(Compression::None, &[Some(wrong), None]), [], "{wrong}");
        }
        assert_eq!(trace_parents(b"no batch").count(), 0);
    }
}
