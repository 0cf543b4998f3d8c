//! A cluster as a client sees it: connections to its brokers, and metadata about topics.
//!
//! A [`Client`] is a handle: clones share connections and metadata. A request that a broker may
//! delay, such as a fetch, blocks every later request on its connection. Use [`Client::apart`] for
//! such requests: it returns a client with its own connections.
//!
//! A client stays with the cluster that it reached first. An address that leads to another cluster,
//! or to another broker than intended, counts as unreachable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::Request;
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::connection::{Connection, ConnectionOptions, Transport};
use crate::error::{BoxedResult, ClientError, Refused};
use crate::interceptor::{RequestInterceptor, SharedInterceptor};
use crate::metadata::{Metadata, Topic};

/// How long one broker may take to accept a connection before the next one is dialled in parallel,
/// when any broker will do.
const FALLBACK_DIAL_DELAY: Duration = Duration::from_millis(500);
/// The key type of a group in FindCoordinator.
const GROUP_KEY_TYPE: i8 = 0;
/// The key type of a transactional id in FindCoordinator.
const TRANSACTION_KEY_TYPE: i8 = 1;

/// Where and how to connect.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// Bootstrap brokers as `HOST:PORT`; one reachable broker is enough.
    pub bootstrap: Vec<String>,
    /// How long to wait for a topic, a leader or a coordinator that does not exist yet.
    pub patience: Duration,
    /// Options of each connection.
    pub connection: ConnectionOptions,
}

impl ClientOptions {
    /// Options for brokers given as `HOST:PORT[,HOST:PORT]…`.
    pub fn new(bootstrap: &str) -> Self {
        let bootstrap = bootstrap.split(',').map(str::trim).filter(|part| !part.is_empty());
        Self {
            bootstrap: bootstrap.map(str::to_owned).collect(),
            patience: Duration::from_secs(30),
            connection: ConnectionOptions::default(),
        }
    }
}

/// The topics to include in a metadata request.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Topics<'a> {
    /// No topics, only the brokers.
    None,
    /// All topics.
    All,
    /// Topics by name.
    Named(&'a [&'a str]),
    /// Topics by id. Unknown ids are omitted from the response.
    WithIds(&'a BTreeSet<Uuid>),
}

/// The leader of a partition, with an open connection.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Leader {
    /// The leader's node id.
    pub node_id: NodeId,
    /// The leader epoch; −1 if the broker does not report it.
    pub epoch: LeaderEpoch,
    /// An open connection to the leader.
    pub connection: Arc<Connection>,
}

/// A handle to a cluster.
///
/// # Examples
///
/// ```no_run
/// use milena_client::client::{Client, ClientOptions};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::connect(ClientOptions::new("kafka1:9092,kafka2:9092")).await?;
/// let topic = client.topic("orders", false).await?;
/// println!("{} has {} partitions", topic.name, topic.partitions.len());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client(Arc<ClientInner>);

// The TLS settings hold trait objects, so the compiler cannot infer this. A panic cannot leave them
// half modified, and applications pass clients to `catch_unwind`.
impl std::panic::RefUnwindSafe for ClientInner {}

#[derive(Debug)]
struct ClientInner {
    options: ClientOptions,
    transport: Transport,
    interceptor: Option<SharedInterceptor>,
    /// The connections of a client without sockets, by broker; `None` for any other client.
    in_process: Option<Mutex<InProcessConnections>>,
    metadata: Mutex<Arc<Metadata>>,
    connections: Mutex<BTreeMap<String, Arc<ConnectionSlot>>>,
    /// Addresses that could not be reached, with the time of the last failure. Removed on success.
    gone: Mutex<BTreeMap<String, Instant>>,
}

type InProcessConnections = BTreeMap<Option<NodeId>, Arc<Connection>>;

/// Holds the connection to one address. The first task to find it empty dials; the others wait.
type ConnectionSlot = tokio::sync::Mutex<Option<Arc<Connection>>>;

impl Client {
    /// Connects to one of the bootstrap brokers and fetches the cluster's metadata.
    ///
    /// # Errors
    /// When none of them can be reached.
    pub async fn connect(options: ClientOptions) -> Result<Self, ClientError> {
        Self::connect_over(options, Transport::default()).await
    }

    /// Like [`Client::connect`], but secures connections as `transport` specifies.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub async fn connect_over(
        options: ClientOptions,
        transport: Transport,
    ) -> Result<Self, ClientError> {
        for given in &options.bootstrap {
            let port = given.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
            if !matches!(port, Some(Ok(_))) {
                return Err(ClientError::BadAddress { given: given.clone() });
            }
        }
        let mut attempts_left = options.bootstrap.len();
        let client = Self::unconnected_over(options, transport);
        while let Err(error) = client.refresh(Topics::None, false).await {
            attempts_left = attempts_left.saturating_sub(1);
            // A broker may stop between the handshake and its response, while the others run.
            if attempts_left == 0 || !matches!(error, ClientError::Disconnected { .. }) {
                return Err(error);
            }
        }
        Ok(client)
    }

    /// Creates a client that connects on its first request. The addresses are not checked
    /// beforehand.
    pub fn unconnected(options: ClientOptions) -> Self {
        Self::unconnected_over(options, Transport::default())
    }

    /// Like [`Client::unconnected`], but secures connections as `transport` specifies.
    pub fn unconnected_over(options: ClientOptions, transport: Transport) -> Self {
        Self(Arc::new(ClientInner {
            options,
            transport,
            interceptor: None,
            in_process: None,
            metadata: Mutex::default(),
            connections: Mutex::default(),
            gone: Mutex::default(),
        }))
    }

    /// Creates a client that opens no socket: `interceptor` handles all its requests.
    pub fn in_process(options: ClientOptions, interceptor: Arc<dyn RequestInterceptor>) -> Self {
        Self(Arc::new(ClientInner {
            options,
            transport: Transport::default(),
            interceptor: Some(SharedInterceptor(interceptor)),
            in_process: Some(Mutex::default()),
            metadata: Mutex::default(),
            connections: Mutex::default(),
            gone: Mutex::default(),
        }))
    }

    /// Returns a client with its own connections, initialised with this client's metadata.
    #[must_use]
    pub fn apart(&self) -> Self {
        self.apart_with(self.0.interceptor.clone())
    }

    /// As [`Client::apart`], with an interceptor that handles some of the requests.
    #[must_use]
    pub fn intercepted(&self, interceptor: Arc<dyn RequestInterceptor>) -> Self {
        self.apart_with(Some(SharedInterceptor(interceptor)))
    }

    fn apart_with(&self, interceptor: Option<SharedInterceptor>) -> Self {
        Self(Arc::new(ClientInner {
            options: self.0.options.clone(),
            transport: self.0.transport.clone(),
            interceptor,
            in_process: self.0.in_process.as_ref().map(|_| Mutex::default()),
            metadata: Mutex::new(self.metadata()),
            connections: Mutex::default(),
            gone: Mutex::new(self.gone().clone()),
        }))
    }

    /// Returns the options of this client.
    pub fn options(&self) -> &ClientOptions {
        &self.0.options
    }

    /// Returns the transport settings of this client's connections.
    pub fn transport(&self) -> &Transport {
        &self.0.transport
    }

    /// Returns the metadata as of the last update.
    pub fn metadata(&self) -> Arc<Metadata> {
        Arc::clone(&self.0.metadata.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Requests metadata and stores it. With `create`, brokers that allow it create missing topics.
    ///
    /// # Errors
    /// When no broker responds. A missing topic is not an error: it is listed in
    /// [`Metadata::troubles`].
    pub async fn refresh(
        &self,
        topics: Topics<'_>,
        create: bool,
    ) -> Result<Arc<Metadata>, ClientError> {
        self.refresh_boxed(topics, create).await
    }

    fn refresh_boxed<'a>(
        &'a self,
        topics: Topics<'a>,
        create: bool,
    ) -> BoxedResult<'a, Arc<Metadata>> {
        Box::pin(async move {
            let named = |name: &&str| MetadataRequestTopic {
                name: Some((*name).into()),
                topic_id: Uuid::ZERO,
            };
            let with_id = |id: &Uuid| MetadataRequestTopic { name: None, topic_id: *id };
            let request = MetadataRequest {
                topics: match topics {
                    Topics::None => Some(Vec::new()),
                    Topics::All => None,
                    Topics::Named(names) => Some(names.iter().map(named).collect()),
                    Topics::WithIds(ids) => Some(ids.iter().map(with_id).collect()),
                },
                allow_auto_topic_creation: create,
                ..Default::default()
            };
            let response = self.look_up(&request).await?;
            Refused::check(response.error_code, None)
                .map_err(|rejected| rejected.of("metadata"))?;
            Ok(self.learn(&response, matches!(topics, Topics::All)))
        })
    }

    /// Merges a response into the stored metadata, or replaces the metadata with it.
    pub(crate) fn learn(&self, response: &MetadataResponse, replaces: bool) -> Arc<Metadata> {
        let mut known = self.0.metadata.lock().unwrap_or_else(PoisonError::into_inner);
        let learned =
            if replaces { Metadata::default().learn(response) } else { known.learn(response) };
        *known = Arc::new(learned);
        Arc::clone(&known)
    }

    /// Drops topics from the stored metadata, so that their next use requests them again.
    pub fn forget<T: AsRef<str>>(&self, topics: &[T]) {
        let mut known = self.0.metadata.lock().unwrap_or_else(PoisonError::into_inner);
        let metadata = Arc::make_mut(&mut known);
        for topic in topics {
            metadata.topics.remove(topic.as_ref());
        }
    }

    /// Returns a topic, waiting while it is being created or has no usable metadata yet.
    ///
    /// # Errors
    /// When the topic does not appear within [`ClientOptions::patience`], or the broker returns a
    /// non-retriable error.
    pub async fn topic(&self, name: &str, create: bool) -> Result<Arc<Topic>, ClientError> {
        if let Some(topic) = self.metadata().topic(name) {
            return Ok(Arc::clone(topic));
        }
        let mut timeout = self.patience(format!("topic {name} did not appear"));
        loop {
            match self.look_for_topic(name, create).await {
                Ok(Some(topic)) => return Ok(topic),
                Ok(None) => timeout.wait(None).await?,
                // An error from the broker is final; a failure to reach a broker is retried.
                Err(error) if error.code().is_some() => return Err(error),
                Err(error) => timeout.wait(Some(error)).await?,
            }
        }
    }

    /// Requests a topic once. `None` if it may still appear.
    async fn look_for_topic(
        &self,
        name: &str,
        create: bool,
    ) -> Result<Option<Arc<Topic>>, ClientError> {
        let metadata = self.refresh(Topics::Named(&[name]), create).await?;
        if let Some(topic) = metadata.topic(name) {
            return Ok(Some(Arc::clone(topic)));
        }
        let code = metadata.troubles.get(name).copied().unwrap_or_default();
        // A topic that is created on demand is unknown for a moment.
        let is_missing = code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        let may_come = code.is_retriable() && (create || !is_missing);
        if code.is_none() || may_come {
            return Ok(None);
        }
        let message = is_missing.then(|| format!("there is no topic {name}"));
        Err(Refused { code, message }.of(format!("topic {name}")))
    }

    /// Returns the leader of a partition, waiting while there is none.
    ///
    /// # Errors
    /// When there is no such partition, or it has no leader within [`ClientOptions::patience`].
    pub async fn leader(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<Leader, ClientError> {
        let known = self.topic(topic, false).await?;
        if usize::try_from(partition.0).map_or(true, |index| index >= known.partitions.len()) {
            let (topic, count) = (topic.to_owned(), known.partitions.len());
            return Err(ClientError::NoSuchPartition { topic, partition, count });
        }
        let known = known.partitions.iter().find(|one| one.index == partition);
        let replicas: Vec<String> =
            known.into_iter().flat_map(|one| &one.replicas).map(NodeId::to_string).collect();
        let mut timeout = self.patience(format!(
            "partition {partition} of topic {topic}, with replicas on {}, has no leader",
            replicas.join(", ")
        ));
        loop {
            match self.look_for_leader(topic, partition).await {
                Ok(Some(leader)) => return Ok(leader),
                Ok(None) => timeout.wait(None).await?,
                Err(error) => timeout.wait(Some(error)).await?,
            }
            // If no broker responds, the stored metadata stays as it is.
            if let Err(error) = self.refresh(Topics::Named(&[topic]), false).await
                && !error.is_retriable()
            {
                return Err(error);
            }
        }
    }

    async fn look_for_leader(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<Option<Leader>, ClientError> {
        let Some((node_id, epoch)) = self.metadata().leader(topic, partition) else {
            return Ok(None);
        };
        let connection = self.broker(node_id).await?;
        Ok(Some(Leader { node_id, epoch, connection }))
    }

    /// Returns a connection to a broker from the metadata.
    ///
    /// # Errors
    /// When the broker is unknown or cannot be reached.
    pub async fn broker(&self, node_id: NodeId) -> Result<Arc<Connection>, ClientError> {
        if let Some(connection) = self.in_process_connection(Some(node_id)) {
            return Ok(connection);
        }
        let known = self.metadata();
        match known.brokers.get(&node_id) {
            Some(broker) => self.checked_connection(&broker.address, &known, Some(node_id)).await,
            None => Err(ClientError::Unreachable {
                tried: vec![(
                    format!("node {node_id}"),
                    "it is not a broker of this cluster".into(),
                )],
            }),
        }
    }

    /// Closes the connection to a broker, if there is one. Its requests in flight fail with a
    /// retriable error, and the next request to this broker connects again.
    pub fn disconnect(&self, node_id: NodeId) {
        let metadata = self.metadata();
        let Some(broker) = metadata.brokers.get(&node_id) else { return };
        if let Some(connection) = self.open_connection(&broker.address) {
            connection.close();
        }
    }

    /// Returns a connection to any broker: an open one first, then known brokers, then the
    /// bootstrap ones. Recently unreachable brokers come last. If a broker does not accept soon,
    /// the next one is dialled in parallel.
    ///
    /// # Errors
    /// When no broker can be reached.
    pub async fn any(&self) -> Result<Arc<Connection>, ClientError> {
        if let Some(connection) = self.in_process_connection(None) {
            return Ok(connection);
        }
        if let Some(open) =
            self.addresses().iter().find_map(|address| self.open_connection(address))
        {
            return Ok(open);
        }
        self.dial_any_boxed(self.addresses()).await
    }

    fn dial_any_boxed(&self, addresses: Vec<String>) -> BoxedResult<'_, Arc<Connection>> {
        Box::pin(self.dial_any(addresses))
    }

    async fn dial_any(&self, addresses: Vec<String>) -> Result<Arc<Connection>, ClientError> {
        let mut left = addresses.into_iter();
        let mut dialled = JoinSet::new();
        let mut silent = BTreeSet::new();
        let mut tried = Vec::new();
        loop {
            if let Some(address) = left.next() {
                let client = self.clone();
                silent.insert(address.clone());
                dialled.spawn(async move {
                    let opened = client.connect_to(&address).await;
                    (address, opened)
                });
            }
            let head_start = async {
                match left.len() {
                    0 => std::future::pending().await,
                    _ => sleep(FALLBACK_DIAL_DELAY).await,
                }
            };
            let ended = tokio::select! {
                ended = dialled.join_next() => ended,
                () = head_start => continue,
            };
            // Every address has failed.
            let Some(ended) = ended else { return Err(ClientError::Unreachable { tried }) };
            // A task that panicked returns no result.
            let Ok((address, opened)) = ended else { continue };
            silent.remove(&address);
            match opened {
                Ok(connection) => {
                    silent.iter().for_each(|address| self.record_reachability(address, false));
                    return Ok(connection);
                }
                Err(ClientError::Unreachable { tried: more }) => tried.extend(more),
                Err(error) if error.is_retriable() => tried.push((address, error.to_string())),
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns broker addresses in the order in which to try them.
    fn addresses(&self) -> Vec<String> {
        let metadata = self.metadata();
        // A broker with a degraded disk may reject metadata requests, and is not named controller.
        let controller = metadata.controller.and_then(|id| metadata.brokers.get(&id));
        let others = metadata.brokers.values().filter(|it| Some(it.node_id) != metadata.controller);
        let known = controller.into_iter().chain(others).map(|broker| broker.address.clone());
        let mut addresses: Vec<String> = known.collect();
        for given in &self.0.options.bootstrap {
            if !addresses.contains(given) {
                addresses.push(given.clone());
            }
        }
        let gone = self.gone();
        addresses.sort_by_key(|address| gone.get(address).copied());
        addresses
    }

    fn gone(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.0.gone.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records whether a broker could be reached.
    fn record_reachability(&self, address: &str, is_there: bool) {
        if is_there {
            self.gone().remove(address);
        } else {
            self.gone().insert(address.to_owned(), Instant::now());
        }
    }

    /// Sends a request to any broker. A connection known to be lost is replaced first. If it is
    /// lost during the request, that is an error, since the broker may have carried the request
    /// out.
    ///
    /// # Errors
    /// As [`Connection::ask`].
    pub async fn ask_any<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.any().await?.ask(request).await
    }

    /// Requests leaders or coordinators. A broker whose metadata is outdated closes the connection,
    /// so the request then goes to another one. [`Client::any`] would return to the first whenever
    /// a producer or consumer has reconnected there.
    async fn look_up<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        let (mut connection, mut others) = (self.any().await?, self.addresses());
        loop {
            let error = match connection.ask(request).await {
                Err(error @ ClientError::Disconnected { .. }) if self.0.in_process.is_none() => {
                    error
                }
                result => return result,
            };
            others.retain(|address| address != connection.address());
            connection = self.dial_any_boxed(others.clone()).await.map_err(|_| error)?;
        }
    }

    /// Sends a request to the broker that the metadata names as controller, or to any broker if
    /// there is none or it cannot be reached: brokers forward what only the controller decides.
    ///
    /// # Errors
    /// As [`Connection::ask`].
    pub async fn ask_controller<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        self.controller().await?.ask(request).await
    }

    /// Returns a connection to the broker that [`Client::ask_controller`] uses.
    pub(crate) async fn controller(&self) -> Result<Arc<Connection>, ClientError> {
        let Some(node_id) = self.metadata().controller else { return self.any().await };
        match self.broker(node_id).await {
            Err(ClientError::Unreachable { .. }) => self.any().await,
            reached => reached,
        }
    }

    /// Returns the coordinator of a group, waiting while there is none.
    ///
    /// # Errors
    /// When there is none within [`ClientOptions::patience`].
    pub async fn coordinator(&self, group: &str) -> Result<(NodeId, Arc<Connection>), ClientError> {
        self.coordinator_of(GROUP_KEY_TYPE, group, format!("the coordinator of group {group}"))
            .await
    }

    /// Returns the coordinator of a transactional id, waiting while there is none.
    ///
    /// # Errors
    /// When there is none within [`ClientOptions::patience`].
    pub async fn transaction_coordinator(
        &self,
        id: &str,
    ) -> Result<(NodeId, Arc<Connection>), ClientError> {
        let what = format!("the coordinator of transactional id {id}");
        self.coordinator_of(TRANSACTION_KEY_TYPE, id, what).await
    }

    fn coordinator_of<'a>(
        &'a self,
        key_type: i8,
        key: &'a str,
        what: String,
    ) -> BoxedResult<'a, (NodeId, Arc<Connection>)> {
        Box::pin(async move {
            // Versions before 4 take one key, later ones several.
            let request = FindCoordinatorRequest {
                key: key.into(),
                key_type,
                coordinator_keys: vec![key.into()],
            };
            let mut timeout = self.patience(format!("{what} was not found"));
            loop {
                let response = self.look_up(&request).await?;
                let (node_id, code) = match response.coordinators.first() {
                    Some(one) => (one.node_id, one.error_code),
                    None => (response.node_id, response.error_code),
                };
                match Refused::check(code, None) {
                    Ok(()) => {
                        if !self.metadata().brokers.contains_key(&node_id) {
                            self.refresh(Topics::None, false).await?;
                        }
                        return Ok((node_id, self.broker(node_id).await?));
                    }
                    Err(error) => timeout.wait(Some(error.of(&what))).await?,
                }
            }
        })
    }

    /// Returns the connection to a broker, or to any, if this client has no sockets.
    fn in_process_connection(&self, broker: Option<NodeId>) -> Option<Arc<Connection>> {
        let (known, interceptor) = self.0.in_process.as_ref().zip(self.0.interceptor.as_ref())?;
        let options = &self.0.options.connection;
        let create = || Arc::new(Connection::in_process(broker, options.clone(), interceptor));
        let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
        Some(Arc::clone(known.entry(broker).or_insert_with(create)))
    }

    fn slot(&self, address: &str) -> Arc<ConnectionSlot> {
        let mut slots = self.0.connections.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(slots.entry(address.to_owned()).or_default())
    }

    /// Returns the connection to a broker, if it is open.
    fn open_connection(&self, address: &str) -> Option<Arc<Connection>> {
        let slot = self.slot(address);
        // The slot is locked while another task dials.
        let slot = slot.try_lock().ok()?;
        let connection = slot.as_ref()?;
        if connection.is_lost() {
            self.record_reachability(address, false);
            return None;
        }
        Some(Arc::clone(connection))
    }

    /// Returns a connection to whichever broker of this cluster listens at `address`.
    pub(crate) async fn connect_to(&self, address: &str) -> Result<Arc<Connection>, ClientError> {
        if let Some(connection) = self.in_process_connection(None) {
            return Ok(connection);
        }
        self.checked_connection(address, &self.metadata(), None).await
    }

    /// Returns the connection to an address, if it leads to the cluster of `known` and to `broker`.
    /// Otherwise drops the connection, so that the next attempt resolves the name again.
    async fn checked_connection(
        &self,
        address: &str,
        known: &Metadata,
        broker: Option<NodeId>,
    ) -> Result<Arc<Connection>, ClientError> {
        let slot = self.slot(address);
        let mut slot = slot.lock().await;
        let open = slot.clone().filter(|connection| !connection.is_lost());
        let is_verified = |open: &&Arc<Connection>| {
            broker.is_none() || open.verified_broker.get().copied() == broker
        };
        if let Some(connection) = open.as_ref().filter(is_verified) {
            return Ok(Arc::clone(connection));
        }
        let checked = self.open_and_verify(open, address, known, broker).await;
        self.record_reachability(address, checked.is_ok());
        *slot = checked.as_ref().ok().cloned();
        checked
    }

    fn open_and_verify<'a>(
        &'a self,
        open: Option<Arc<Connection>>,
        address: &'a str,
        known: &'a Metadata,
        broker: Option<NodeId>,
    ) -> BoxedResult<'a, Arc<Connection>> {
        Box::pin(async move {
            let connection = match open {
                Some(connection) => connection,
                None => {
                    let options = self.0.options.connection.clone();
                    let mut opened =
                        Connection::open_over(address, options, &self.0.transport).await?;
                    opened.interceptor.clone_from(&self.0.interceptor);
                    Arc::new(opened)
                }
            };
            match (known.cluster_id.as_deref(), broker) {
                (Some(cluster), Some(broker)) => connection.verify_broker(cluster, broker).await?,
                (Some(cluster), None) => connection.verify_cluster(cluster).await?,
                (None, _) => {}
            }
            Ok(connection)
        })
    }

    pub(crate) fn patience(&self, what: String) -> RetryDeadline {
        let limit = self.0.options.patience;
        RetryDeadline { what, limit, deadline: Instant::now() + limit, backoff: Backoff::default() }
    }
}

/// Retries with backoff until a deadline.
pub(crate) struct RetryDeadline {
    what: String,
    limit: Duration,
    deadline: Instant,
    backoff: Backoff,
}

impl RetryDeadline {
    /// Waits before the next attempt. Returns the error instead if it is final or the time is up.
    pub(crate) async fn wait(&mut self, last: Option<ClientError>) -> Result<(), ClientError> {
        if let Some(error) = last.as_ref().filter(|error| !error.is_retriable()) {
            return Err(error.clone());
        }
        let wait = self.backoff.next_delay();
        if Instant::now() + wait > self.deadline {
            return Err(ClientError::GaveUp {
                what: self.what.clone(),
                after: self.limit,
                last: last.map(|error| error.to_string()),
            });
        }
        sleep(wait).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise every request would wait for a dead broker before trying a live one.
    #[test]
    fn recently_unreachable_brokers_are_tried_last() {
        let client = Client::unconnected(ClientOptions::new("a:1,b:1,c:1"));
        assert_eq!(client.addresses(), ["a:1", "b:1", "c:1"]);
        client.record_reachability("a:1", false);
        assert_eq!(client.addresses(), ["b:1", "c:1", "a:1"]);
        client.record_reachability("b:1", false);
        assert_eq!(client.addresses(), ["c:1", "a:1", "b:1"]);
        assert_eq!(client.apart().addresses(), ["c:1", "a:1", "b:1"]);
        client.record_reachability("a:1", true);
        assert_eq!(client.addresses(), ["a:1", "c:1", "b:1"]);
    }
}
