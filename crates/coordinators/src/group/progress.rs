//! Lists the committed offsets and assigned partitions of all groups page by page for monitoring,
//! so that no call blocks other requests for long.

use std::collections::BTreeSet;
use std::ops::Bound;

use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::partition::TopicPartition;

use super::coordinator::GroupCoordinator;
use super::registry::HostedGroup;
use super::request::{CommittedPosition, GroupProgress, GroupProgressPage};

impl GroupCoordinator {
    /// Returns up to `max_rows` rows after the given row. The cost is proportional to the size of
    /// their groups, plus a little for each remaining group.
    pub(super) fn progress(
        &self,
        behind: Option<&GroupProgress>,
        max_rows: usize,
    ) -> GroupProgressPage {
        let mut page = GroupProgressPage::default();
        let begun = behind.map(|row| &row.group);
        for id in self.ids_from(begun) {
            let seen = behind.filter(|row| row.group == *id);
            let place = seen.and_then(|row| row.committed.as_ref()).map(place);
            let room = max_rows.saturating_sub(page.rows.len());
            if room == 0 && seen.is_none() {
                page.left += self.offsets.count(id).max(1);
                continue;
            }
            let mut partitions = self.uncommitted_after(id, place.as_ref());
            let mut committed = self.offsets.of_group_after(id, place.as_ref());
            partitions.extend(committed.by_ref().take(room).map(|(at, _)| at.clone()));
            if partitions.is_empty() && seen.is_none() {
                page.rows.push(self.row(id, None));
            }
            page.rows.extend(partitions.iter().take(room).map(|at| self.row(id, Some(at))));
            page.left += partitions.len().saturating_sub(room) + committed.count();
        }
        page
    }

    /// Returns the existing partitions that are assigned to a group's members and have no offset.
    fn uncommitted_after(
        &self,
        id: &Text,
        after: Option<&TopicPartition>,
    ) -> BTreeSet<TopicPartition> {
        let assigned = match self.groups.get(id) {
            Some(HostedGroup::Classic(group)) => group.assigned_partitions(),
            Some(HostedGroup::Consumer(group)) => group.assigned_partitions(&self.topics),
            Some(HostedGroup::Streams(group)) => group.assigned_partitions(),
            Some(HostedGroup::Share(_)) | None => Vec::new(),
        };
        let is_wanted = |at: &TopicPartition| {
            Some(at) > after
                && self.offsets.get(id, at).is_none()
                && self.topics.topic(&at.topic).and_then(|it| it.partition(at.partition)).is_some()
        };
        assigned.into_iter().filter(is_wanted).collect()
    }

    /// Returns the ids of all groups with members or offsets, in order, starting at `from`.
    fn ids_from<'a>(&'a self, from: Option<&'a Text>) -> impl Iterator<Item = &'a Text> {
        let from = from.map_or(Bound::Unbounded, Bound::Included);
        let mut known = self.groups.ids_from(from).peekable();
        let mut stored = self.offsets.groups_from(from).peekable();
        std::iter::from_fn(move || match (known.peek(), stored.peek()) {
            (Some(a), Some(b)) if a == b => {
                stored.next();
                known.next()
            }
            (Some(a), Some(b)) if b < a => stored.next(),
            (Some(_), _) => known.next(),
            (None, _) => stored.next(),
        })
    }

    fn row(&self, id: &Text, partition: Option<&TopicPartition>) -> GroupProgress {
        let stored = partition.and_then(|at| self.offsets.get(id, at));
        GroupProgress {
            group: id.clone(),
            members: self.groups.get(id).map_or(0, |group| group.member_count()),
            generation: self.groups.get(id).map_or(0, HostedGroup::generation),
            committed: partition.map(|place| CommittedPosition {
                topic: place.topic.clone(),
                topic_id: stored.map_or(Uuid::ZERO, |it| it.value.topic_id),
                partition: place.partition,
                offset: stored.map_or(Offset(-1), |it| it.value.offset),
            }),
        }
    }
}

fn place(position: &CommittedPosition) -> TopicPartition {
    TopicPartition::new(position.topic.clone(), position.partition)
}
