//! Closes a connection whose client has not read everything.
//!
//! The kernel keeps the responses of a closed socket, where no limit of this node would count them.
//! So the node only ends its side of the stream, and keeps counting the connection and its pinned
//! pages. Such a connection is idle: a new client can take its place.

use std::pin::pin;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_runtime::limits::connection_quotas::{ConnectionPermit, ConnectionPriority};
use milena_runtime::limits::pinned_pages::PinnedPages;
use milena_runtime::limits::response_budget::MIN_COUNTED_BYTES;
use tokio::time::{sleep, timeout};

use super::writer::RESPONSE_TIMEOUT;
use crate::client_stream::ClientStream;

/// Closes the stream once the kernel holds little for it, or discards what it holds.
pub(super) async fn close(mut stream: ClientStream, pins: PinnedPages, permit: &ConnectionPermit) {
    if pins.is_empty() && stream.send_queue_bytes() < MIN_COUNTED_BYTES {
        return;
    }
    stream.shut_down_writes();
    let _idle = permit.mark_idle(ConnectionPriority::Client);
    let read = async {
        // Not even a reset takes pages back from a client on this machine.
        if !pins.is_empty() {
            let _ = stream.closed_or_readable().await;
        }
        let _ = timeout(RESPONSE_TIMEOUT, until_sent(&mut stream)).await;
    };
    permit.unless_evicted(pin!(read)).await;
    if stream.send_queue_bytes() > 0 {
        stream.reset_on_drop();
    }
}

/// Waits until the client has acknowledged everything, or sends a request that nothing will serve.
async fn until_sent(stream: &mut ClientStream) {
    let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
    while stream.send_queue_bytes() > 0 && stream.unread_bytes() == 0 {
        sleep(backoff.next_delay()).await;
    }
}
