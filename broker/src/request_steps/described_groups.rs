//! Logic shared by the descriptions of consumer, share and streams groups: each group is described
//! by its own coordinator, and denied if it names a topic that the client may not describe.

use std::collections::BTreeSet;

use milena_coordinators::group::{GroupRequest, Reply};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::{RequestContext, duplicates};
use milena_runtime::security::AclOperation;

use super::{groups, resolve};
use crate::broker::Broker;

const HIDDEN_TOPIC: &str =
    "The group has described topic(s) that the client is not authorized to describe.";

pub trait DescribedGroup: Default + TryFrom<Reply, Error = Reply> {
    fn head(&mut self) -> DescriptionHead<'_>;

    fn topics(&self) -> BTreeSet<&Text>;
}

#[derive(Debug)]
pub struct DescriptionHead<'a> {
    /// Why there is no description, or NONE.
    pub error_code: &'a mut ErrorCode,
    pub error_message: &'a mut Option<Text>,
    pub group_id: &'a mut Text,
    /// The client's authorized operations on the group, as a bit field.
    pub authorized_operations: &'a mut i32,
}

/// Implements [`DescribedGroup::head`].
macro_rules! description_head {
    () => {
        fn head(&mut self) -> DescriptionHead<'_> {
            DescriptionHead {
                error_code: &mut self.error_code,
                error_message: &mut self.error_message,
                group_id: &mut self.group_id,
                authorized_operations: &mut self.authorized_operations,
            }
        }
    };
}
pub(crate) use description_head;

/// Describes groups in the order of their ids. `is_served` rejects all of them if the cluster does
/// not support this group type, and `ask` builds the coordinator request.
pub async fn describe<G: DescribedGroup>(
    broker: &Broker,
    context: &RequestContext,
    group_ids: Vec<Text>,
    (is_served, includes_operations): (Result<(), ErrorCode>, bool),
    ask: fn(Text) -> GroupRequest,
) -> Vec<G> {
    let mut described = Vec::with_capacity(group_ids.len());
    for id in duplicates::distinct(group_ids) {
        let found = async {
            is_served?;
            groups::check(broker, context, AclOperation::Describe, &id)?;
            groups::call_group_coordinator(broker, &id, ask(id.clone())).await
        };
        let found = found.await;
        let mut group: G = found.unwrap_or_else(|code| rejected(id, code, None));
        let head = group.head();
        if includes_operations && head.error_code.is_none() {
            *head.authorized_operations =
                broker.security.authorizer.group_operations(&context.peer.requester, head.group_id);
        }
        described.push(checked_topics(broker, context, group));
    }
    described
}

/// Returns the group, or an authorization error if it names a topic that the client may not
/// describe.
pub fn checked_topics<G: DescribedGroup>(
    broker: &Broker,
    context: &RequestContext,
    mut group: G,
) -> G {
    let may_see =
        |topic: &Text| resolve::check(broker, context, AclOperation::Describe, topic).is_ok();
    if !broker.security.authorizer.is_enforced() || group.topics().into_iter().all(may_see) {
        return group;
    }
    let id = std::mem::take(group.head().group_id);
    rejected(id, ErrorCode::TOPIC_AUTHORIZATION_FAILED, Some(Text::from_static(HIDDEN_TOPIC)))
}

fn rejected<G: DescribedGroup>(id: Text, code: ErrorCode, message: Option<Text>) -> G {
    let mut group = G::default();
    let head = group.head();
    (*head.group_id, *head.error_code, *head.error_message) = (id, code, message);
    group
}
