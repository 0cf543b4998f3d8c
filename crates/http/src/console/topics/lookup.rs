//! Finds a topic in this node's metadata.

use std::sync::Arc;

use milena_broker::access::{AclOperation, AclResource};
use milena_cluster::metadata::image::TopicImage;
use milena_protocol::api::ApiKey;

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// Returns a topic. Unlike a Metadata request, this does not copy its partitions.
pub fn find_topic(context: &HttpRequestContext, name: &str) -> Result<Arc<TopicImage>, Failure> {
    context.check(ApiKey::Metadata, (AclOperation::Describe, AclResource::Topic(name)))?;
    let topic = context.broker.metadata.image().topic(name).cloned();
    topic.ok_or_else(|| Failure::not_found(format!("there is no topic named {name}")))
}

/// Protects the topics that hold the cluster's own state from actions that delete records.
pub fn reject_internal(topic: &TopicImage) -> Result<(), Failure> {
    if !topic.is_internal() {
        return Ok(());
    }
    Err(Failure::forbidden(format!(
        "{} is an internal topic, whose records only the command line can delete",
        topic.name()
    )))
}
