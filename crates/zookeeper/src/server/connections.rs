//! Opens and closes connections, and dispatches their requests in order.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::state::{Caller, Client, Connection, Now, Server, is_planted};
use crate::acl::Identities;
use crate::log::FOLLOWER_LEASE_MS;
use crate::outboxes::Output;
use crate::wire::{
    DecodeError, ErrorCode, MAX_FRAME_BYTES, PASSWORD_BYTES, Request, RequestHeader, Response,
    ResponseHeader, frame_length,
};

impl Server {
    /// Adds a connection under an id that was never used. `new_password` must be random.
    pub fn open(&mut self, connection: u64, client: Client, new_password: [u8; PASSWORD_BYTES]) {
        let Client { address, subject } = client;
        let identities = Arc::new(Identities::new(address.ip(), subject));
        let (session, input, has_yielded) = (None, VecDeque::new(), false);
        let state = Connection { address, identities, new_password, session, input, has_yielded };
        self.connections.insert(connection, state);
        self.outboxes.open(connection);
    }

    /// Handles whole frames from a connection, and renews its session. Frames of a closed
    /// connection are ignored.
    ///
    /// The driver must limit the bytes that no [`Output`] has reported as completed.
    pub fn receive(&mut self, connection: u64, frames: Bytes, now: Now) {
        self.set_time(now);
        let Some(state) = self.connections.get_mut(&connection) else { return };
        if let Some(session) = state.session {
            self.sessions.renew(session);
        }
        state.input.push_back(frames);
        self.process_input(connection);
    }

    /// As [`Self::receive`], for a connection whose next reads a follower may serve.
    pub fn receive_relayed(&mut self, connection: u64, frames: Bytes, now: Now) {
        self.receive(connection, frames, now);
        if let Some(session) = self.connections.get(&connection).and_then(|it| it.session) {
            self.sessions.renew_with_grace(session, FOLLOWER_LEASE_MS);
        }
    }

    /// Reports that bytes of earlier outputs were written to the socket.
    pub fn report_sent(&mut self, connection: u64, bytes: usize, now: Now) {
        self.set_time(now);
        // The pings of a client that is busy reading may not reach this server.
        let state = self.connections.get(&connection).filter(|state| !state.input.is_empty());
        state.and_then(|it| it.session).into_iter().for_each(|it| self.sessions.renew(it));
        self.outboxes.report_sent(connection, bytes);
        self.process_input(connection);
    }

    /// Forgets a connection that has ended. Its session stays until it expires.
    pub fn close(&mut self, connection: u64) {
        self.hang_up(connection);
        self.outboxes.remove(connection);
    }

    /// Returns bytes that may be sent now.
    pub fn next_output(&mut self) -> Option<Output> {
        self.outboxes.pop()
    }

    /// Stops serving a connection, and closes it after what is queued for it.
    pub(super) fn hang_up(&mut self, connection: u64) {
        if let Some(state) = self.connections.remove(&connection) {
            state.session.into_iter().for_each(|session| self.sessions.detach(session));
            self.watches.remove_connection(connection);
        }
        self.outboxes.finish(connection);
    }

    /// Closes the connections that read too slowly for all unsent bytes to stay within their limit.
    pub(super) fn evict_slow_readers(&mut self) {
        while let Some(connection) = self.outboxes.evict(self.settings.max_backlog_bytes) {
            self.hang_up(connection);
        }
    }

    /// Holds back a connection's further requests until a later round. The driver has one lock for
    /// all clients, which a pipeline of costly requests with small responses would hold for long.
    pub(super) fn yield_turn(&mut self, connection: u64) {
        if let Some(state) = self.connections.get_mut(&connection) {
            state.has_yielded = true;
            self.yielded.push_back(connection);
            self.journal.demand_round();
        }
    }

    /// Continues with the requests of the connection that has yielded for the longest time.
    pub(super) fn resume_yielded(&mut self) {
        let Some(connection) = self.yielded.pop_front() else { return };
        if let Some(state) = self.connections.get_mut(&connection) {
            state.has_yielded = false;
            // Its pings may be queued behind the costly requests.
            state.session.into_iter().for_each(|session| self.sessions.renew(session));
            self.process_input(connection);
        }
        if !self.yielded.is_empty() {
            self.journal.demand_round();
        }
    }

    fn process_input(&mut self, connection: u64) {
        while !self.outboxes.is_full(connection) {
            let state = self.connections.get_mut(&connection).filter(|it| !it.has_yielded);
            let Some(state) = state else { return };
            let Some(frames) = state.input.front_mut() else { return };
            let length = frame_length(frames, MAX_FRAME_BYTES).ok().flatten();
            let Some(length) = length.filter(|length| 4 + length <= frames.len()) else {
                return self.hang_up(connection);
            };
            frames.advance(4);
            let frame = frames.split_to(length);
            if frames.is_empty() {
                state.input.pop_front();
            }
            match (state.session, RequestHeader::decode(&frame)) {
                (None, _) => self.handshake(connection, &frame),
                (Some(_), Err(_)) => self.hang_up(connection),
                (Some(session), Ok((RequestHeader { xid, opcode }, body))) => {
                    let (identities, frame_bytes) = (state.identities.clone(), 4 + length);
                    let caller = Caller { connection, session, identities, xid, frame_bytes };
                    self.dispatch(&caller, Request::decode(opcode, body));
                }
            }
            self.evict_slow_readers();
        }
    }

    fn dispatch(&mut self, caller: &Caller, request: Result<Request<'_>, DecodeError>) {
        let request = match request {
            Ok(request) => request,
            Err(DecodeError::UnknownOpcode(_)) => {
                return self.reject_and_close(caller, -1, ErrorCode::Unimplemented);
            }
            Err(_) => return self.respond_to_read(caller, 0, Err(ErrorCode::Marshalling)),
        };
        match &request {
            Request::Create(_)
            | Request::Delete { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. }
            | Request::Check { .. } => self.write(caller, &request),
            Request::Multi(operations) => self.write_multi(caller, operations),
            Request::Import { path, data, acl, stat } => {
                self.import(caller, path, *data, acl, stat);
            }
            Request::Exists { path, .. }
            | Request::GetData { path, .. }
            | Request::GetChildren { path, .. }
            | Request::GetChildren2 { path, .. } => self.read_node(caller, path, &request),
            Request::GetAcl { path } => self.read_acl(caller, path),
            Request::GetAllChildrenNumber { path } => self.count_descendants(caller, path),
            Request::GetEphemerals { prefix } => self.list_ephemerals(caller, prefix),
            Request::MultiRead(operations) => self.read_multi(caller, operations),
            Request::AddWatch { path, recursive } => self.add_watch(caller, path, *recursive),
            Request::CheckWatches { path, kind } => self.find_watches(caller, path, *kind, false),
            Request::RemoveWatches { path, kind } => self.find_watches(caller, path, *kind, true),
            Request::SetWatches(watches) => self.restore_watches(caller, watches),
            Request::Ping => self.respond_to_read(caller, 0, Ok(Response::Empty)),
            Request::Sync { path } if is_planted!(self, SyncWithoutRound) => {
                self.respond_to_read(caller, 0, Ok(Response::Path(path)));
            }
            Request::Sync { path } => self.respond_after_commit(caller, Ok(Response::Path(path))),
            Request::Auth { scheme, credential } => self.authenticate(caller, scheme, credential),
            Request::Sasl { .. } => self.reject_and_close(caller, 0, ErrorCode::AuthFailed),
            Request::WhoAmI => {
                let users = caller.identities.users();
                let users = users.iter().map(|(scheme, user)| (*scheme, user.as_str())).collect();
                self.respond_to_read(caller, 0, Ok(Response::Identities(users)));
            }
            Request::Reconfig => self.respond_to_read(caller, 0, Err(ErrorCode::ReconfigDisabled)),
            Request::CloseSession => {
                self.end_session(caller.session);
                self.respond_after_commit(caller, Ok(Response::Empty));
                self.hang_up(caller.connection);
            }
        }
    }

    fn authenticate(&mut self, caller: &Caller, scheme: &str, credential: &[u8]) {
        let Some(state) = self.connections.get_mut(&caller.connection) else { return };
        let super_digest = self.settings.super_digest.as_deref();
        match Arc::make_mut(&mut state.identities).add(scheme, credential, super_digest) {
            Ok(()) => {
                // Clients take any response as a sign that their session is alive.
                let (round, _) = self.read_barrier(caller.connection, 0);
                caller.respond(&mut self.outboxes, (round, 0), Ok(Response::Empty));
            }
            Err(error) => self.reject_and_close(caller, 0, error),
        }
    }

    fn reject_and_close(&mut self, caller: &Caller, zxid: i64, error: ErrorCode) {
        let header = ResponseHeader { xid: caller.xid, zxid, error: Some(error) };
        self.outboxes.push(caller.connection, 0, caller.frame_bytes, |out| header.encode(out));
        self.hang_up(caller.connection);
    }
}
