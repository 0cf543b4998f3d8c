//! Finds a topic in this node's metadata.

use std::sync::Arc;

use milena_base::spelling::did_you_mean;
use milena_broker::access::{AclOperation, AclResource};
use milena_cluster::metadata::image::TopicImage;
use milena_protocol::api::ApiKey;

use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// Returns a topic. Unlike a Metadata request, this does not copy its partitions.
pub fn find_topic(context: &HttpRequestContext, name: &str) -> Result<Arc<TopicImage>, Failure> {
    context.check(ApiKey::Metadata, (AclOperation::Describe, AclResource::Topic(name)))?;
    let image = context.broker.metadata.image();
    image.topic(name).cloned().ok_or_else(|| {
        let names = image.topics().map(|topic| topic.name().as_str());
        let suggestion =
            did_you_mean(name, names.filter(|it| context.may_see(AclResource::Topic(it))));
        Failure::not_found(format!("there is no topic named {name}{suggestion}"))
    })
}

/// Protects the topics that hold the cluster's own state from actions that delete records.
pub fn reject_internal(topic: &TopicImage) -> Result<(), Failure> {
    if !topic.is_listed_as_internal() {
        return Ok(());
    }
    Err(Failure::forbidden(format!(
        "{} is an internal topic, whose records only the command line can delete",
        topic.name()
    )))
}
