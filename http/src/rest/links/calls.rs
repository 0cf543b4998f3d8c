//! Runs the operations on links as the caller, for the REST API and the console.

use milena_admin::OperationError;
use milena_admin::mirror::read::{self, Urgency};
use milena_admin::mirror::status::{LinkStatus, MirrorOverview};
use milena_broker::access::RequestedApi;
use milena_client::admin::Admin;
use milena_protocol::error_code::ErrorCode;

use crate::context::error::Failure;
use crate::context::permissions::{ALTER_CLUSTER, DESCRIBE_CLUSTER};
use crate::context::request_context::HttpRequestContext;

const ROUTE: RequestedApi = RequestedApi::Http("/v3/clusters/{cluster_id}/links");

impl HttpRequestContext {
    /// Returns all links and fenced topics, with only the partitions that need attention.
    pub async fn mirror_overview(&self, urgency: Urgency) -> Result<MirrorOverview, Failure> {
        self.check(ROUTE, DESCRIBE_CLUSTER)?;
        let overview = read::overview_with(&self.admin(), urgency).await;
        let mut overview = overview.map_err(|error| self.failure(error, DESCRIBE_CLUSTER))?;
        overview.links.iter_mut().for_each(LinkStatus::summarize);
        Ok(overview)
    }

    /// Returns a link with all its partitions.
    pub async fn link_status(&self, link: &str, urgency: Urgency) -> Result<LinkStatus, Failure> {
        self.check(ROUTE, DESCRIBE_CLUSTER)?;
        let status = read::link_status_with(&self.admin(), link, &[], urgency).await;
        status.map_err(|error| self.failure(error, DESCRIBE_CLUSTER))
    }

    /// Returns a client for a caller who may change links. The check comes first, because an
    /// operation reads the link or connects to its source before the controller sees a command.
    pub fn link_admin(&self) -> Result<Admin, Failure> {
        self.check(ROUTE, ALTER_CLUSTER)?;
        Ok(self.admin())
    }

    /// Returns the failure for an error of an operation that used [`Self::link_admin`].
    pub fn link_failure(&self, error: OperationError) -> Failure {
        match error {
            OperationError::Client(error)
                if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) =>
            {
                error.into()
            }
            error => self.failure(error, ALTER_CLUSTER),
        }
    }
}
