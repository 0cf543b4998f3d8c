//! Sends one kind of request to brokers. Items that arrive while no further request may be in
//! flight are batched into the next one. Items with the same key are sent one at a time, in order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_client::connection::Connection;
use milena_client::error::ClientError;
use milena_protocol::ids::NodeId;
use milena_runtime::system::tasks;
use parking_lot::Mutex;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::batched_request::BatchedRequest;
use super::broker_connector::BrokerConnector;
use super::pings::await_with_pings;

/// The maximum number of items per request.
const MAX_BATCH_ITEMS: usize = 500;
/// The maximum number of queued items per broker. Further ones are rejected, and their callers
/// retry.
const MAX_QUEUED_ITEMS: usize = 10_000;
/// A spare connection is closed after this long, before a firewall could drop it unnoticed.
const MAX_SPARE_IDLE: Duration = Duration::from_secs(30);

/// The items of one request, and the callers that await their results.
type PendingBatch<J> =
    (Vec<<J as BatchedRequest>::Item>, BTreeMap<<J as BatchedRequest>::Key, BatchReplySender<J>>);
type BatchReplySender<J> = oneshot::Sender<Result<<J as BatchedRequest>::Reply, MissingResponse>>;

/// Why there is no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingResponse {
    /// The request was not sent, and will not be.
    NotSent,
    /// The broker may have executed the request, or may still do so.
    NoResponse,
}

struct QueuedItem<J: BatchedRequest> {
    item: J::Item,
    reply: BatchReplySender<J>,
}

struct SentBatch<'a, K> {
    keys: BTreeSet<K>,
    exchange: BoxFuture<'a, Option<Connection>>,
}

/// The idle connections to one broker, in the order of their last use.
#[derive(Default)]
struct IdleConnections(Vec<(Connection, Instant)>);

impl IdleConnections {
    fn take(&mut self) -> Option<Connection> {
        let connection = self.0.pop().map(|it| it.0).filter(|it| !it.is_lost());
        let is_spare = |used_at: &Instant| used_at.elapsed() < MAX_SPARE_IDLE;
        self.0.retain(|(_, used_at)| connection.is_some() && is_spare(used_at));
        connection
    }

    /// After a failure, each of the others might take a timeout to fail too.
    fn put_back(&mut self, connection: Option<Connection>) {
        match connection {
            Some(connection) => self.0.push((connection, Instant::now())),
            None => self.0.clear(),
        }
    }
}

/// Sends one kind of request to brokers.
pub struct BatchingClient<J: BatchedRequest> {
    network: Arc<BrokerConnector>,
    by_broker: Mutex<BTreeMap<NodeId, Sender<QueuedItem<J>>>>,
}

impl<J: BatchedRequest> BatchingClient<J> {
    /// Creates a client that connects to each broker on first use.
    pub fn new(network: BrokerConnector) -> Self {
        Self { network: Arc::new(network), by_broker: Mutex::default() }
    }

    /// Sends one item to a broker, in a request that may hold other callers' items. The item is
    /// omitted if its caller drops the future before the request is sent.
    pub async fn send(&self, broker: NodeId, item: J::Item) -> Result<J::Reply, MissingResponse> {
        let (reply, response) = oneshot::channel();
        if self.queue(broker).try_send(QueuedItem { item, reply }).is_err() {
            return Err(MissingResponse::NotSent);
        }
        response.await.unwrap_or(Err(MissingResponse::NoResponse))
    }

    fn queue(&self, broker: NodeId) -> Sender<QueuedItem<J>> {
        let open = || {
            let (sender, items) = channel(MAX_QUEUED_ITEMS);
            tasks::spawn(send_batches(Arc::clone(&self.network), broker, items));
            sender
        };
        self.by_broker.lock().entry(broker).or_insert_with(open).clone()
    }
}

impl<J: BatchedRequest> fmt::Debug for BatchingClient<J> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BatchingClient({} brokers)", self.by_broker.lock().len())
    }
}

/// Sends the items for one broker until the client is dropped.
async fn send_batches<J: BatchedRequest>(
    network: Arc<BrokerConnector>,
    broker: NodeId,
    mut queue: Receiver<QueuedItem<J>>,
) {
    let (mut idle, mut waiting) = (IdleConnections::default(), Vec::new());
    let mut in_flight: Vec<SentBatch<'_, J::Key>> = Vec::new();
    loop {
        if in_flight.len() < J::MAX_IN_FLIGHT {
            let is_in_flight = |key: &J::Key| in_flight.iter().any(|it| it.keys.contains(key));
            let batch = take_batch(&mut waiting, is_in_flight);
            if !batch.0.is_empty() {
                let keys = batch.0.iter().map(J::key).collect();
                let exchange = Box::pin(exchange::<J>(&network, broker, idle.take(), batch));
                in_flight.push(SentBatch { keys, exchange });
            }
        }
        let free = MAX_BATCH_ITEMS - waiting.len();
        let may_send = free > 0 && in_flight.len() < J::MAX_IN_FLIGHT;
        tokio::select! {
            biased;
            connection = poll_fn(|context| poll_ended(&mut in_flight, context)) => {
                idle.put_back(connection);
            }
            count = queue.recv_many(&mut waiting, free), if may_send => {
                if count == 0 {
                    return;
                }
            }
        }
    }
}

/// Removes a batch that has ended, and returns its connection unless that has failed.
fn poll_ended<K>(
    in_flight: &mut Vec<SentBatch<'_, K>>,
    context: &mut Context<'_>,
) -> Poll<Option<Connection>> {
    for index in 0..in_flight.len() {
        if let Poll::Ready(connection) = in_flight[index].exchange.as_mut().poll(context) {
            in_flight.swap_remove(index);
            return Poll::Ready(connection);
        }
    }
    Poll::Pending
}

/// Sends a batch, and passes the results to its callers. Returns the connection unless it failed.
async fn exchange<J: BatchedRequest>(
    network: &BrokerConnector,
    broker: NodeId,
    mut connection: Option<Connection>,
    (items, mut replies): PendingBatch<J>,
) -> Option<Connection> {
    let mut responses = BTreeMap::new();
    let requested = send_items::<J>(network, broker, &mut connection, items, &mut responses).await;
    let missing = requested.err().unwrap_or(MissingResponse::NoResponse);
    for (key, response) in responses {
        if let Some(reply) = replies.remove(&key) {
            // The caller may have stopped waiting.
            let _ = reply.send(Ok(response));
        }
    }
    for reply in replies.into_values() {
        let _ = reply.send(Err(missing));
    }
    connection
}

/// Takes the first item of each key that is not in flight. A later item with the same key waits for
/// the response, because it must not overtake, and in one request their results would be
/// indistinguishable. Abandoned items are dropped.
fn take_batch<J: BatchedRequest>(
    waiting: &mut Vec<QueuedItem<J>>,
    is_in_flight: impl Fn(&J::Key) -> bool,
) -> PendingBatch<J> {
    let (mut items, mut replies): PendingBatch<J> = (Vec::new(), BTreeMap::new());
    let mut others = Vec::new();
    for queued in waiting.drain(..).filter(|queued| !queued.reply.is_closed()) {
        let key = J::key(&queued.item);
        if replies.contains_key(&key) || is_in_flight(&key) {
            others.push(queued);
            continue;
        }
        replies.insert(key, queued.reply);
        items.push(queued.item);
    }
    *waiting = others;
    (items, replies)
}

/// Sends all requests before waiting for their responses.
async fn send_items<J: BatchedRequest>(
    network: &BrokerConnector,
    broker: NodeId,
    known: &mut Option<Connection>,
    items: Vec<J::Item>,
    responses: &mut BTreeMap<J::Key, J::Reply>,
) -> Result<(), MissingResponse> {
    let connection = match known.take() {
        Some(connection) => connection,
        None => connect(network, broker).await.ok_or(MissingResponse::NotSent)?,
    };
    let pending = |error| no_response(broker, &error);
    let version = connection.version_of::<J::Request>().map_err(pending)?;
    let requests = J::merge_items(items);
    let sent: Vec<_> = requests.iter().map(|request| connection.submit(request, version)).collect();
    for (request, reply) in requests.iter().zip(sent) {
        let response = reply.map_err(pending)?.wait();
        let response = await_with_pings(&connection, response).await.map_err(pending)?;
        responses.extend(J::split_response(request, response));
    }
    *known = Some(connection);
    Ok(())
}

fn connect(network: &BrokerConnector, broker: NodeId) -> BoxFuture<'_, Option<Connection>> {
    Box::pin(async move {
        let connection = network.dial(broker).await;
        if let Err(error) = &connection {
            debug!(broker = broker.0, %error, "cannot connect to a broker");
        }
        connection.ok()
    })
}

fn no_response(broker: NodeId, error: &ClientError) -> MissingResponse {
    debug!(broker = broker.0, %error, "a broker did not respond");
    MissingResponse::NoResponse
}

#[cfg(test)]
mod tests {
    use milena_protocol::api::api_versions::{ApiVersionsRequest, ApiVersionsResponse};

    use super::*;

    enum Numbers {}

    impl BatchedRequest for Numbers {
        type Item = i64;
        type Key = i64;
        type Reply = ();
        type Request = ApiVersionsRequest;

        fn key(item: &i64) -> i64 {
            *item
        }

        fn merge_items(_: Vec<i64>) -> Vec<ApiVersionsRequest> {
            Vec::new()
        }

        fn split_response(_: &ApiVersionsRequest, _: ApiVersionsResponse) -> BTreeMap<i64, ()> {
            BTreeMap::new()
        }
    }

    fn queued(item: i64) -> (QueuedItem<Numbers>, oneshot::Receiver<impl Sized>) {
        let (reply, response) = oneshot::channel();
        (QueuedItem { item, reply }, response)
    }

    /// A caller must not get another caller's result, and abandoned items must not be sent.
    #[test]
    fn items_with_the_same_key_go_in_separate_requests() {
        let (mut waiting, mut responses) = (Vec::new(), Vec::new());
        for producer in [1, 2, 1, 3] {
            let (item, response) = queued(producer);
            waiting.push(item);
            responses.push(response);
        }
        drop(responses.pop());
        let mut requests = Vec::new();
        while !waiting.is_empty() {
            let (items, replies) = take_batch(&mut waiting, |_| false);
            assert_eq!(items.len(), replies.len());
            requests.push(items);
        }
        assert_eq!(requests, [vec![1, 2], vec![1]]);
    }

    /// A marker that arrives after its retry could end the producer's next transaction.
    #[test]
    fn an_item_does_not_overtake_one_with_its_key_on_another_connection() {
        let (mut waiting, _responses): (Vec<_>, Vec<_>) = [1, 2].map(queued).into_iter().unzip();
        assert_eq!(take_batch(&mut waiting, |key| *key == 1).0, [2]);
        assert_eq!(take_batch(&mut waiting, |_| false).0, [1]);
    }
}
