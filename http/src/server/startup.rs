//! Serves HTTP while the node starts: `/healthz` succeeds, and everything else is unavailable.
//!
//! A new node waits for its cluster before it has anything else to serve. Without a response an
//! orchestrator would restart it meanwhile.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::IntoResponse;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use milena_broker::admission::RejectedClients;
use milena_broker::server::BoundHttpListener;
use milena_runtime::config::{Config, ListenerSecurity};
use milena_runtime::system::retries::ACCEPT_PAUSE;
use milena_runtime::system::tasks;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::context::connection::LISTENER;
use crate::context::error::Failure;
use crate::monitoring::probes;
use crate::server::tls::{self, HttpStream, OpenError};

/// If startup finishes within this time, the first connections are left to the real server.
const DELAY: Duration = Duration::from_millis(250);
/// The number of connections that a listener serves at a time; further ones wait.
const MAX_CONNECTIONS: usize = 64;
/// How long a connection is served.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a request head, in bytes.
const BUFFER_BYTES: usize = 16 << 10;

/// A temporary server that accepts connections until it is dropped.
#[derive(Debug)]
pub struct StartupServer {
    _listeners: JoinSet<()>,
}

impl StartupServer {
    /// Serves on these sockets, in tasks of the current runtime.
    pub fn spawn(config: &Config, bound: &[BoundHttpListener]) -> Self {
        let mut listeners = JoinSet::new();
        for bound in bound {
            let security = bound.listener.is_encrypted.then(|| config.http_security.clone());
            let socket = bound.socket.try_clone();
            listeners.spawn(async move {
                if let Err(error) = accept(socket, security).await {
                    tracing::warn!(%error, "cannot serve /healthz until the node has started");
                }
            });
        }
        Self { _listeners: listeners }
    }
}

async fn accept(
    socket: io::Result<std::net::TcpListener>,
    security: Option<ListenerSecurity>,
) -> io::Result<()> {
    sleep(DELAY).await;
    let listener = TcpListener::from_std(socket?)?;
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let rejected = Arc::new(RejectedClients::default());
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((stream, remote)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let served = timeout(CONNECTION_TIMEOUT, serve(stream, security.clone()));
        let rejected = rejected.clone();
        tasks::spawn(async move {
            match served.await {
                Ok(Ok(()) | Err(OpenError::Closed)) => {}
                Ok(Err(error)) => rejected.log(remote, LISTENER, &error),
                Err(_) => rejected.log(remote, LISTENER, &"no request arrived in time"),
            }
            drop(permit);
        });
    }
    Ok(())
}

async fn serve(stream: TcpStream, security: Option<ListenerSecurity>) -> Result<(), OpenError> {
    let stream: Box<dyn HttpStream> = match &security {
        Some(security @ ListenerSecurity { tls: Some(config), .. }) => {
            tls::open(stream, config, security).await?.stream
        }
        _ => Box::new(stream),
    };
    let service = service_fn(|request: Request<Incoming>| {
        let is_liveness_probe = request.uri().path() == "/healthz";
        async move {
            Ok::<_, Infallible>(if is_liveness_probe {
                probes::healthz().await.into_response()
            } else {
                Failure::not_ready("this node is starting; its log shows what it is waiting for")
                    .into_response()
            })
        }
    });
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).max_buf_size(BUFFER_BYTES);
    // The client may have closed the connection.
    let _ = builder.serve_connection(TokioIo::new(stream), service).await;
    Ok(())
}
