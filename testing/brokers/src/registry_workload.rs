//! Registers, deletes and looks up schemas within each node, as its HTTP listener would.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use milena_broker::access::Requester;
use milena_broker::api::Broker;
use milena_nemesis::history::schemas::SchemaAction;
use milena_nemesis::services::schema_client::{RegistryNodes, SchemaClient};
use milena_schemas::registry::{HttpRequest, RegistryError, Response};
use milena_seeds::Rng;
use tokio::time::sleep;

use crate::history::RunHistory;
use crate::progress::{REST, RunPhase, RunProgress};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The calls of one process.
pub struct RegistryWorkload {
    pub node: usize,
    pub broker: Arc<Broker>,
    pub history: RunHistory,
}

impl RegistryWorkload {
    /// Changes schemas until the cluster has recovered, and then looks up all ids.
    pub async fn run(self, progress: RunProgress) -> Infallible {
        progress.wait_for(RunPhase::Faulty).await;
        self.broker.readiness.ready().await;
        let now = turmoil::sim_elapsed().unwrap_or_default().as_micros() as u64;
        let mut client = SchemaClient {
            nodes: &self,
            timeouts: vec![REQUEST_TIMEOUT],
            random: Rng::new(now + self.node as u64),
            history: self.history.schemas(),
        };
        while progress.phase() < RunPhase::Recovered {
            if let Some(id) = client.step(u64::MAX).await {
                self.history
                    .note(None, format_args!("node {} registers schema {id}", self.node + 1));
            }
            sleep(REST).await;
        }
        while client.audit(0, &[SchemaAction::ById]).await.is_none() {
            sleep(REST).await;
        }
        progress.has_read_schemas[self.node].set(true);
        std::future::pending().await
    }
}

impl RegistryNodes for &RegistryWorkload {
    fn count(&self) -> usize {
        1
    }

    async fn request(
        &self,
        _: usize,
        method: &str,
        target: &str,
        body: &str,
    ) -> Option<(u16, String)> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (status, body) = match call_registry(&self.broker, method, path, query, body).await {
            Ok(response) => (200, String::from_utf8_lossy(&response.body()).into_owned()),
            Err(error) => (error.status(), error.to_string()),
        };
        self.history
            .note(None, format_args!("node {}: {method} {target}: {status}", self.node + 1));
        Some((status, body))
    }
}

/// Handles an HTTP request to a broker's registry. It must run within that node.
pub(crate) async fn call_registry(
    broker: &Broker,
    method: &str,
    path: &str,
    query: &str,
    body: &str,
) -> Result<Response, RegistryError> {
    let request = HttpRequest { method, path, query, body: body.as_bytes() }.parse("", "")?;
    let requester = Requester::anonymous(Ipv4Addr::LOCALHOST.into());
    broker.started_registry().call(&requester, request).await
}

/// A client that keeps the run going until every node has looked up all schemas.
pub async fn wait_for_lookups(progress: RunProgress) -> turmoil::Result {
    while !progress.has_read_schemas.iter().all(std::cell::Cell::get) {
        sleep(REST).await;
    }
    Ok(())
}
