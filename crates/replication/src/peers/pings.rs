//! Finds out whether a late response is waiting on a connection that has gone silent.

use std::future::pending;
use std::time::Duration;

use milena_client::connection::Connection;
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::release;
use tokio::time::sleep;

const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Awaits a response, and sends a small request each second until then. The kernel notices a
/// silent connection only while it has data to deliver.
pub async fn await_with_pings<T>(connection: &Connection, response: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        response = response => response,
        never = ping_repeatedly(connection) => match never {},
    }
}

async fn ping_repeatedly(connection: &Connection) -> std::convert::Infallible {
    loop {
        sleep(PING_INTERVAL).await;
        let ping = ApiVersionsRequest {
            client_software_name: "milena".into(),
            client_software_version: release::VERSION.into(),
            ..Default::default()
        };
        let version = connection.version_of::<ApiVersionsRequest>();
        if version.and_then(|version| connection.submit(&ping, version)).is_err() {
            pending::<std::convert::Infallible>().await;
        }
    }
}
