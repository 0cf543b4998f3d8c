//! A client's stream, and the ways in which other tasks can end it.

use std::sync::Arc;

use milena_runtime::limits::pinned_pages::PinnedPages;
use milena_runtime::request::{ConnectionPeer, ListenerScope};
use milena_runtime::security::SessionWatch;

use crate::client_stream::ClientStream;
use crate::diagnostics::flight_recorder::{ClosableSocket, ConnectionActivity};

pub(super) struct ClientSocket {
    /// Declared before the stream, so that it is dropped before the descriptor can be reused.
    _closable: ClosableSocket,
    pub(super) stream: ClientStream,
    /// The page cache that responses may have pinned since the client last caught up.
    pub(super) pins: PinnedPages,
    /// Reports the revocation of the client's credentials.
    pub(super) revocation: SessionWatch,
}

impl ClientSocket {
    pub(super) fn new(
        stream: ClientStream,
        pins: PinnedPages,
        peer: &ConnectionPeer,
        activity: &Arc<ConnectionActivity>,
    ) -> Self {
        let descriptor = stream.descriptor().filter(|_| peer.scope != ListenerScope::Controllers);
        Self {
            _closable: ClosableSocket::new(activity, descriptor),
            stream,
            pins,
            revocation: peer.session.as_ref().map(|it| it.watch()).unwrap_or_default(),
        }
    }

    /// Notes a request. If the client has received all responses before it, it has read them too.
    #[inline]
    pub(super) fn note_request(&mut self) {
        if !self.pins.is_empty() && self.stream.send_queue_bytes() == 0 {
            self.pins.release();
        }
    }
}
