//! Runs controller decisions, validates their records and proposes them to the quorum.

use milena_cluster::controller::{Controller, ControllerDecision, MetadataProposal};
use milena_cluster::quorum::QuorumInput;
use milena_protocol::codec::EncodeError;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::metadata_record::MetadataRecord;

use super::driver::ControllerDriver;
use super::error::FatalError;
use super::handle::{DecisionContext, DecisionJob, DecisionReply, ReplyTiming};

impl ControllerDriver {
    /// Runs a controller decision and appends its records, which the next
    /// [`ControllerDriver::commit`] syncs.
    pub fn decide<A>(
        &mut self,
        decide: impl FnOnce(&Controller) -> ControllerDecision<A>,
    ) -> Result<A, FatalError> {
        let ControllerDecision { records, response } = match &self.duties {
            Some(duties) => decide(self.controller().with_reports(&duties.sessions).as_ref()),
            None => decide(self.controller()),
        };
        self.propose(records)?;
        Ok(response)
    }

    /// Appends records as one atomic batch, which the next [`ControllerDriver::commit`] syncs.
    pub fn propose(&mut self, records: Vec<MetadataRecord>) -> Result<(), FatalError> {
        let proposal =
            self.encode(records).map_err(FatalError::context("cannot encode a metadata record"))?;
        self.append(proposal)
    }

    /// Runs a decision requested by a task of this node. The reply is sent once it is committed.
    pub(super) fn run_job(
        &mut self,
        job: DecisionJob,
        timing: ReplyTiming,
    ) -> Result<(), FatalError> {
        let now = self.quorum.now();
        // If this controller is not active, the job is dropped, which notifies the caller.
        let Some(duties) = self.duties.as_mut() else { return Ok(()) };
        assert_eq!(duties.epoch(), self.quorum.member.epoch(), "a decision in an earlier epoch");
        let view = self.quorum.store.controller().with_reports(&duties.sessions);
        let (records, reply) =
            job(DecisionContext { controller: &view, sessions: &mut duties.sessions, now });
        drop(view);
        match self.admit(records)? {
            Ok(proposal) => {
                self.append(proposal)?;
                self.reply_when_committed(timing, reply);
            }
            Err(code) => reply(Err(code)),
        }
        Ok(())
    }

    /// Raises `kraft.version` to a level at which the voters are stored in the log.
    pub(super) fn upgrade_kraft_version(
        &mut self,
        level: i16,
        reply: DecisionReply,
    ) -> Result<(), FatalError> {
        if !self.is_leading() {
            reply(Err(ErrorCode::NOT_CONTROLLER));
            return Ok(());
        }
        let is_there = self.quorum.member.kraft_version() == level;
        if is_there || self.step(QuorumInput::UpgradeKraftVersion(level))? {
            self.reply_when_committed(ReplyTiming::InEffect, reply);
        } else {
            reply(Err(ErrorCode::INVALID_UPDATE_VERSION));
        }
        Ok(())
    }

    /// Replies once everything appended so far is committed, which may be immediately.
    fn reply_when_committed(&mut self, timing: ReplyTiming, reply: DecisionReply) {
        let end = self.quorum.member.log_end_offset();
        self.quorum.decisions.push(end, timing, reply);
        self.quorum.reply_to_committed(None);
    }

    /// Encodes the records of a decision, if they fit into the log and onto the disk. A log that is
    /// offline is fatal: this node would otherwise lead and reject every change.
    fn admit(
        &self,
        records: Vec<MetadataRecord>,
    ) -> Result<Result<MetadataProposal, ErrorCode>, FatalError> {
        // Encoding fails only if a field of the request is too long.
        let Ok(proposal) = self.encode(records) else { return Ok(Err(ErrorCode::INVALID_REQUEST)) };
        let log = &self.quorum.store.log;
        if let Err(code) = proposal.check_size(log.config().segment_bytes as usize) {
            return Ok(Err(code));
        }
        match proposal.required_free_space().map_or(Ok(()), |bytes| log.ensure_capacity(bytes)) {
            Ok(()) => Ok(Ok(proposal)),
            Err(error) if error.is_offline() => {
                Err(FatalError(format!("cannot append to the metadata log: {error}")))
            }
            Err(error) => {
                warn!(%error, "no disk space for a metadata change");
                Ok(Err(ErrorCode::KAFKA_STORAGE_ERROR))
            }
        }
    }

    fn encode(&self, records: Vec<MetadataRecord>) -> Result<MetadataProposal, EncodeError> {
        MetadataProposal::encode(records, self.controller().image().metadata_version())
    }

    fn append(&mut self, proposal: MetadataProposal) -> Result<(), FatalError> {
        let MetadataProposal { records, values } = proposal;
        if records.is_empty() {
            return Ok(());
        }
        self.quorum.store.propose(records);
        if self.step(QuorumInput::Propose(values))? {
            Ok(())
        } else {
            Err(FatalError(
                "the controller proposed records while this node was not the leader".into(),
            ))
        }
    }
}
