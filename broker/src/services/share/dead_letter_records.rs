//! Reads the records to be dead-lettered.

use std::ops::Range;

use bytes::Bytes;
use milena_client::dead_letters::kept_header_name;
use milena_coordinators::share::letter_route::DeadLetterRoute;
use milena_protocol::ids::Offset;
use milena_protocol::record::Batch;
use milena_protocol::record::compression::{Compression, decompress};
use milena_protocol::record::record::{Record, Records};
use milena_protocol::record::run::Batches;
use milena_protocol::record::validate::MAX_PLAIN_BYTES;

/// One call ends with the record at which its copies reach this size.
const COPIED_BYTES: usize = 16 << 20;
/// The most headers of a copy. A header of two bytes takes [`HEADER_BYTES`] in memory.
const MAX_HEADERS: usize = 100_000;
const HEADER_BYTES: usize = size_of::<(String, Option<Bytes>)>();

/// A record that is no longer delivered.
#[derive(Debug)]
pub(super) struct GivenUpRecord {
    pub(super) offset: Offset,
    /// The copy, or why there is none although the group asks for copies.
    pub(super) copy: Result<RecordCopy, &'static str>,
}

/// The parts of a record that its group copies, which may be none.
#[derive(Debug, Default)]
pub(super) struct RecordCopy {
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<(String, Option<Bytes>)>,
    /// Its size in memory.
    pub(super) size_bytes: usize,
}

/// Returns the first records of a range in a view of the log, and the offset at which to continue.
/// Compaction may have left gaps. For an unreadable batch every offset counts: that is why
/// consumers rejected it.
pub(super) fn given_up_records(
    view: &[u8],
    span: &Range<Offset>,
    route: &DeadLetterRoute,
) -> (Vec<GivenUpRecord>, Offset) {
    let (mut found, mut end, mut bytes) = (Vec::new(), span.end, 0);
    for batch in Batches::new(view).take_while(|batch| batch.base_offset() < span.end) {
        let wanted = batch.base_offset().max(span.start)..batch.next_offset().min(span.end);
        found.extend(records(&batch, &wanted, route, &mut bytes).unwrap_or_else(|| {
            let copy = || match route.has_copies {
                true => Err("its batch is unreadable"),
                false => Ok(RecordCopy::default()),
            };
            let offsets = (wanted.start.0..wanted.end.0).map(Offset);
            offsets.map(|offset| GivenUpRecord { offset, copy: copy() }).collect()
        }));
        end = wanted.end;
        if bytes >= COPIED_BYTES {
            end = found.last().map_or(end, |last| last.offset.plus(1));
            break;
        }
    }
    (found, end)
}

/// Returns `None` if the batch is unreadable. Adds the size of the copies to `bytes`.
fn records(
    batch: &Batch<'_>,
    wanted: &Range<Offset>,
    route: &DeadLetterRoute,
    bytes: &mut usize,
) -> Option<Vec<GivenUpRecord>> {
    let (mut decompressed, mut found) = (Vec::new(), Vec::new());
    let plain = match batch.attributes().codec()? {
        Compression::None => batch.records_bytes(),
        codec => {
            decompress(codec, batch.records_bytes(), MAX_PLAIN_BYTES, &mut decompressed).ok()?;
            &decompressed
        }
    };
    for record in Records::new(plain, batch.record_count()) {
        let record = record.ok()?;
        let offset = batch.base_offset().plus(i64::from(record.offset_delta));
        if wanted.contains(&offset) && *bytes < COPIED_BYTES {
            let copy = copy_of(&record, route);
            *bytes += copy.as_ref().map_or(0, |copy| copy.size_bytes);
            found.push(GivenUpRecord { offset, copy });
        }
    }
    Some(found)
}

fn copy_of(record: &Record<'_>, route: &DeadLetterRoute) -> Result<RecordCopy, &'static str> {
    let own = |bytes: Option<&[u8]>| bytes.filter(|_| route.has_copies).map(Bytes::copy_from_slice);
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let (key, value, mut headers) = (own(record.key), own(record.value), Vec::new());
    let mut size_bytes = size(&key) + size(&value);
    for header in record.headers().take_while(|_| route.has_headers) {
        if headers.len() == MAX_HEADERS {
            return Err("it has too many headers");
        }
        let (name, value) = header.map_err(|_| "its headers are unreadable")?;
        size_bytes += HEADER_BYTES + name.len() + value.map_or(0, <[u8]>::len);
        headers.push((kept_header_name(&name), own(value)));
    }
    Ok(RecordCopy { key, value, headers, size_bytes })
}
