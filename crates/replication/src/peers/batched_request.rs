//! Requests that carry several items for one broker.

use std::collections::BTreeMap;

use milena_protocol::api::Request;

/// A kind of request that carries several items at once.
pub trait BatchedRequest: Send + Sync + 'static {
    type Item: Send + 'static;
    /// Identifies an item within a request, where each key occurs once.
    type Key: Ord + Send + 'static;
    type Reply: Send + 'static;
    /// The request that holds the items.
    type Request: Request + Send + Sync;

    /// How many requests may be in flight to one broker, each on a connection of its own. With more
    /// than one, an item need not wait for the syncs of earlier ones, but batches are smaller.
    const MAX_IN_FLIGHT: usize = 1;

    fn key(item: &Self::Item) -> Self::Key;

    /// Merges the items into as few requests as possible.
    fn merge_items(items: Vec<Self::Item>) -> Vec<Self::Request>;

    /// Splits a response into the result for each item of the request.
    fn split_response(
        request: &Self::Request,
        response: <Self::Request as Request>::Response,
    ) -> BTreeMap<Self::Key, Self::Reply>;
}
