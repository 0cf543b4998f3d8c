//! When a connection is replaced because the client has a new key.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use milena_auth::tls::LiveIdentity;

/// Connections retire in this many groups, so that their TLS handshakes do not all come at once.
const GROUPS: u32 = 16;
/// The time between two groups. The last one retires after 1.5 s.
const GROUP_INTERVAL: Duration = Duration::from_millis(100);

/// Follows the identity with which a connection was opened.
#[derive(Debug)]
pub(crate) struct Retirement {
    identity: Arc<LiveIdentity>,
    opened_at: Instant,
    delay: Duration,
}

impl Retirement {
    /// Call it before the TLS handshake, so that no change of the key is missed.
    pub(crate) fn new(identity: &Arc<LiveIdentity>) -> Self {
        static OPENED: AtomicU32 = AtomicU32::new(0);
        // The factor keeps connections that were opened one after the other far apart.
        let group = OPENED.fetch_add(7, Ordering::Relaxed) % GROUPS;
        let delay = GROUP_INTERVAL * group;
        Self { identity: Arc::clone(identity), opened_at: Instant::now(), delay }
    }

    pub(crate) fn is_due(&self) -> bool {
        let retired_at = self.identity.retired_at();
        retired_at.is_some_and(|at| at >= self.opened_at && at.elapsed() >= self.delay)
    }
}
