//! A client's stream, and the ways in which other tasks can end it.

use std::sync::Arc;

use milena_runtime::request::{ConnectionPeer, ListenerScope};
use milena_runtime::security::SessionWatch;

use crate::client_stream::ClientStream;
use crate::diagnostics::flight_recorder::{ClosableSocket, ConnectionActivity};

pub(super) struct ClientSocket {
    /// Declared before the stream, so that it is dropped before the descriptor can be reused.
    _closable: ClosableSocket,
    pub(super) stream: ClientStream,
    /// Reports the revocation of the client's credentials.
    pub(super) revocation: SessionWatch,
}

impl ClientSocket {
    pub(super) fn new(
        stream: ClientStream,
        peer: &ConnectionPeer,
        activity: &Arc<ConnectionActivity>,
    ) -> Self {
        let descriptor = stream.descriptor().filter(|_| peer.scope != ListenerScope::Controllers);
        Self {
            _closable: ClosableSocket::new(activity, descriptor),
            stream,
            revocation: peer.session.as_ref().map(|it| it.watch()).unwrap_or_default(),
        }
    }
}
