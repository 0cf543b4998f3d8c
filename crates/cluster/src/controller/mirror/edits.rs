//! The records of one decision about links, and the changes that commands and steps share.

use std::collections::BTreeMap;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, PartitionIndex, Timestamp, Uuid};
use milena_protocol::metadata_record::MetadataRecord;

use crate::controller::isr;
use crate::controller::machine::{Controller, ControllerDecision, ControllerError};
use crate::metadata::image::{MetadataImage, TopicImage, needs_own_formats};
use crate::mirror::commands::StoppedPartition;
use crate::mirror::epochs;
use crate::mirror::ledger::{self, Link, MirrorPhase, MirroredTopic, Promotion, TailCut};

pub(super) fn invalid<T>(message: impl Into<String>) -> Result<T, ControllerError> {
    Err(ControllerError::new(ErrorCode::INVALID_REQUEST, message))
}

/// A topic with its entry in the ledger.
pub(super) type Entry<'a> = (&'a TopicImage, MirroredTopic);

pub(super) struct LedgerEdit<'a> {
    pub(super) controller: &'a Controller,
    pub(super) image: &'a MetadataImage,
    pub(super) now: Timestamp,
    pub(super) records: Vec<MetadataRecord>,
}

impl<'a> LedgerEdit<'a> {
    /// Runs an edit. If it fails, nothing changes.
    pub(super) fn decide<T>(
        controller: &'a Controller,
        now: Timestamp,
        edit: impl FnOnce(&mut Self) -> Result<T, ControllerError>,
    ) -> ControllerDecision<Result<T, ControllerError>> {
        let mut this = Self { controller, image: controller.image(), now, records: Vec::new() };
        let response = match this.image.admits_kafka() {
            true => invalid(needs_own_formats("Mirroring")),
            false => edit(&mut this),
        };
        let records = if response.is_ok() { this.records } else { Vec::new() };
        ControllerDecision { records, response }
    }

    pub(super) fn require_readable(&self, name: &str) -> Result<(), ControllerError> {
        if ledger::is_link_unreadable(self.image, name) {
            return invalid(format!(
                "Link {name} cannot be read. Upgrade the nodes if a later release has written it, \
                 or else fail it over and delete it."
            ));
        }
        Ok(())
    }

    pub(super) fn link(&self, name: &str) -> Result<Link, ControllerError> {
        self.require_readable(name)?;
        ledger::link(self.image, name).ok_or_else(|| {
            let message = format!(
                "This cluster has no link {name:?}. A link belongs to the cluster that receives \
                 the records; `milena mirror list` shows the links."
            );
            ControllerError::new(ErrorCode::RESOURCE_NOT_FOUND, message)
        })
    }

    /// The entry of a link's topic, by the topic's id.
    pub(super) fn entry(&self, link: &str, topic_id: &str) -> Option<Entry<'a>> {
        let topic = self.image.topic_by_id(Uuid::parse(topic_id)?)?;
        Some((topic, ledger::topic(self.image, topic.id()).filter(|it| it.link == link)?))
    }

    /// The entries of the named topics, or all of a link.
    pub(super) fn entries(
        &self,
        link: &str,
        names: &[String],
    ) -> Result<Vec<Entry<'a>>, ControllerError> {
        let image = self.image;
        let own = ledger::topics(image).filter(|(_, entry)| entry.link == link);
        let mut entries: Vec<Entry<'a>> =
            own.filter_map(|(id, entry)| Some((&**image.topic_by_id(id)?, entry))).collect();
        if names.is_empty() {
            return Ok(entries);
        }
        entries.retain(|(topic, _)| names.iter().any(|name| topic.name() == name.as_str()));
        let is_missing = |name: &&String| entries.iter().all(|it| it.0.name() != name.as_str());
        if let Some(name) = names.iter().find(is_missing) {
            self.link(link)?;
            let message = format!("{name:?} is not a topic of link {link}.");
            return Err(ControllerError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message));
        }
        Ok(entries)
    }

    pub(super) fn set_link(&mut self, name: &str, link: &Link) {
        if !ledger::is_link_unreadable(self.image, name)
            && ledger::link(self.image, name).as_ref() != Some(link)
        {
            self.records.push(ledger::link_record(name, Some(link)));
        }
    }

    pub(super) fn set_topic(&mut self, topic: &TopicImage, entry: &MirroredTopic) {
        if ledger::topic(self.image, topic.id()).as_ref() != Some(entry) {
            self.records.push(ledger::topic_record(topic.id(), Some(entry)));
        }
    }

    /// Starts a later leader epoch, with the same leader. Returns that epoch.
    pub(super) fn raise(
        &mut self,
        topic: &TopicImage,
        index: PartitionIndex,
        at_least: LeaderEpoch,
    ) -> Option<LeaderEpoch> {
        let partition = topic.partition(index)?;
        let leader_epoch = at_least.max(LeaderEpoch(partition.leader_epoch.0.saturating_add(1)));
        self.records.push(isr::raised(topic, index, partition, leader_epoch));
        Some(leader_epoch)
    }

    pub(super) fn raise_all(&mut self, topic: &TopicImage, at_least: LeaderEpoch) {
        for (index, _) in topic.partitions() {
            self.raise(topic, index, at_least);
        }
    }

    /// Makes a mirror writable.
    pub(super) fn open(&mut self, (topic, entry): Entry<'_>, promotion: Promotion) {
        let epoch = epochs::promoted(highest_epoch(topic));
        self.raise_all(topic, epoch);
        let phase =
            MirrorPhase::Promoted(Promotion { epoch: epoch.0, at: self.now.0, ..promotion });
        let accepted_gaps = BTreeMap::new();
        self.set_topic(
            topic,
            &MirroredTopic { phase, reversed_epoch: None, accepted_gaps, ..entry },
        );
    }

    /// Changes the entries of reported partitions. Returns whether none was outdated.
    pub(super) fn edit_partitions(
        &mut self,
        link: &str,
        partitions: &[StoppedPartition],
        edit: impl Fn(&mut Self, &mut Entry<'a>, &StoppedPartition),
    ) -> bool {
        let mut by_topic: BTreeMap<&str, BTreeMap<i32, &StoppedPartition>> = BTreeMap::new();
        for stopped in partitions {
            by_topic.entry(&stopped.topic_id).or_default().insert(stopped.partition, stopped);
        }
        let mut is_current = true;
        for (topic_id, partitions) in by_topic {
            let Some(mut entry) = self.entry(link, topic_id) else {
                is_current = false;
                continue;
            };
            for stopped in partitions.into_values() {
                let partition = entry.0.partition(PartitionIndex(stopped.partition));
                match partition.is_some_and(|it| it.leader_epoch.0 == stopped.leader_epoch) {
                    true => edit(self, &mut entry, stopped),
                    false => is_current = false,
                }
            }
            self.set_topic(entry.0, &entry.1);
        }
        is_current
    }

    /// Begins the cut of a mirror's diverged tail.
    pub(super) fn cut(&mut self, (topic, entry): &mut Entry<'a>, stopped: &StoppedPartition) {
        let StoppedPartition { partition, offset, end_offset, .. } = *stopped;
        if !entry.is_mirror()
            || entry.pending_cut(partition).is_some()
            || !(0..end_offset).contains(&offset)
        {
            return;
        }
        if let Some(epoch) = self.raise(topic, PartitionIndex(partition), LeaderEpoch(0)) {
            let leader = topic.partition(PartitionIndex(partition)).map(|it| it.leader.0);
            let cut =
                TailCut { offset, end_offset, leader, leader_epoch: epoch.0, is_pending: true };
            entry.cuts.insert(partition, cut);
            entry.accepted_gaps.remove(&partition);
        }
    }
}

pub(super) fn highest_epoch(topic: &TopicImage) -> LeaderEpoch {
    topic.partitions().map(|(_, partition)| partition.leader_epoch).max().unwrap_or_default()
}
