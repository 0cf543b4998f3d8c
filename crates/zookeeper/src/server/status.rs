//! What operators see of a server. It may include changes that are not committed yet.

use std::net::SocketAddr;

use super::state::Server;

/// The size of a server's state, and its activity since it began to lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerCounters {
    /// The zxid up to which all changes are committed; -1 before the first commit.
    pub zxid: i64,
    /// The nodes of the tree, including the four reserved ones.
    pub nodes: u64,
    pub ephemeral_nodes: u64,
    pub tree_bytes: u64,
    /// The sessions, connected or not.
    pub sessions: u64,
    /// The pairs of a connection and a path that it watches.
    pub watches: u64,
    /// How long the current round has been waiting for its commit, as of the latest input.
    pub commit_wait_ms: u64,
    /// The transactions that were applied.
    pub writes: u64,
    pub expired_sessions: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionSummary {
    /// Its id, which is the `ephemeral_owner` of its nodes.
    pub id: i64,
    pub timeout_ms: i32,
    /// The client's address; `None` while it is disconnected.
    pub address: Option<SocketAddr>,
    /// The authenticated identities as `scheme:user`.
    pub identities: Vec<String>,
}

impl Server {
    /// Returns the counters, in constant time.
    pub fn counters(&self) -> ServerCounters {
        ServerCounters {
            zxid: self.journal.committed_zxid,
            nodes: self.tree.node_count() as u64,
            ephemeral_nodes: self.tree.ephemeral_count() as u64,
            tree_bytes: self.tree.memory_bytes() as u64,
            sessions: self.sessions.count() as u64,
            watches: self.watches.count() as u64,
            commit_wait_ms: self.journal.commit_wait_ms(self.now.monotonic_ms),
            writes: self.write_count,
            expired_sessions: self.expired_session_count,
        }
    }

    /// Returns the sessions, oldest first.
    pub fn sessions(&self) -> impl Iterator<Item = SessionSummary> {
        self.sessions.iter().map(|(id, session)| {
            let connection = session.connection.and_then(|id| self.connections.get(&id));
            let users = connection.into_iter().flat_map(|it| it.identities.users());
            let users = users.filter(|(scheme, _)| matches!(*scheme, "digest" | "x509"));
            SessionSummary {
                id,
                timeout_ms: session.terms.timeout_ms,
                address: connection.map(|connection| connection.address),
                identities: users.map(|(scheme, user)| format!("{scheme}:{user}")).collect(),
            }
        })
    }

    /// Returns the path, czxid and ctime of each ephemeral node of a session, ordered by path.
    pub fn ephemeral_nodes(&self, session: i64) -> impl Iterator<Item = (&str, i64, i64)> {
        self.tree.ephemerals(session).filter_map(|path| {
            let node = self.tree.node(path)?;
            Some((&**path, node.czxid, node.ctime))
        })
    }
}
