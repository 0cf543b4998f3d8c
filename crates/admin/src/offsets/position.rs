//! Positions in partitions as users name them, and the offsets that they stand for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_client::admin::{Admin, OffsetSpec, TopicPartition};
use milena_client::consumer::Isolation;
use milena_client::metadata::Topic;
use milena_client::{ClientError, Refused};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_reports::format::timestamp;
use milena_reports::lag::OffsetRange;

use super::lookup::{PerPartition, find_offsets, offset_ranges};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Earliest,
    Latest,
    Offset(Offset),
    /// The first record with this timestamp or a later one; the end of the log if there is none.
    Timestamp(Timestamp),
    /// A number of offsets after a group's committed offset; before it if negative.
    Shift(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Positions {
    /// The same position in all partitions.
    All(Position),
    /// A position in each of some partitions.
    Each(BTreeMap<PartitionIndex, Position>),
}

/// Which partitions of a topic may end before an offset that is given for all of them. At least one
/// must reach it in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShorterPartitions {
    Any,
    /// Only those without records, because the others would lose all of theirs.
    OnlyEmpty,
}

impl Position {
    /// The first record that is not older than `age`.
    pub fn ago(age: Duration, now: Timestamp) -> Self {
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        Self::Timestamp(Timestamp(now.0.saturating_sub(age_ms)))
    }

    /// Returns the offset, clamped to the log. `by_time` is the result of the lookup of a
    /// timestamp. `None` for a shift without a committed offset.
    fn offset(
        self,
        range: OffsetRange,
        by_time: Option<Offset>,
        committed: Option<Offset>,
    ) -> Option<Offset> {
        let offset = match self {
            Self::Earliest => range.first,
            Self::Latest => range.end,
            Self::Offset(offset) => offset,
            Self::Timestamp(_) => by_time.filter(|it| *it != Offset::NONE).unwrap_or(range.end),
            Self::Shift(offsets) => Offset(committed?.0.saturating_add(offsets)),
        };
        Some(offset.min(range.end).max(range.first))
    }
}

impl Positions {
    /// A position in one partition, or in all with `None`.
    pub fn new(partition: Option<PartitionIndex>, position: Position) -> Self {
        partition.map_or(Self::All(position), |index| Self::Each([(index, position)].into()))
    }

    /// Describes an offset that is beyond the end of its partition, if there is one.
    fn beyond_the_end(
        &self,
        ranges: &PerPartition<OffsetRange>,
        shorter: ShorterPartitions,
    ) -> Option<String> {
        let known = ranges.iter().filter_map(|(id, range)| Some((id.1, *range.as_ref().ok()?)));
        let mut known = known.collect::<Vec<_>>().into_iter();
        let (offset, (index, range)) = match self {
            Self::All(Position::Offset(offset)) => {
                let longest = known.clone().max_by_key(|(_, range)| range.end)?;
                let is_emptied = |(_, range): &(PartitionIndex, OffsetRange)| {
                    shorter == ShorterPartitions::OnlyEmpty
                        && range.first < range.end
                        && range.end < *offset
                };
                let found = (longest.1.end < *offset).then_some(longest);
                (*offset, found.or_else(|| known.find(is_emptied))?)
            }
            Self::All(_) => return None,
            Self::Each(each) => known.find_map(|(index, range)| match each.get(&index)? {
                Position::Offset(offset) if *offset > range.end => Some((*offset, (index, range))),
                _ => None,
            })?,
        };
        let advice = match (timestamp::resembled_by(offset.0), self) {
            (Some(time), _) => format!("it looks like the time {time}, so give it as a time"),
            (None, Self::All(_)) => "choose a lower offset, or a single partition".to_owned(),
            (None, Self::Each(_)) => "choose a lower offset".to_owned(),
        };
        let end = range.end;
        Some(format!("offset {offset} is beyond the end of partition {index} ({end}); {advice}"))
    }

    fn in_topic(&self, topic: &Topic) -> Result<Vec<(TopicPartition, Position)>, ClientError> {
        let (name, count) = (topic.name.to_string(), topic.partitions.len());
        match self {
            Self::All(position) => Ok(topic
                .partitions
                .iter()
                .map(|it| ((name.clone(), it.index), *position))
                .collect()),
            Self::Each(positions) => {
                let check =
                    |(&partition, position): (&PartitionIndex, &Position)| match usize::try_from(
                        partition.0,
                    )
                    .is_ok_and(|index| index < count)
                    {
                        true => Ok(((name.clone(), partition), *position)),
                        false => Err(ClientError::NoSuchPartition {
                            topic: name.clone(),
                            partition,
                            count,
                        }),
                    };
                positions.iter().map(check).collect()
            }
        }
    }
}

/// Returns the offset of each position. `committed` has the offsets from which to shift.
///
/// # Errors
/// When a partition does not exist, an offset is beyond the end, the topic is recreated, or no
/// broker responds.
pub(crate) async fn resolve(
    admin: &Admin,
    topic: &Topic,
    positions: &Positions,
    committed: &BTreeMap<TopicPartition, Offset>,
    shorter: ShorterPartitions,
) -> Result<BTreeMap<PartitionIndex, Result<Offset, ClientError>>, ClientError> {
    let (requested, name) = (positions, format!("topic {}", topic.name));
    let (positions, isolation) = (requested.in_topic(topic)?, Isolation::ReadUncommitted);
    let partitions: Vec<TopicPartition> = positions.iter().map(|(it, _)| it.clone()).collect();
    // The end is looked up before the time. If no record is that recent, the position is then not
    // after one that is written in between.
    let ranges = offset_ranges(admin, &partitions, isolation).await?;
    if let Some(message) = requested.beyond_the_end(&ranges, shorter) {
        return Err(Refused { code: ErrorCode::INVALID_REQUEST, message: Some(message) }.of(name));
    }
    let mut times = BTreeMap::new();
    for (partition, position) in &positions {
        if let Position::Timestamp(time) = position {
            // Negative timestamps have special meanings in the request.
            times.insert(partition.clone(), OffsetSpec::Time(Timestamp(time.0.max(0))));
        }
    }
    let mut by_time = find_offsets(admin, times, isolation).await?;
    // The lookups name the topic, and can wait for a leader for a long time.
    describe_again(admin, &topic.name, topic.id).await?;
    let positions: BTreeMap<_, _> = positions.into_iter().collect();
    let resolved = ranges.into_iter().filter_map(|(partition, range)| {
        let position = positions.get(&partition)?;
        let offset = range.and_then(|range| {
            let by_time = by_time.remove(&partition).transpose()?;
            let offset = position.offset(range, by_time, committed.get(&partition).copied());
            offset.ok_or_else(|| nothing_to_shift(&partition))
        });
        Some((partition.1, offset))
    });
    Ok(resolved.collect())
}

/// Describes a topic, unless its name now belongs to another.
pub(crate) async fn describe_again(
    admin: &Admin,
    name: &str,
    id: Uuid,
) -> Result<Arc<Topic>, ClientError> {
    let topic = admin.describe_topic(name).await?;
    if topic.id == id { Ok(topic) } else { Err(recreated(name)) }
}

pub(super) fn recreated(topic: &str) -> ClientError {
    let message = "it was deleted and recreated in the meantime; nothing was changed".to_owned();
    let rejected = Refused { code: ErrorCode::INVALID_REQUEST, message: Some(message) };
    rejected.of(format!("topic {topic}"))
}

fn nothing_to_shift((topic, index): &TopicPartition) -> ClientError {
    let message = format!(
        "the group has no offset in {topic}-{index} to shift from; choose an absolute position"
    );
    Refused { code: ErrorCode::INVALID_REQUEST, message: Some(message) }.of("the reset")
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANGE: OffsetRange = OffsetRange { first: Offset(10), end: Offset(20) };

    /// An offset outside the log would make consumers apply their reset policy.
    #[test]
    fn positions_are_clamped_to_the_log() {
        for (position, offset) in [
            (Position::Earliest, 10),
            (Position::Latest, 20),
            (Position::Offset(Offset(3)), 10),
            (Position::Offset(Offset(13)), 13),
            (Position::Offset(Offset(99)), 20),
            (Position::Timestamp(Timestamp(0)), 12),
            (Position::Shift(2), 17),
            (Position::Shift(-2), 13),
            (Position::Shift(i64::MIN), 10),
            (Position::Shift(i64::MAX), 20),
        ] {
            let found = position.offset(RANGE, Some(Offset(12)), Some(Offset(15)));
            assert_eq!(found, Some(Offset(offset)), "{position:?}");
        }
    }

    /// A trim must keep a record that is written after the end was looked up.
    #[test]
    fn a_time_after_all_records_is_the_end() {
        for by_time in [Offset::NONE, Offset(21)] {
            let found = Position::Timestamp(Timestamp(0)).offset(RANGE, Some(by_time), None);
            assert_eq!(found, Some(Offset(20)));
        }
    }

    #[test]
    fn a_shift_needs_a_committed_offset() {
        assert_eq!(Position::Shift(1).offset(RANGE, None, None), None);
    }
}
