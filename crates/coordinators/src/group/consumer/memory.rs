//! The memory of a consumer group's members.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};

use super::group::{ConsumerGroup, ResolvedExpression};
use super::member::{ConsumerGroupMember, OwnedPartitions};
use super::record::ConsumerGroupRecord;
use super::rules::ConsumerGroupRules;
use crate::group::membership::{MEMBER_EXTRA_BYTES, target_bytes};
use crate::heap::{NAME_BYTES, TEXT_BYTES, entry_bytes, map_bytes, names_bytes};

impl<R: ConsumerGroupRules> ConsumerGroup<R> {
    pub(in crate::group) fn held_bytes(&self) -> usize {
        self.recorded_bytes
            + map_bytes::<Text, ConsumerGroupMember>(self.members.len())
            + map_bytes::<Text, usize>(self.subscription_counts.name_count())
    }

    pub(in crate::group) fn brought_bytes(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Option<usize> {
        let replaced = || self.members.get(self.static_members.member_id(instance_id?)?);
        self.members.get(id).or_else(replaced).map(brought_bytes)
    }

    /// The memory of the part that a record changes.
    pub(super) fn bytes_at(&self, content: &ConsumerGroupRecord) -> usize {
        let bytes = match content {
            ConsumerGroupRecord::Member(key, _) | ConsumerGroupRecord::Current(key, _) => {
                self.members.get(&key.member_id).map(member_bytes)
            }
            ConsumerGroupRecord::Target(key, _) => {
                self.targets.get(&key.member_id).map(|it| target_bytes(&key.member_id, it))
            }
            ConsumerGroupRecord::Expression(key, _) => {
                let text = &key.regular_expression;
                self.expressions.get(text).map(|it| expression_bytes(text, it))
            }
            _ => None,
        };
        bytes.unwrap_or(0)
    }

    /// Returns the sum of all parts.
    pub(super) fn measure(&self) -> usize {
        let targets = self.targets.iter().map(|(id, it)| target_bytes(id, it));
        let expressions = self.expressions.iter().map(|(text, it)| expression_bytes(text, it));
        self.members.values().map(member_bytes).chain(targets).chain(expressions).sum()
    }
}

fn brought_bytes(member: &ConsumerGroupMember) -> usize {
    let protocols = member.classic.as_ref().map_or(0, |classic| classic.protocols.len());
    member.metadata_bytes()
        + member.topics.len() * NAME_BYTES
        + protocols * (NAME_BYTES + 2 * TEXT_BYTES)
}

fn member_bytes(member: &ConsumerGroupMember) -> usize {
    MEMBER_EXTRA_BYTES
        + brought_bytes(member)
        + owned_bytes(&member.assigned)
        + owned_bytes(&member.pending)
}

/// Includes the group's entries that name the owner of each partition.
fn owned_bytes(owned: &OwnedPartitions) -> usize {
    let owner = entry_bytes::<PartitionIndex, Text>();
    let each =
        owned.values().map(|it| map_bytes::<PartitionIndex, i32>(it.len()) + it.len() * owner);
    map_bytes::<Uuid, BTreeMap<PartitionIndex, i32>>(owned.len()) + each.sum::<usize>()
}

fn expression_bytes(text: &str, resolved: &ResolvedExpression) -> usize {
    MEMBER_EXTRA_BYTES + text.len() + names_bytes(&resolved.topics)
}
