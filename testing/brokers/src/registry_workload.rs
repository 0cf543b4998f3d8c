//! Registers, deletes and looks up schemas within each node, as its HTTP listener would.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use milena_broker::access::Requester;
use milena_broker::api::Broker;
use milena_schemas::registry::{HttpRequest, RegistryError, Response};
use tokio::time::sleep;

use crate::history::{Registration, RunHistory};
use crate::progress::{REST, RunPhase, RunProgress};

/// How long all nodes register the same schema, each in its own subject.
const SCHEMA_PERIOD: Duration = Duration::from_millis(500);

/// The calls of one process.
pub struct RegistryWorkload {
    pub node: usize,
    pub broker: Arc<Broker>,
    pub history: RunHistory,
}

impl RegistryWorkload {
    /// Changes schemas until the cluster has recovered, and then looks up all that were kept.
    pub async fn run(self, progress: RunProgress) -> Infallible {
        progress.wait_for(RunPhase::Faulty).await;
        self.broker.readiness.ready().await;
        while progress.phase() < RunPhase::Recovered {
            if let Err(error) = self.change_schemas().await {
                let node = self.node + 1;
                self.history.note(None, format_args!("node {node} fails a request: {error}"));
            }
            sleep(REST).await;
        }
        for id in self.history.kept_schema_ids() {
            while self.look_up(id).await.is_err() {
                sleep(REST).await;
            }
        }
        progress.has_read_schemas[self.node].set(true);
        std::future::pending().await
    }

    async fn change_schemas(&self) -> Result<(), RegistryError> {
        // Another node may have acknowledged it a moment ago.
        if let Some(id) = self.history.kept_schema_ids().pop() {
            self.look_up(id).await?;
        }
        let (node, now) = (self.node, turmoil::sim_elapsed().unwrap_or_default().as_millis());
        let shared = format!("f{}", now / SCHEMA_PERIOD.as_millis());
        self.register(&format!("/subjects/kept-{node}"), &shared, true).await?;
        // This removes the highest id, which must not be assigned again.
        let subject = format!("/subjects/deleted-{node}");
        self.register(&subject, &format!("f{node}_{now}"), false).await?;
        self.call("DELETE", &subject, "", "").await?;
        self.call("DELETE", &subject, "permanent=true", "").await.map(drop)
    }

    /// Registers a record with one field. All of them are compatible.
    async fn register(&self, path: &str, field: &str, is_kept: bool) -> Result<(), RegistryError> {
        let field = format!(r#"{{"name":"{field}","type":"int","default":0}}"#);
        let text = format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#);
        let (path, body) = (format!("{path}/versions"), format!(r#"{{"schema":{text:?}}}"#));
        if let Response::Schema(view) = self.call("POST", &path, "", &body).await?
            && let Some(id) = view.id
        {
            self.history.registered(self.node, Registration { id, text, is_kept });
        }
        Ok(())
    }

    /// Fails only if the registry is unavailable.
    async fn look_up(&self, id: u32) -> Result<(), RegistryError> {
        let text = match self.call("GET", &format!("/schemas/ids/{id}"), "", "").await {
            Ok(Response::Schema(view)) => view.schema,
            Err(error) if error.status() >= 500 => return Err(error),
            _ => None,
        };
        self.history.looked_up(self.node, id, text);
        Ok(())
    }

    async fn call(
        &self,
        method: &str,
        path: &str,
        query: &str,
        body: &str,
    ) -> Result<Response, RegistryError> {
        call_registry(&self.broker, method, path, query, body).await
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
