//! Relays this broker's ZooKeeper clients to the leader.

use std::collections::HashMap;
use std::convert::Infallible;

use bytes::{Bytes, BytesMut};
use milena_client::connection::Connection;
use milena_protocol::api::relay_zookeeper::RelayZooKeeperRequest;
use milena_protocol::ids::NodeId;
use milena_replication::peers::BrokerConnector;
use milena_runtime::system::entropy::random_u64;
use milena_zookeeper::ServerCounters;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::leader::Route;
use super::messages::{self, ClientInput};

/// A request takes no further input once it has this size.
const REQUEST_BYTES: usize = 512 << 10;

#[derive(Default)]
struct RelayState {
    routes: HashMap<u64, Route>,
    /// Encoded inputs, one buffer for each request. The clients' flow control bounds them.
    inputs: Vec<BytesMut>,
    counters: ServerCounters,
}

/// An open link to the leader.
pub(super) struct Relay {
    link: i64,
    for_inputs: Connection,
    for_polls: Connection,
    /// `None` once the link has ended.
    state: Mutex<Option<RelayState>>,
    has_inputs: Notify,
}

impl Relay {
    /// Opens a link. Fails while the leader is still loading.
    pub async fn open(connector: &BrokerConnector, leader: NodeId) -> Result<Self, String> {
        let dialed = tokio::try_join!(connector.dial(leader), connector.dial(leader));
        let (for_inputs, for_polls) = dialed.map_err(|error| error.to_string())?;
        let relay = Self {
            link: random_u64().cast_signed(),
            for_inputs,
            for_polls,
            state: Mutex::new(Some(RelayState::default())),
            has_inputs: Notify::new(),
        };
        relay.poll(true).await?;
        Ok(relay)
    }

    /// Carries inputs and outputs until the link fails, and returns the cause.
    pub async fn run(&self) -> String {
        let Err(cause) = tokio::select! {
            failed = self.send_inputs() => failed,
            failed = self.receive_outputs() => failed,
        };
        cause
    }

    pub fn close(&self) {
        *self.state.lock() = None;
    }

    /// Returns the leader's counters as of the latest poll.
    pub fn counters(&self) -> Option<ServerCounters> {
        self.state.lock().as_ref().map(|state| state.counters)
    }

    /// Queues a connection's input. `route` is needed to open it.
    pub fn handle(&self, connection: u64, input: &ClientInput, route: Option<&Route>) {
        let mut guard = self.state.lock();
        let Some(state) = guard.as_mut() else { return };
        state.routes.extend(route.map(|route| (connection, route.clone())));
        if matches!(input, ClientInput::Close) {
            state.routes.remove(&connection);
        }
        let mut buffer = state.inputs.pop_if(|it| it.len() < REQUEST_BYTES).unwrap_or_default();
        messages::write_input(connection, input, &mut buffer);
        state.inputs.push(buffer);
        drop(guard);
        self.has_inputs.notify_one();
    }

    async fn send_inputs(&self) -> Result<Infallible, String> {
        loop {
            self.has_inputs.notified().await;
            // The other connections that are ready add their input first, so they share a request.
            milena_runtime::system::tasks::yield_now().await;
            let queued = self.state.lock().as_mut().map(|it| std::mem::take(&mut it.inputs));
            for inputs in queued.unwrap_or_default() {
                let request = self.request(false, inputs.freeze());
                let written = self.for_inputs.submit_unanswered(&request, 0);
                let written = written.map_err(|error| error.to_string())?;
                written.wait().await.map_err(|error| error.to_string())?;
            }
        }
    }

    async fn receive_outputs(&self) -> Result<Infallible, String> {
        loop {
            self.poll(false).await?;
            if self.for_inputs.is_lost() || self.for_polls.is_lost() {
                return Err("a connection was closed, or must authenticate again".to_owned());
            }
        }
    }

    async fn poll(&self, is_new: bool) -> Result<(), String> {
        let response = self.for_polls.submit(&self.request(is_new, Bytes::new()), 0);
        let response = response.map_err(|error| error.to_string())?;
        let response = response.wait().await.map_err(|error| error.to_string())?;
        if !response.error_code.is_none() {
            return Err(response.error_code.to_string());
        }
        let decoded = messages::read_outputs(&response.outputs);
        let (counters, outputs) = decoded.map_err(|error| error.to_string())?;
        if let Some(state) = self.state.lock().as_mut() {
            state.counters = counters;
            for output in outputs {
                if let Some(route) = state.routes.get(&output.connection) {
                    // A connection that has ended reports that itself.
                    let _ = route.send(output);
                }
            }
        }
        Ok(())
    }

    fn request(&self, is_new: bool, inputs: Bytes) -> RelayZooKeeperRequest {
        RelayZooKeeperRequest { link: self.link, is_new, inputs }
    }
}
