//! Reads the responses to requests that bypass the client library's producer and consumer.

use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::Batch;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;

use super::site::Failure;

pub fn succeeded(request: &str, code: ErrorCode) -> Result<(), Failure> {
    if code.is_none() { Ok(()) } else { Err(format!("{request} returns {code}").into()) }
}

pub fn batches_of(response: &FetchPartitionResponse) -> Batches<'_> {
    Batches::new(response.records.as_ref().map_or(&[][..], |records| &records.0[..]))
}

/// Verifies the batches, and returns each with the records that a consumer gets from it: none of a
/// marker or of an aborted transaction.
pub fn visible_records(
    response: &FetchPartitionResponse,
) -> Result<Vec<(Batch<'_>, Records<'_>)>, Failure> {
    let batches = committed_batches(response)?.into_iter();
    let visible = batches.map(|(batch, is_visible)| match is_visible {
        true => (batch, Records::new(batch.records_bytes(), batch.record_count())),
        false => (batch, Records::new(&[], 0)),
    });
    Ok(visible.collect())
}

/// Verifies the batches, and returns each with whether a consumer gets its records.
pub fn committed_batches(
    response: &FetchPartitionResponse,
) -> Result<Vec<(Batch<'_>, bool)>, Failure> {
    let mut aborted: Vec<_> = response.aborted_transactions.iter().flatten().collect();
    let mut visible = Vec::new();
    for batch in batches_of(response) {
        batch.verify_crc()?;
        let position = aborted.iter().position(|it| {
            it.producer_id == batch.producer_id() && it.first_offset <= batch.last_offset()
        });
        let attributes = batch.attributes();
        if attributes.is_control() {
            position.map(|position| aborted.remove(position));
        }
        let is_aborted = position.is_some() && attributes.is_transactional();
        visible.push((batch, !attributes.is_control() && !is_aborted));
    }
    Ok(visible)
}

/// Compares the [`committed_batches`] of two clusters, as far as both reach.
pub fn first_difference(original: &[(Batch, bool)], copy: &[(Batch, bool)]) -> Option<i64> {
    let mut pairs = original.iter().zip(copy);
    let (found, _) =
        pairs.find(|(one, other)| (one.0.bytes(), one.1) != (other.0.bytes(), other.1))?;
    Some(found.0.base_offset().0)
}
