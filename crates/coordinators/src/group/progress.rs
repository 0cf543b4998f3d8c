//! Lists the committed offsets of all groups page by page for monitoring, so that no call blocks
//! other requests for long.

use std::ops::Bound;

use milena_protocol::codec::Text;
use milena_protocol::partition::TopicPartition;

use super::coordinator::GroupCoordinator;
use super::offsets::StoredOffset;
use super::registry::HostedGroup;
use super::request::{CommittedPosition, GroupProgress, GroupProgressPage};

impl GroupCoordinator {
    /// Returns up to `max_rows` rows after the given row. The cost is proportional to the rows,
    /// plus a little for each remaining group.
    pub(super) fn progress(
        &self,
        behind: Option<&GroupProgress>,
        max_rows: usize,
    ) -> GroupProgressPage {
        let mut page = GroupProgressPage::default();
        let begun = behind.map(|row| &row.group);
        for id in self.ids_from(begun) {
            let seen = behind.filter(|row| row.group == *id);
            let is_notified = seen.is_some_and(|row| row.committed.is_none());
            let place = seen.and_then(|row| row.committed.as_ref()).map(place);
            let room = max_rows.saturating_sub(page.rows.len());
            if self.offsets.count(id) == 0 {
                match room {
                    _ if is_notified => {}
                    0 => page.left += 1,
                    _ => page.rows.push(self.row(id, None)),
                }
                continue;
            }
            if room == 0 && place.is_none() {
                page.left += self.offsets.count(id);
                continue;
            }
            let mut offsets = self.offsets.of_group_after(id, place.as_ref());
            page.rows.extend(offsets.by_ref().take(room).map(|found| self.row(id, Some(found))));
            page.left += offsets.count();
        }
        page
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

    fn row(&self, id: &Text, found: Option<(&TopicPartition, &StoredOffset)>) -> GroupProgress {
        GroupProgress {
            group: id.clone(),
            members: self.groups.get(id).map_or(0, |group| group.member_count()),
            generation: self.groups.get(id).map_or(0, HostedGroup::generation),
            committed: found.map(|(place, committed)| CommittedPosition {
                topic: place.topic.clone(),
                topic_id: committed.value.topic_id,
                partition: place.partition,
                offset: committed.value.offset,
            }),
        }
    }
}

fn place(position: &CommittedPosition) -> TopicPartition {
    TopicPartition::new(position.topic.clone(), position.partition)
}
