//! Checks that a listing is complete. Brokers silently omit what the caller may not describe, which
//! must not pass for evidence that it does not exist.

use std::collections::BTreeSet;

use milena_protocol::acl::WILDCARD;
use milena_protocol::api::describe_transactions::DescribeTransactionsRequest;
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;

use super::acls::{AclFilter, AclResourceType};
use super::ask::Admin;
use crate::error::{ClientError, Refused};

impl Admin {
    /// Checks that [`Admin::list_topics`] omits no topic.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED` if the caller may not describe every topic name,
    /// `CLUSTER_AUTHORIZATION_FAILED` if it may not read the ACLs, or when no broker responds.
    pub async fn check_all_topics_visible(&self) -> Result<(), ClientError> {
        let Some(names) = self.probe_names(AclResourceType::Topic).await? else { return Ok(()) };
        let named = |name| MetadataRequestTopic { name: Some(name), topic_id: Uuid::ZERO };
        let request = MetadataRequest {
            topics: Some(names.into_iter().map(named).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let response = self.client.any().await?.ask(&request).await?;
        let codes = response.topics.iter().map(|topic| topic.error_code);
        reject_denial(codes, ErrorCode::TOPIC_AUTHORIZATION_FAILED, "listing all topics")
    }

    /// Like [`Admin::check_all_topics_visible`], for [`Admin::list_transactions`].
    pub(super) async fn check_all_transactions_visible(&self) -> Result<(), ClientError> {
        let Some(transactional_ids) = self.probe_names(AclResourceType::TransactionalId).await?
        else {
            return Ok(());
        };
        let request = DescribeTransactionsRequest { transactional_ids };
        let response = self.client.any().await?.ask(&request).await?;
        let codes = response.transaction_states.iter().map(|state| state.error_code);
        let denial = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
        reject_denial(codes, denial, "listing all transactions")
    }

    /// Returns names of which one is denied if any name is: the wildcard, and each name or prefix
    /// that has an ACL. `None` if the cluster has no authorizer.
    async fn probe_names(
        &self,
        resource_type: AclResourceType,
    ) -> Result<Option<Vec<Text>>, ClientError> {
        let filter = AclFilter { resource_type: Some(resource_type), ..AclFilter::default() };
        let acls = match self.describe_acls(&filter).await {
            Err(ClientError::Unsupported { .. }) => return Ok(None),
            Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => return Ok(None),
            acls => acls?,
        };
        let names: BTreeSet<&str> =
            acls.iter().map(|acl| acl.resource_name.as_str()).chain([WILDCARD]).collect();
        Ok(Some(names.into_iter().map(Text::from).collect()))
    }
}

/// Brokers authorize a name first, so any other error means that it is permitted.
fn reject_denial(
    mut codes: impl Iterator<Item = ErrorCode>,
    denial: ErrorCode,
    what: &str,
) -> Result<(), ClientError> {
    match codes.find(|code| *code == denial) {
        Some(code) => Err(Refused { code, message: None }.of(what)),
        None => Ok(()),
    }
}
