//! Accepts ZooKeeper clients. They count towards the node's connection limits.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use milena_client::tcp::TcpStream;
use milena_runtime::limits::connection_quotas::DISPLACED;
use milena_runtime::limits::memory_plan::{MemoryPart, SocketLimits};
use milena_runtime::system::log_suppressor::LogSuppressor;
use milena_runtime::system::{descriptors, retries, tasks};
use milena_zookeeper::Client;
use tokio::time::{Instant, sleep, timeout_at};

use super::admission::AdmissionError;
use super::listener::BoundListener;
use super::rejected_clients::RejectedClients;
use crate::broker::Broker;
use crate::client_stream::{ClientStream, TlsServerStream};
use crate::services::zookeeper::connection::{self, NewConnection};

/// The name of these listeners in logs and audit events.
pub const LISTENER_NAME: &str = "ZOOKEEPER";
/// The time for the TLS handshake and the first frame together.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Accepts connections until the runtime shuts down.
pub async fn accept(
    broker: Arc<Broker>,
    mut bound: BoundListener,
    is_encrypted: bool,
) -> io::Result<()> {
    let listener = bound.listener()?;
    let (rejected, mut failures) = (Arc::new(RejectedClients::default()), LogSuppressor::default());
    loop {
        let (stream, remote) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                if failures.is_news() {
                    warn!(%error, listener = LISTENER_NAME, "cannot accept connections");
                }
                if descriptors::are_exhausted(&error) {
                    broker.limits.connections().close_one();
                }
                sleep(retries::ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(permit) = broker.limits.connections().enter(&bound.name, remote.ip(), false).await
        else {
            broker.metrics.connection_refused();
            rejected.record_rejection(
                &broker.metrics,
                remote,
                LISTENER_NAME,
                &"max.connections.per.ip is reached",
            );
            continue;
        };
        let (broker, rejected) = (broker.clone(), rejected.clone());
        tasks::spawn(async move {
            let connections = &broker.zookeeper.traffic.connections;
            connections.fetch_add(1, Relaxed);
            let served =
                permit.unless_evicted(pin!(serve(&broker, stream, remote, is_encrypted))).await;
            if let Err(cause) = served.unwrap_or_else(|| Err(DISPLACED.to_owned())) {
                rejected.record_rejection(&broker.metrics, remote, LISTENER_NAME, &cause);
            }
            connections.fetch_sub(1, Relaxed);
            drop(permit);
        });
    }
}

/// Serves a client. An error is a cause that the operator should see.
async fn serve(
    broker: &Broker,
    stream: TcpStream,
    address: SocketAddr,
    is_encrypted: bool,
) -> Result<(), String> {
    let _ = stream.set_nodelay(true);
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
    let security = &broker.config.zookeeper_security;
    let (mut subject, mut credential) = (None, None);
    let mut stream = match security.tls.as_ref().filter(|_| is_encrypted) {
        None => ClientStream::Plain(stream),
        Some(tls) => {
            // Boxed, so that the task of every connection need not have room for the handshake.
            let handshake = Box::pin(TlsServerStream::accept(stream, |_| tls.clone()));
            let stream = match timeout_at(deadline, handshake).await {
                Ok(Ok(stream)) => Box::new(stream),
                Ok(Err(error)) => {
                    let cause = format!("the TLS handshake failed: {error}");
                    AdmissionError::Tls(error).audit(broker.guard(LISTENER_NAME, address.ip()));
                    return Err(cause);
                }
                Err(_) => return Err(AdmissionError::TimedOut.to_string()),
            };
            subject = stream.client_subject();
            credential = stream.client_chain().map(|it| security.certificate_credential(it));
            ClientStream::Tls(stream)
        }
    };
    let own = broker.zookeeper.traffic.connections.load(Relaxed);
    let open = usize::try_from(own).unwrap_or(0) + broker.metrics.connections();
    stream.limit_buffers(SocketLimits::new(MemoryPart::Sockets.bytes(), open));
    let session = broker.security.sessions.open(credential);
    let revocation = session.as_ref().map(|session| session.watch()).unwrap_or_default();
    let client = Client { address, subject };
    let new = NewConnection { stream, client, revocation, deadline };
    connection::serve(&broker.zookeeper, &broker.config, broker.limits.requests(), new).await
}
