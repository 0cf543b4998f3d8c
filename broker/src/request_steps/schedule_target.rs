//! Authorizes `milena.schedule.target`, with which the brokers read and write for a client.

use milena_cluster::configs::topic_keys::MILENA_SCHEDULE_TARGET;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// Returns the message for TOPIC_AUTHORIZATION_FAILED if this setting of a topic is a target, and
/// the client may not copy the records itself.
pub fn denial(
    broker: &Broker,
    context: &RequestContext,
    topic: &str,
    (key, value): (&str, Option<&str>),
) -> Option<String> {
    let value = value.filter(|_| key == MILENA_SCHEDULE_TARGET.name())?;
    // The controller stores this form, and rejects a value that has none.
    let target = MILENA_SCHEDULE_TARGET.declaration.parse(value).ok()?;
    let allows = |operation, name| broker.allows(context, operation, AclResource::Topic(name));
    let is_allowed = target.is_empty()
        || (allows(AclOperation::Read, topic) && allows(AclOperation::Write, &*target));
    (!is_allowed).then(|| format!("Setting {key} needs Read on the topic and Write on the target."))
}
