//! Operators' commands about links.

use std::collections::BTreeSet;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId, ProducerId, Timestamp, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, ProducerIdsRecord};

use super::edits::{LedgerEdit, invalid};
use crate::controller::machine::{Controller, ControllerDecision, ControllerError};
use crate::controller::topics::TopicRef;
use crate::mirror::commands::{MirrorCommand, StoppedPartition};
use crate::mirror::ledger::{self, Link, MirrorPhase, MirroredTopic, ProducerIdRanges};
use crate::mirror::settings::{LinkSettings, describe_same_cluster_id, validate_link_name};
use crate::tier::DeletedTopic;

const MAX_LINKS: usize = 100;

/// What a decision needs from its driver.
#[derive(Clone, Copy, Debug)]
pub struct CommandContext<'a> {
    /// The id of this cluster.
    pub cluster_id: &'a str,
    pub now: Timestamp,
    /// Random bits.
    pub random: u64,
}

impl Controller {
    /// Decides an operator's command. Returns whether it is complete; a command for very many
    /// partitions takes several decisions, and is repeated until then.
    pub fn command_mirror(
        &self,
        command: &MirrorCommand,
        context: CommandContext<'_>,
    ) -> ControllerDecision<Result<bool, ControllerError>> {
        // The previous release checks no rank, and orders links by time.
        let rank = |checked: &Option<i64>| checked.unwrap_or(context.now.0);
        LedgerEdit::decide(self, context.now, |edit| {
            edit.forget_deleted_topics();
            match command {
                MirrorCommand::Create { link, settings, source_cluster_id, access_rank } => {
                    let new = edit.new_link(link, settings, source_cluster_id, context)?;
                    edit.create(link, &Link { access_rank: rank(access_rank), ..new })?;
                }
                MirrorCommand::Alter { link, settings, access_rank } => {
                    edit.alter(link, settings, rank(access_rank))?;
                }
                MirrorCommand::Pause { link, topics } => edit.set_paused(link, topics, true)?,
                MirrorCommand::Resume { link, topics } => edit.set_paused(link, topics, false)?,
                MirrorCommand::Truncate { link, partitions } => {
                    require_current(edit.edit_partitions(link, partitions, LedgerEdit::cut))?;
                }
                MirrorCommand::Skip { link, partitions } => edit.skip(link, partitions)?,
                MirrorCommand::Promote { link, topics, fence } => {
                    edit.promote(link, topics, *fence)?;
                }
                MirrorCommand::Failover { link, topics, lags, is_forced } => {
                    if !is_forced {
                        edit.require_groups_set_back(link, topics)?;
                    }
                    return edit.fail_over(link, topics, lags);
                }
                MirrorCommand::Reverse {
                    link,
                    settings,
                    source_cluster_id,
                    access_rank,
                    topics,
                } => {
                    let new = edit.new_link(link, settings, source_cluster_id, context)?;
                    let access_rank = rank(access_rank);
                    edit.set_link(link, &Link { is_reversal: true, access_rank, ..new });
                    return edit.reverse(link, topics);
                }
                MirrorCommand::Delete { link, deletes_mirrors } => {
                    edit.delete(link, *deletes_mirrors)?;
                }
                MirrorCommand::Fence { topic_ids, fence } => return edit.fence(topic_ids, fence),
                MirrorCommand::Release { topics, only } => {
                    return edit.release(topics, only.as_ref());
                }
            }
            Ok(true)
        })
    }
}

fn require_current(is_current: bool) -> Result<(), ControllerError> {
    let message = "A partition has changed since its state was read. Run the command again.";
    is_current
        .then_some(())
        .ok_or_else(|| ControllerError::new(ErrorCode::FENCED_LEADER_EPOCH, message))
}

impl LedgerEdit<'_> {
    fn create(&mut self, name: &str, link: &Link) -> Result<(), ControllerError> {
        match ledger::link(self.image, name) {
            None => self.set_link(name, link),
            Some(known) if known.settings == link.settings => {}
            Some(_) => {
                let message = format!(
                    "Link {name} exists with other settings. Run `milena mirror alter {name}`, or \
                     choose another name."
                );
                return Err(ControllerError::new(ErrorCode::DUPLICATE_RESOURCE, message));
            }
        }
        Ok(())
    }

    fn alter(&mut self, name: &str, new: &LinkSettings, rank: i64) -> Result<(), ControllerError> {
        new.validate().or_else(invalid)?;
        let mut link = self.link(name)?;
        let old = std::mem::replace(&mut link.settings, new.clone());
        if new.gains_access(&old) {
            link.access_rank = rank;
        }
        // A migration in stages selects its next topics after it has promoted the last.
        link.is_switched &= new.topics.iter().all(|it| old.topics.contains(it))
            && old.excluded_topics.iter().all(|it| new.excluded_topics.contains(it));
        self.set_link(name, &link);
        Ok(())
    }

    /// Checks a link, and prepares the cluster for its first one.
    fn new_link(
        &mut self,
        name: &str,
        settings: &LinkSettings,
        source_cluster_id: &str,
        context: CommandContext<'_>,
    ) -> Result<Link, ControllerError> {
        validate_link_name(name).and_then(|()| settings.validate()).or_else(invalid)?;
        self.require_readable(name)?;
        if source_cluster_id.is_empty() {
            let message = "The source has no cluster id. It must be Apache Kafka 2.8 or later.";
            return invalid(message.to_owned());
        }
        if source_cluster_id == context.cluster_id {
            return invalid(describe_same_cluster_id(source_cluster_id));
        }
        let links = ledger::links(self.image);
        match links.get(name) {
            Some(known) if known.source_cluster_id != source_cluster_id => {
                let source = &known.source_cluster_id;
                let message =
                    format!("Link {name} exists, from cluster {source}. Choose another name.");
                return Err(ControllerError::new(ErrorCode::DUPLICATE_RESOURCE, message));
            }
            None if links.len() >= MAX_LINKS => {
                return invalid(format!("A cluster can have at most {MAX_LINKS} links."));
            }
            _ => {}
        }
        if ProducerIdRanges::of(self.image).is_none() {
            let ranges = ProducerIdRanges::choose(self.image.next_producer_id().0, context.random);
            self.records.push(ranges.record());
            self.records.push(MetadataRecord::ProducerIds(ProducerIdsRecord {
                broker_id: NodeId::NONE,
                broker_epoch: BrokerEpoch(-1),
                next_producer_id: ProducerId(ranges.base),
            }));
        }
        let (settings, source_cluster_id) = (settings.clone(), source_cluster_id.to_owned());
        Ok(Link { settings, source_cluster_id, ..Link::default() })
    }

    fn set_paused(
        &mut self,
        name: &str,
        topics: &[String],
        is_paused: bool,
    ) -> Result<(), ControllerError> {
        let (mut link, entries) = (self.link(name)?, self.entries(name, topics)?);
        let promoted = entries.iter().filter(|(_, entry)| !entry.is_mirror()).count();
        // A link that is paused after its promotion can follow group offsets again.
        let has_no_effect = !topics.is_empty() || (promoted == entries.len() && !link.is_paused);
        if promoted > 0 && has_no_effect && !is_paused {
            return invalid(format!(
                "Promoted topics of link {name} cannot mirror again. Run `milena mirror reverse` \
                 on their former source instead."
            ));
        }
        for (topic, entry) in entries.into_iter().filter(|(_, entry)| entry.is_mirror()) {
            // A cancelled promotion leaves the link as it was.
            link.is_switched &= !matches!(entry.phase, MirrorPhase::Promoting(_));
            let phase = if is_paused { MirrorPhase::Paused } else { MirrorPhase::Mirroring };
            self.set_topic(topic, &MirroredTopic { phase, ..entry });
        }
        if topics.is_empty() || !is_paused {
            link.is_paused = is_paused;
        }
        self.set_link(name, &link);
        Ok(())
    }

    fn skip(&mut self, link: &str, partitions: &[StoppedPartition]) -> Result<(), ControllerError> {
        require_current(self.edit_partitions(link, partitions, |edit, (_, entry), stopped| {
            entry.accepted_gaps.insert(stopped.partition, stopped.offset);
            // What compaction has removed so far is accepted too.
            (entry.created_at, entry.current_at) = (edit.now.0, None);
        }))
    }

    fn delete(&mut self, name: &str, deletes_mirrors: bool) -> Result<(), ControllerError> {
        if !ledger::is_link_unreadable(self.image, name) {
            self.link(name)?;
        }
        let entries = self.entries(name, &[])?;
        let is_busy =
            |it: &MirroredTopic| if it.is_mirror() { !deletes_mirrors } else { it.is_cut() };
        if let Some((topic, entry)) = entries.iter().find(|(_, entry)| is_busy(entry)) {
            let topic = topic.name();
            return invalid(match entry.is_mirror() {
                true => format!(
                    "Link {name} has mirrors, such as {topic}. To keep them, run `milena mirror \
                     promote {name}` or `milena mirror failover {name}` first. To delete them, add \
                     --delete-mirrors."
                ),
                false => format!(
                    "Topic {topic} is being truncated. Stop any group that `milena mirror status \
                     {name}` names, and try again."
                ),
            });
        }
        let mirrors = entries.iter().filter(|(_, entry)| entry.is_mirror());
        let mirrors: Vec<TopicRef> = mirrors.map(|(topic, _)| TopicRef::Id(topic.id())).collect();
        let deletion = self.controller.delete_topics(&mirrors);
        deletion.response.into_iter().try_for_each(|deleted| deleted.map(drop))?;
        self.records.extend(deletion.records);
        // A later link of this name must not take the promoted topics for its own.
        for (topic, entry) in entries.into_iter().filter(|(_, entry)| !entry.is_mirror()) {
            let detached = MirroredTopic { link: String::new(), ..entry };
            self.records.push(ledger::topic_record(topic.id(), Some(&detached)));
        }
        for key in ledger::copied_entries(self.image, name) {
            self.records.push(ledger::copied_record(name, &key, false));
        }
        self.records.push(ledger::link_record(name, None));
        Ok(())
    }

    /// Removes the entries of topics that are gone for good. That of a promoted topic stays as
    /// long as its link, which would otherwise mirror it again.
    pub(super) fn forget_deleted_topics(&mut self) {
        let image = self.image;
        let restorable: BTreeSet<Uuid> = DeletedTopic::ids(image).collect();
        let is_gone = |id: Uuid| image.topic_by_id(id).is_none() && !restorable.contains(&id);
        for (id, entry) in ledger::topics(image).filter(|(id, _)| is_gone(*id)) {
            if ledger::link(image, &entry.link).is_none_or(|link| !entry.has_left(&link)) {
                self.records.push(ledger::topic_record(id, None));
            }
        }
        for (id, _) in ledger::fences(image).filter(|(id, _)| is_gone(*id)) {
            self.records.push(ledger::fence_record(id, None));
        }
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, Offset};
    use milena_protocol::metadata_record::FeatureLevelRecord;

    use super::*;
    use crate::configs::StaticValues;
    use crate::metadata::image::{MILENA_VERSION, MetadataImage, OWN_FORMATS_LEVEL};
    use crate::metadata::private::MIRROR;
    use crate::mirror::ledger::FenceMethod;

    fn on_unreadable_link(command: &MirrorCommand) -> Result<Vec<MetadataRecord>, ControllerError> {
        let level =
            FeatureLevelRecord { name: MILENA_VERSION.into(), feature_level: OWN_FORMATS_LEVEL };
        let records =
            [MetadataRecord::from(level), MIRROR.sibling("links").text_record("a", Some("?"))];
        let mut image = MetadataImage::default();
        for (offset, record) in (0..).zip(&records) {
            image.replay(Offset(offset), LeaderEpoch(1), record).unwrap();
        }
        let controller = Controller::new(NodeId(1), StaticValues::default(), image);
        let context = CommandContext { cluster_id: "here", now: Timestamp(1), random: 1 };
        let ControllerDecision { records, response } = controller.command_mirror(command, context);
        response.map(|_| records)
    }

    #[test]
    fn an_unreadable_link_is_neither_changed_nor_used() {
        let (link, source) = (|| "a".to_owned(), || "there".to_owned());
        let settings =
            || LinkSettings { bootstrap: "source:9092".to_owned(), ..LinkSettings::default() };
        for command in [
            MirrorCommand::Create {
                link: link(),
                settings: settings(),
                source_cluster_id: source(),
                access_rank: None,
            },
            MirrorCommand::Alter { link: link(), settings: settings(), access_rank: None },
            MirrorCommand::Pause { link: link(), topics: Vec::new() },
            MirrorCommand::Resume { link: link(), topics: Vec::new() },
            MirrorCommand::Promote {
                link: link(),
                topics: Vec::new(),
                fence: FenceMethod::ReadOnly,
            },
            MirrorCommand::Reverse {
                link: link(),
                settings: settings(),
                source_cluster_id: source(),
                access_rank: None,
                topics: Vec::new(),
            },
        ] {
            let error = format!("{:?}", on_unreadable_link(&command).unwrap_err());
            assert!(error.contains("Link a cannot be read"), "{command:?}: {error}");
        }
    }

    #[test]
    fn an_unreadable_link_can_be_deleted() {
        let deletion = MirrorCommand::Delete { link: "a".to_owned(), deletes_mirrors: false };
        assert_eq!(on_unreadable_link(&deletion).unwrap(), [ledger::link_record("a", None)]);
    }
}
