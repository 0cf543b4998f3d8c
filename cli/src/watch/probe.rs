//! Probes a broker with a metadata request, as every client does first.

use std::time::Duration;

use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Transport;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::address::bootstrap;
use crate::connect::{Connect, THIS_MACHINE};
use crate::output::{CliError, CliResult};

/// How long to wait for another broker to respond at the address of the one that is about to start.
const OTHER_BROKER_TIMEOUT: Duration = Duration::from_secs(1);

/// Checks, before the broker is started, that no other broker would respond to its probes.
///
/// # Errors
/// If one would. The message says what to do.
pub async fn check_address(connect: &Connect) -> CliResult {
    if connect.requires_cluster_id() {
        let message = "`milena watch` checks only its own broker, so omit --cluster-id";
        return Err(CliError::Usage(message.to_owned()));
    }
    // A secure node's files do not exist until its first start.
    let Ok(servers) = servers(connect) else { return Ok(()) };
    let advice = "specify only the address of the broker to watch with --bootstrap";
    if servers.contains(',') {
        return Err(CliError::Usage(format!("any of {servers} could respond: {advice}")));
    }
    let connected = timeout(OTHER_BROKER_TIMEOUT, TcpStream::connect(&servers)).await;
    if matches!(connected, Ok(Ok(_))) && check_responds(connect, OTHER_BROKER_TIMEOUT).await.is_ok()
    {
        let why = format!("a broker is already running at {servers}: stop it, or {advice}");
        return Err(CliError::Cannot(why));
    }
    Ok(())
}

fn servers(connect: &Connect) -> Result<String, String> {
    let settings = connect.settings().map_err(|error| error.to_string())?;
    bootstrap(settings.bootstrap().unwrap_or(THIS_MACHINE))
}

/// Connects like a client, with the credentials configured for clients.
///
/// # Errors
/// If the broker does not respond within `limit`. The message gives the reason.
pub async fn check_responds(connect: &Connect, limit: Duration) -> Result<(), String> {
    let settings = connect.settings().map_err(|error| error.to_string())?;
    let security = settings.security().map_err(|error| error.to_string())?;
    let mut options = ClientOptions::new(&servers(connect)?);
    options.patience = limit;
    options.connection.request_timeout = limit;
    options.connection.connect_timeout = limit;
    let connecting = Client::connect_over(options, Transport { security, ..Transport::default() });
    match timeout(limit, connecting).await {
        Ok(connected) => connected.map(drop).map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response for {} s", limit.as_secs())),
    }
}
