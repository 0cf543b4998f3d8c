//! A running node with access control, and requests of any user to it.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread::JoinHandle;
use std::time::Instant;

use bytes::{Buf, Bytes};
use milena_broker::access::{AclOperation, AclResourceType, Principal, Requester};
use milena_broker::api::{
    Broker, ConnectionPeer, ListenerScope, ResponseAction, StartedRequest, dispatch,
};
use milena_broker::server::{Node, NodeEnvironment};
use milena_cluster::controller::{Controller, ControllerDecision};
use milena_protocol::acl::{AclPatternType, AclPermission};
use milena_protocol::api::create_topics::{CreateTopicsRequest, CreateTopicsTopic};
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::header::{RequestHeader, ResponseHeader};
use milena_protocol::api::{Request, request_header_version, response_header_version};
use milena_protocol::codec::{Reader, Writer};
use milena_protocol::ids::Uuid;
use milena_protocol::message::Message;
use milena_protocol::metadata_record::AccessControlEntryRecord;
use milena_runtime::config::Config;
use milena_runtime::system::entropy::new_uuid;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

/// A permission on all resources of a type.
pub type Permission = (AclOperation, AclResourceType);

const SETTINGS: [&str; 8] = [
    "delegation.token.secret.key=secret",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:admin",
    "listeners=PLAINTEXT://127.0.0.1:0",
    "http.listeners=",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];

/// A running node on which only `admin` has permissions.
pub struct RunningNode {
    pub broker: Arc<Broker>,
    runtime: Arc<Runtime>,
    /// The thread that serves, and the sender whose drop ends it.
    serving: Option<(JoinHandle<()>, oneshot::Sender<()>)>,
    _directory: tempfile::TempDir,
}

impl Drop for RunningNode {
    /// A node that outlived its test would take CPU time from the others.
    fn drop(&mut self) {
        if let Some((thread, end)) = self.serving.take() {
            drop(end);
            let _ = thread.join();
        }
        self.broker.controllers.local.stop();
    }
}

impl RunningNode {
    pub fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let data = format!("log.dirs={}", directory.path().display());
        let config = Config::from_settings(&[&SETTINGS[..], &[data.as_str()]].concat()).unwrap();
        let runtime = Arc::new(Builder::new_multi_thread().enable_all().build().unwrap());
        // The directory may go before the node.
        let environment = NodeEnvironment { end: Arc::new(|| {}), ..NodeEnvironment::real() };
        let node = runtime.block_on(Node::start_on(environment, config, Instant::now())).unwrap();
        let broker = node.broker().clone();
        let (ready, is_ready) = channel();
        let serving = runtime.clone();
        let (end, ended) = oneshot::channel();
        let thread = std::thread::spawn(move || {
            serving.block_on(async {
                tokio::select! {
                    _ = node.serve_until(pending, |_| ready.send(()).unwrap()) => {}
                    _ = ended => {}
                }
            });
        });
        is_ready.recv().unwrap();
        Self { broker, runtime, serving: Some((thread, end)), _directory: directory }
    }

    pub fn user(&self, name: &str) -> Client<'_> {
        let address: SocketAddr = "127.0.0.1:9".parse().unwrap();
        let listener = "PLAINTEXT".into();
        let peer = ConnectionPeer::anonymous(listener, ListenerScope::All, address, address);
        let requester = Requester { principal: Principal::user(name), address: address.ip() };
        Client { node: self, peer: Arc::new(ConnectionPeer { requester, ..peer }) }
    }

    pub fn admin(&self) -> Client<'_> {
        self.user("admin")
    }

    /// Creates topics with one replica of each partition, and returns their ids.
    pub fn create_topics(&self, names: &[&str], partitions: i32) -> Vec<Uuid> {
        let topics = names.iter().map(|name| new_topic(name, partitions)).collect();
        let request = CreateTopicsRequest { topics, timeout_ms: 10_000, validate_only: false };
        let created = self.admin().ask(7, &request).topics;
        assert!(created.iter().all(|topic| topic.error_code.is_none()), "{created:?}");
        created.iter().map(|topic| topic.topic_id).collect()
    }

    /// Creates the topics of the coordinators, as the first client that looks for them does.
    pub fn begin_coordinators(&self) {
        for key_type in [0, 1] {
            let coordinator_keys = vec!["any".into()];
            let request =
                FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
            let found = self.admin().ask(4, &request);
            assert!(found.coordinators[0].error_code.is_none(), "{found:?}");
        }
    }

    /// Grants a user permissions, and waits until they are in force.
    pub fn allow(&self, user: &str, permissions: &[Permission]) {
        let name = |resource_type| match resource_type {
            AclResourceType::Cluster => "kafka-cluster",
            _ => "*",
        };
        let entry = |permission: &Permission| entry(user, *permission, name(permission.1));
        self.create(permissions.iter().map(entry).collect());
    }

    pub fn allow_on(&self, user: &str, operation: AclOperation, topic: &str) {
        self.create(vec![entry(user, (operation, AclResourceType::Topic), topic)]);
    }

    fn create(&self, entries: Vec<AccessControlEntryRecord>) {
        let records = entries.into_iter().map(Into::into).collect();
        let add = move |_: &Controller, _| ControllerDecision { records, response: () };
        self.runtime.block_on(self.broker.controllers.local.call(add)).unwrap();
    }
}

pub fn new_topic(name: &str, num_partitions: i32) -> CreateTopicsTopic {
    let name = name.into();
    CreateTopicsTopic { name, num_partitions, replication_factor: 1, ..Default::default() }
}

/// Builds an ACL that allows an operation.
fn entry(
    user: &str,
    (operation, resource_type): Permission,
    name: &str,
) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: new_uuid(),
        resource_type: resource_type.code(),
        resource_name: name.into(),
        pattern_type: AclPatternType::Literal.code(),
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: operation.code(),
        permission_type: AclPermission::Allow.code(),
    }
}

/// A user with a connection of its own.
pub struct Client<'a> {
    node: &'a RunningNode,
    peer: Arc<ConnectionPeer>,
}

impl Client<'_> {
    /// Sends a request along the same path as one from a socket, and returns the response.
    pub fn ask<R: Request>(&self, version: i16, request: &R) -> R::Response {
        let response = self.try_ask(version, request);
        response.unwrap_or_else(|| panic!("{:?} closes the connection", R::KEY))
    }

    /// As [`Client::ask`]; `None` if the connection closes or there is no response.
    pub fn try_ask<R: Request>(&self, version: i16, request: &R) -> Option<R::Response> {
        let response = self.send(frame(version, request))?;
        let mut reader = Reader::new(response);
        ResponseHeader::read(&mut reader, response_header_version::<R>(version)).unwrap();
        Some(R::Response::read(&mut reader, version).unwrap())
    }

    /// Sends a frame and returns the response without its length prefix; `None` if the connection
    /// closes.
    pub fn send(&self, frame: Bytes) -> Option<Bytes> {
        let mut response: Bytes = match self.dispatch(frame) {
            ResponseAction::SendWhole(frame, _) => frame.freeze(),
            ResponseAction::Send(chunks) | ResponseAction::SendFiles(chunks, ..) => {
                chunks.concat().into()
            }
            _ => return None,
        };
        response.advance(4);
        Some(response)
    }

    /// Returns what the connection would get to send.
    pub fn dispatch(&self, frame: Bytes) -> ResponseAction {
        let request = dispatch::read_header(&self.peer, frame).unwrap();
        self.node.runtime.block_on(async {
            match dispatch::start(&self.node.broker, request) {
                Ok(StartedRequest::Done(response)) => response,
                Ok(StartedRequest::Produce(later) | StartedRequest::Other(later)) => later.await,
                Err(error) => ResponseAction::Close(error),
            }
        })
    }
}

/// Encodes a request with its header, without the length prefix.
pub fn frame<R: Request>(version: i16, request: &R) -> Bytes {
    let mut writer = Writer::new();
    let header = RequestHeader {
        api_key: R::NUMBER,
        api_version: version,
        correlation_id: 1,
        client_id: Some("permissions".into()),
    };
    header.write(&mut writer, request_header_version::<R>(version));
    request.write(&mut writer, version);
    writer.into_bytes().unwrap()
}
