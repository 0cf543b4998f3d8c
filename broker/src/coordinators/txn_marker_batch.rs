//! WriteTxnMarkers requests to the leaders of partitions.

use std::collections::BTreeMap;

use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
    WriteTxnMarkersTopicResult,
};
use milena_protocol::ids::ProducerId;
use milena_replication::peers::BatchedRequest;

#[derive(Debug)]
pub enum TxnMarkerBatch {}

impl BatchedRequest for TxnMarkerBatch {
    type Item = WriteTxnMarkersMarker;
    type Key = ProducerId;
    type Reply = Vec<WriteTxnMarkersTopicResult>;
    type Request = WriteTxnMarkersRequest;

    const MAX_IN_FLIGHT: usize = 4;

    fn key(item: &Self::Item) -> ProducerId {
        item.producer_id
    }

    fn merge_items(markers: Vec<Self::Item>) -> Vec<Self::Request> {
        vec![WriteTxnMarkersRequest { markers }]
    }

    fn split_response(
        _: &Self::Request,
        response: WriteTxnMarkersResponse,
    ) -> BTreeMap<ProducerId, Self::Reply> {
        response.markers.into_iter().map(|marker| (marker.producer_id, marker.topics)).collect()
    }
}
