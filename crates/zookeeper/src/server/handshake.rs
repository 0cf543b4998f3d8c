//! The first frame of a connection, which opens or resumes a session.
//!
//! Its response always waits for a new round. Clients give up their locks when they hear that a
//! session has expired, and a deposed leader does not know the sessions of its successor.

use super::state::Server;
use crate::log::Entry;
use crate::sessions::SessionTerms;
use crate::wire::{ConnectRequest, ConnectResponse, PASSWORD_BYTES};

/// The limit on sessions. A snapshot writes all of them into one record.
const MAX_SESSIONS: usize = 100_000;

impl Server {
    pub(super) fn handshake(&mut self, connection: u64, frame: &[u8]) {
        let request = ConnectRequest::decode(frame).ok().filter(|request| {
            let has_capacity = request.session_id != 0 || self.sessions.count() < MAX_SESSIONS;
            has_capacity && request.last_zxid_seen <= self.zxids.latest
        });
        // Without a response, the client tries another server and keeps its session.
        let Some(request) = request else { return self.hang_up(connection) };
        let session = self.attach_session(connection, &request);
        let expired = (0, SessionTerms { timeout_ms: 0, password: [0; PASSWORD_BYTES] });
        let (session_id, SessionTerms { timeout_ms, password }) = session.unwrap_or(expired);
        let read_only = request.read_only.map(|_| false);
        let response = ConnectResponse { timeout_ms, session_id, password, read_only };
        let round = self.journal.demand_round();
        self.outboxes.push(connection, round, 4 + frame.len(), |out| response.encode(out));
        if session.is_none() {
            self.hang_up(connection);
        }
    }

    /// Returns the connection's session, or `None` if the requested one cannot be resumed.
    fn attach_session(
        &mut self,
        connection: u64,
        request: &ConnectRequest<'_>,
    ) -> Option<(i64, SessionTerms)> {
        let timeout_ms = request.timeout_ms.min(self.settings.max_session_timeout_ms);
        let timeout_ms = timeout_ms.max(self.settings.min_session_timeout_ms);
        let (id, terms) = if request.session_id == 0 {
            let password = self.connections.get(&connection)?.new_password;
            let (id, terms) = (self.zxids.latest + 1, SessionTerms { timeout_ms, password });
            Entry::Session(id, terms).write(self.journal.begin_operation(self.zxids.latest));
            self.zxids.latest = id;
            (id, terms)
        } else {
            (request.session_id, self.resume(request, timeout_ms)?)
        };
        self.sessions.insert(id, terms, Some(connection), 0);
        self.connections.get_mut(&connection)?.session = Some(id);
        Some((id, terms))
    }

    fn resume(&mut self, request: &ConnectRequest<'_>, timeout_ms: i32) -> Option<SessionTerms> {
        let id = request.session_id;
        let session = self.sessions.get(id).filter(|it| it.terms.accepts(request.password))?;
        let before = session.terms;
        if let Some(former) = session.connection {
            self.hang_up(former);
        }
        // After an unclean election, this client may believe in a lock that the log has lost.
        if self.zxids.is_lost(request.last_zxid_seen) {
            self.end_session(id);
            return None;
        }
        let terms = SessionTerms { timeout_ms, ..before };
        if terms != before {
            Entry::Session(id, terms).write(self.journal.begin_operation(self.zxids.latest));
        }
        Some(terms)
    }
}
