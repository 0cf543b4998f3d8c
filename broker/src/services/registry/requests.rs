//! The entry point for the listener and the console: authorizes a request, serves it and audits it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_runtime::security::audit::{self, AuditedChange};
use milena_runtime::security::{AclOperation, AclResource, RequestOrigin, RequestedApi, Requester};
use milena_runtime::system::tasks;
use milena_schemas::registry::{
    Change, Freshness, Operation, Permission, RegistryError, Request, Response, Step, Work, code,
};
use milena_schemas::topic::TOPIC;
use tokio::time::{Instant, timeout_at};

use super::prepared::log_warnings;
use super::service::{RegistrySnapshot, SchemaRegistry};

/// How long a request waits for a leader. It covers a failover, and is below clients' timeouts.
const TIMEOUT: Duration = Duration::from_secs(8);
/// How long it waits if a response from an older snapshot would do.
const SHORT_TIMEOUT: Duration = Duration::from_secs(1);
const API: RequestedApi = RequestedApi::Http("SchemaRegistry");

impl SchemaRegistry {
    /// Serves a request on behalf of an authenticated user. A change is completed and audited even
    /// if this future is dropped.
    ///
    /// # Errors
    /// The response to a request that is denied or rejected, or that times out.
    pub fn call<'a>(
        self: &'a Arc<Self>,
        requester: &'a Requester,
        request: Request,
    ) -> BoxFuture<'a, Result<Response, RegistryError>> {
        Box::pin(async move {
            self.requests.fetch_add(1, Ordering::Relaxed);
            let served = self.serve(requester, Arc::new(request)).await;
            if let Err(error) = &served {
                self.failed_requests.fetch_add(u64::from(error.status() >= 500), Ordering::Relaxed);
                // Only now, because a stale snapshot may have denied what the latest one allows.
                if let Some(Permission { operation, topic }) = &error.denied {
                    let (operation, resource) = acl(*operation, topic.as_deref());
                    self.authorizer.allows(
                        RequestOrigin { requester, api: API },
                        operation,
                        resource,
                    );
                }
            }
            served
        })
    }

    /// Whether a user may do an operation to a topic's subjects or, without a topic, to the whole
    /// registry. A denial is not audited.
    pub fn allows(&self, requester: &Requester, operation: Operation, topic: Option<&str>) -> bool {
        let sees = |(operation, resource)| self.authorizer.sees(requester, operation, resource);
        sees(acl(operation, topic))
            || operation == Operation::Describe
                && sees((AclOperation::Read, AclResource::Topic(TOPIC)))
    }

    async fn serve(
        self: &Arc<Self>,
        requester: &Requester,
        request: Arc<Request>,
    ) -> Result<Response, RegistryError> {
        let deadline = Instant::now() + TIMEOUT;
        let known = timeout_at(deadline, self.until(|_| true)).await;
        let known = known.map_err(|_| self.unavailable(None))?;
        let freshness = known.registry.freshness(&request);
        let mut latest = None;
        if freshness == Freshness::Preferred
            && self.placement().is_none_or(|it| it.leader.is_some())
        {
            latest = self.catch_up(Instant::now() + SHORT_TIMEOUT).await.ok();
        }
        if freshness != Freshness::Latest
            && latest.is_none()
            && let Ok(Step::Done(response)) = self.respond(known, requester, &request).await
        {
            return Ok(response);
        }
        let latest = match latest {
            Some(latest) => latest,
            None => self.catch_up(deadline).await?,
        };
        let change = match self.respond(latest, requester, &request).await? {
            Step::Done(response) => return Ok(response),
            Step::Decide(change) => change,
            Step::Block => unreachable!("the request has run on a thread that may block"),
        };
        let (service, requester) = (self.clone(), requester.clone());
        let changed = tasks::spawn(async move {
            let audit = |response: Option<&Response>| service.audit(&requester, &change, response);
            let response = service.change(&change, deadline, &audit).await;
            if let (Change::Register { subject, .. }, Ok(Response::Schema(new))) =
                (&change, &response)
            {
                log_warnings(subject, new.version.unwrap_or_default(), &new.warnings);
            }
            response
        });
        changed.await.map_err(|_| RegistryError::new(code::STORE, "The node is stopping."))?
    }

    async fn respond(
        self: &Arc<Self>,
        snapshot: Arc<RegistrySnapshot>,
        requester: &Requester,
        request: &Arc<Request>,
    ) -> Result<Step, RegistryError> {
        let step =
            self.respond_with(&snapshot, requester, request, &mut Work::inline(&self.memo))?;
        if !matches!(step, Step::Block) {
            return Ok(step);
        }
        let (requester, request) = (requester.clone(), request.clone());
        self.work(move |it, work| it.respond_with(&snapshot, &requester, &request, work)).await
    }

    fn respond_with(
        &self,
        snapshot: &RegistrySnapshot,
        requester: &Requester,
        request: &Request,
        work: &mut Work<'_>,
    ) -> Result<Step, RegistryError> {
        let access = |operation, topic: Option<&str>| self.allows(requester, operation, topic);
        snapshot.registry.respond(request, &access, work)
    }

    fn audit(&self, requester: &Requester, change: &Change, response: Option<&Response>) {
        let Permission { operation, topic } = change.permission();
        let (_, resource) = acl(operation, topic.as_deref());
        let resource = audit::resource(resource.resource_type(), resource.name());
        let change = AuditedChange::new(resource, change.describe(response));
        self.audit.changed(RequestOrigin { requester, api: API }, change);
    }
}

fn acl(operation: Operation, topic: Option<&str>) -> (AclOperation, AclResource<'_>) {
    let operation = match operation {
        Operation::Describe => AclOperation::Describe,
        Operation::Write => AclOperation::Write,
        Operation::Delete => AclOperation::Delete,
        Operation::AlterConfigs => AclOperation::AlterConfigs,
    };
    (operation, topic.map_or(AclResource::Cluster, AclResource::Topic))
}
