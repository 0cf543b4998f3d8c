//! The server on the partition's leader, behind one lock, and the routes to its clients.
//!
//! A connection's task runs its own requests under the lock. Outputs enter their routes under the
//! same lock, which keeps them in the server's order.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::system::blocking;
use milena_runtime::system::clock::SteadyClock;
use milena_runtime::system::entropy::new_uuid;
use milena_runtime::system::trusted_clock::TrustedClock;
use milena_zookeeper::{Now, Output, Recovered, Round, Server, ServerCounters, ServerSettings};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;

use super::messages::{self, ClientInput};

const POLL_WAIT: Duration = Duration::from_millis(500);
/// A link without a poll for this long is dropped, with its connections.
const LINK_TIMEOUT_MS: u64 = 5000;
/// A poll's response takes no further output once it has this size.
const POLL_BYTES: usize = 1 << 20;

/// Where a connection's output goes. The server's flow control bounds the queue.
pub(super) type Route = UnboundedSender<Output>;

/// The leader's end of another broker's relay.
struct InboundLink {
    route: Route,
    outputs: Arc<tokio::sync::Mutex<UnboundedReceiver<Output>>>,
    polled_at_ms: u64,
}

struct LeaderState {
    server: Server,
    routes: HashMap<u64, Route>,
    links: HashMap<i64, InboundLink>,
}

/// The service during one leadership of this broker.
pub struct Leader {
    /// `None` once the leadership has ended.
    state: Mutex<Option<LeaderState>>,
    has_round: Notify,
    clock: SteadyClock,
    wall: Arc<TrustedClock>,
}

impl Leader {
    pub(super) fn new(
        recovered: Recovered,
        leader_epoch: i32,
        settings: ServerSettings,
        wall: Arc<TrustedClock>,
    ) -> Self {
        let clock = SteadyClock::default();
        let server = Server::new(recovered, leader_epoch, settings, now(clock, &wall));
        let state = LeaderState { server, routes: HashMap::new(), links: HashMap::new() };
        Self { state: Mutex::new(Some(state)), has_round: Notify::new(), clock, wall }
    }

    /// Discards the server with its uncommitted changes, which closes all connections.
    pub(super) fn resign(&self) {
        let Some(LeaderState { server, .. }) = self.state.lock().take() else { return };
        // Freeing a large tree takes a while.
        if tokio::runtime::Handle::try_current().is_ok() {
            drop(blocking::spawn(move || drop(server)));
        }
    }

    /// Reads the server's state; `None` after the leadership.
    pub fn inspect<T>(&self, read: impl FnOnce(&Server) -> T) -> Option<T> {
        self.state.lock().as_ref().map(|state| read(&state.server))
    }

    pub(super) fn counters(&self) -> Option<ServerCounters> {
        self.inspect(Server::counters)
    }

    /// Handles the input of a connection to this node. `route` is needed to open it.
    pub(super) fn handle(&self, connection: u64, input: ClientInput, route: Option<&Route>) {
        self.step(|state, now| state.handle(connection, input, route, now));
    }

    /// Handles inputs from another broker. Malformed ones end its link.
    pub fn handle_relayed(&self, link: i64, inputs: &Bytes) {
        let inputs = messages::read_inputs(inputs);
        self.step(|state, now| {
            let Ok(inputs) = inputs else { return state.drop_link(link) };
            let Some(route) = state.links.get(&link).map(|it| it.route.clone()) else { return };
            for (connection, input) in inputs {
                match input {
                    ClientInput::Frames(it) => state.server.receive_relayed(connection, it, now),
                    input => state.handle(connection, input, Some(&route), now),
                }
            }
        });
    }

    /// Waits briefly for the output of a link, and returns it encoded. A new link does not wait.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER if the link has timed out, or belongs to another leadership.
    pub async fn poll(&self, link: i64, is_new: bool) -> Result<Bytes, ErrorCode> {
        let found = self.step(|state, now| {
            if is_new {
                state.open_link(link);
            }
            let link = state.links.get_mut(&link)?;
            link.polled_at_ms = now.monotonic_ms;
            Some((link.outputs.clone(), state.server.counters()))
        });
        let (outputs, counters) = found.flatten().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        let mut encoded = BytesMut::with_capacity(512);
        messages::write_counters(&counters, &mut encoded);
        let mut outputs = outputs.lock().await;
        if !is_new && let Ok(first) = timeout(POLL_WAIT, outputs.recv()).await {
            messages::write_output(&first.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?, &mut encoded);
            while encoded.len() < POLL_BYTES
                && let Ok(output) = outputs.try_recv()
            {
                messages::write_output(&output, &mut encoded);
            }
        }
        Ok(encoded.freeze())
    }

    pub(super) fn tick(&self) {
        self.step(|state, now| {
            let is_silent =
                |link: &InboundLink| link.polled_at_ms + LINK_TIMEOUT_MS < now.monotonic_ms;
            let silent = state.links.iter().filter(|(_, link)| is_silent(link));
            for link in silent.map(|(id, _)| *id).collect::<Vec<_>>() {
                state.drop_link(link);
            }
            // A tick only deletes nodes, so it stores no time.
            state.server.tick(Now { wall_ms: self.wall.expiry_time().0, ..now });
        });
    }

    /// Waits for records to append.
    pub(super) async fn next_round(&self) -> Round {
        loop {
            if let Some(round) = self.step(|state, now| state.server.take_round(now)).flatten() {
                return round;
            }
            self.has_round.notified().await;
        }
    }

    pub(super) fn commit_round(&self) {
        self.step(|state, now| state.server.commit_round(now));
    }

    /// Changes the state, then routes the outputs and wakes the task that appends.
    fn step<T>(&self, change: impl FnOnce(&mut LeaderState, Now) -> T) -> Option<T> {
        let mut guard = self.state.lock();
        let state = guard.as_mut()?;
        let result = change(state, now(self.clock, &self.wall));
        state.route_outputs();
        let has_round = state.server.has_round();
        drop(guard);
        if has_round {
            self.has_round.notify_one();
        }
        Some(result)
    }
}

impl LeaderState {
    fn handle(&mut self, connection: u64, input: ClientInput, route: Option<&Route>, now: Now) {
        match input {
            ClientInput::Open(client) => {
                let Some(route) = route else { return };
                self.server.close(connection);
                self.routes.insert(connection, route.clone());
                self.server.open(connection, client, new_uuid().0);
            }
            ClientInput::Frames(frames) => self.server.receive(connection, frames, now),
            ClientInput::Sent(bytes) => self.server.report_sent(connection, bytes, now),
            ClientInput::Close => {
                self.routes.remove(&connection);
                self.server.close(connection);
            }
        }
    }

    fn route_outputs(&mut self) {
        while let Some(output) = self.server.next_output() {
            let (connection, is_last) = (output.connection, output.is_last);
            if let Some(route) = self.routes.get(&connection) {
                // A connection that has ended reports that itself.
                let _ = route.send(output);
            }
            if is_last {
                self.routes.remove(&connection);
            }
        }
    }

    fn open_link(&mut self, link: i64) {
        self.drop_link(link);
        let (route, outputs) = unbounded_channel();
        let outputs = Arc::new(tokio::sync::Mutex::new(outputs));
        self.links.insert(link, InboundLink { route, outputs, polled_at_ms: 0 });
    }

    fn drop_link(&mut self, link: i64) {
        let Some(link) = self.links.remove(&link) else { return };
        let relayed = self.routes.iter().filter(|(_, route)| route.same_channel(&link.route));
        let mut connections: Vec<u64> = relayed.map(|(connection, _)| *connection).collect();
        connections.sort();
        for connection in connections {
            self.routes.remove(&connection);
            self.server.close(connection);
        }
    }
}

fn now(clock: SteadyClock, wall: &TrustedClock) -> Now {
    Now { monotonic_ms: clock.now().0, wall_ms: wall.stamp().0 }
}
