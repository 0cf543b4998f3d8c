//! Builds the quorum member and the metadata in memory from the snapshot and the log after it.

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::ledger::MetadataLedger;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::quorum::{KraftMember, RestoredLog, RestoredMember};
use milena_cluster::time::ClockReading;
use milena_storage::Log;

use super::error::FatalError;
use super::known_voters::KnownVoters;
use super::lost_metadata;
use super::metadata_tail::MetadataTail;

/// What a start has read before the log.
#[derive(Clone)]
pub(super) struct MemberStart {
    /// The member without the log after its snapshot.
    pub(super) member: RestoredMember,
    /// The snapshot's image.
    pub(super) image: MetadataImage,
    pub(super) static_values: StaticValues,
}

impl MemberStart {
    pub(super) fn replay(
        self,
        log: &Log,
        MetadataTail { batches, end_offset, epochs, control }: MetadataTail,
        known_voters: &KnownVoters,
        now: ClockReading,
    ) -> Result<(KraftMember, MetadataLedger), FatalError> {
        let Self { member, image, static_values } = self;
        let mut neighbours = batches.iter().zip(batches.iter().skip(1));
        if let Some((before, _)) = neighbours.find(|(it, next)| it.end_offset < next.base_offset)
            && known_voters.has_others()
        {
            return Err(FatalError(format!(
                "{} lacks metadata from offset {} on. Start the node again, so that it fetches \
                 that from the other voters",
                log.path().display(),
                before.end_offset,
            )));
        }
        let node = member.me.key.id;
        let restored = RestoredLog { epochs, end_offset, ..member.log };
        let mut quorum =
            KraftMember::restore(RestoredMember { log: restored, control, ..member }, now);
        if let Some(cause) = log.incomplete() {
            lost_metadata::log_incomplete(log, cause);
            quorum.mark_incomplete(known_voters.before_loss(quorum.voters()), now);
        }
        let metadata = MetadataLedger::new(node, static_values, image, batches)
            .map_err(FatalError::context("cannot replay a metadata record"))?;
        Ok((quorum, metadata))
    }
}
