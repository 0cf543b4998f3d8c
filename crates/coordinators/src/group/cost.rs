//! Predicts which decisions of a group coordinator take long although their request is small: those
//! that match regular expressions, or resolve a topology and assign its tasks.

use super::coordinator::GroupCoordinator;
use super::registry::HostedGroup;
use super::request::GroupRequest;

impl GroupCoordinator {
    pub(super) fn is_costly_request(&self, request: &GroupRequest) -> bool {
        match request {
            GroupRequest::ConsumerHeartbeat(_, request) => {
                request.subscribed_topic_regex.as_ref().is_some_and(|regex| !regex.is_empty())
                    || self.is_costly_group(&request.group_id)
            }
            GroupRequest::StreamsHeartbeat(_, request) => {
                request.member_epoch <= 0 || self.is_costly_group(&request.group_id)
            }
            GroupRequest::Join(_, request) => self.is_costly_group(&request.group_id),
            GroupRequest::Leave(request) => self.is_costly_group(&request.group_id),
            _ => false,
        }
    }

    /// Whether the next decision of a group may take long, whatever its request is.
    pub(super) fn is_costly_group(&self, id: &str) -> bool {
        match self.groups.get(id) {
            Some(HostedGroup::Consumer(group)) => group.has_stale_expressions(self.topics.offset()),
            Some(HostedGroup::Streams(group)) => group.is_costly(self.topics.offset()),
            _ => false,
        }
    }
}
