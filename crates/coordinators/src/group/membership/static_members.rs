//! Static membership (KIP-345): an instance id outlives the member ids of its restarts.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use crate::group::decision::GroupError;

#[derive(Clone, Debug, Default)]
pub struct StaticMembers(BTreeMap<Text, Text>);

impl StaticMembers {
    pub fn member_id(&self, instance_id: &str) -> Option<&Text> {
        self.0.get(instance_id)
    }

    /// Checks that the instance id of a request, if it has one, belongs to its member id.
    pub fn check(&self, member_id: &Text, instance_id: Option<&Text>) -> Result<(), GroupError> {
        let Some(instance_id) = instance_id else { return Ok(()) };
        let Some(owner) = self.member_id(instance_id) else {
            let message = format!("Instance id {instance_id} is unknown.");
            return Err(GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message));
        };
        if owner == member_id {
            return Ok(());
        }
        let message = format!(
            "Static member {member_id} with instance id {instance_id} was fenced by member {owner}."
        );
        Err(GroupError::new(ErrorCode::FENCED_INSTANCE_ID, message))
    }

    pub fn update(&mut self, member_id: &Text, before: Option<Text>, after: Option<Text>) {
        // Another member may have taken over the old instance id.
        if let Some(before) = before.filter(|before| self.0.get(before) == Some(member_id)) {
            self.0.remove(&before);
        }
        self.0.extend(after.map(|after| (after, member_id.clone())));
    }

    /// Panics unless exactly these pairs of instance id and member id are recorded.
    pub fn check_invariants<'a>(&self, pairs: impl Iterator<Item = (&'a Text, &'a Text)>) {
        let mut count = 0;
        for (instance_id, id) in pairs {
            assert_eq!(self.0.get(instance_id), Some(id), "an instance id names another member");
            count += 1;
        }
        assert_eq!(self.0.len(), count, "an instance id names no member");
    }
}

pub fn unreleased_instance(member_id: &str, instance_id: &str, owner: &str) -> GroupError {
    let message = format!(
        "Static member {member_id} with instance id {instance_id} cannot join the group because \
         the instance id is owned by {owner} member."
    );
    GroupError::new(ErrorCode::UNRELEASED_INSTANCE_ID, message)
}
