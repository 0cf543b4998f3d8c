//! Members acknowledge records and leave, and the responses are checked.

use milena_coordinators::share::partition::{
    AcknowledgeId, AcknowledgeType, Acknowledgement, ShareInput, ShareRules,
};
use milena_protocol::error_code::ErrorCode;

use super::{Request, SharePartitionSimulation, acknowledgement, name};

impl<R: ShareRules> SharePartitionSimulation<R> {
    /// Makes a member acknowledge some of the records that it holds, and sometimes ones that it
    /// does not.
    pub(super) fn acknowledge(&mut self, member: usize) -> Result<(), String> {
        let mut held = std::mem::take(&mut self.members[member]);
        held.sort_by_key(|span| span.start);
        let mut request: Vec<Acknowledgement> = Vec::new();
        for span in held {
            let is_behind = request.last().is_none_or(|last| last.span.end.0 <= span.start);
            if !is_behind || self.rng.chance(400) {
                self.members[member].push(span);
                continue;
            }
            let cut = self.rng.within(span.start as u64, span.end as u64) as i64;
            for part in [span.start..cut, cut..span.end] {
                let kinds = [
                    AcknowledgeType::Accept,
                    AcknowledgeType::Accept,
                    AcknowledgeType::Release,
                    AcknowledgeType::Release,
                    AcknowledgeType::Reject,
                    AcknowledgeType::Renew,
                    AcknowledgeType::Gap,
                ];
                let kind = *self.rng.pick(&kinds).ok_or("no kinds")?;
                if part.is_empty() {
                    continue;
                }
                if kind == AcknowledgeType::Renew || self.rng.chance(200) {
                    self.members[member].push(part.clone());
                }
                if kind == AcknowledgeType::Renew || self.rng.chance(900) {
                    request.push(acknowledgement(part, kind));
                }
            }
        }
        if self.rng.chance(150) {
            let first = request.last().map_or(self.machine.start(), |last| last.span.end).0;
            let first = first + self.rng.below(10) as i64;
            let end = first + self.rng.within(1, 5) as i64;
            request.push(acknowledgement(first..end, AcknowledgeType::Accept));
        }
        if request.is_empty() { Ok(()) } else { self.send(member, request) }
    }

    pub(super) fn send(
        &mut self,
        member: usize,
        request: Vec<Acknowledgement>,
    ) -> Result<(), String> {
        let expected = self.expected(member, &request);
        let mut held = Vec::new();
        if expected.is_ok() {
            for Acknowledgement { span, kind } in &request {
                let own = (span.start.0..span.end.0).filter(|at| self.model.holds(member, *at));
                held.extend(own.map(|at| (at, self.model.entry(at).count, *kind)));
            }
        }
        self.last_request += 1;
        let id = self.last_request;
        let known = Request { member, acknowledgements: request.clone(), held: held.clone() };
        self.requests.insert(id, known);
        let input = ShareInput::Acknowledge {
            id: AcknowledgeId(id),
            member: name(member),
            acknowledgements: request,
        };
        self.step(input, |world| {
            for (offset, _, kind) in held {
                world.model.acknowledge(world.now, member, offset, kind);
                world.ledger.acknowledge(offset, kind);
                let is_end = !matches!(kind, AcknowledgeType::Release | AcknowledgeType::Renew);
                if is_end || world.model.is_given_up(offset) {
                    world.ended.insert(offset);
                }
                if kind == AcknowledgeType::Renew {
                    world.meet("renewed");
                }
            }
        })?;
        match (expected, self.requests.contains_key(&id)) {
            (Err(code), true) => Err(format!("request {id} was not refused with {code:?}")),
            _ => Ok(()),
        }
    }

    fn expected(&self, member: usize, request: &[Acknowledgement]) -> Result<(), ErrorCode> {
        for Acknowledgement { span, kind } in request {
            if span.end > self.machine.end() {
                return Err(ErrorCode::INVALID_REQUEST);
            }
            let mut open = span.start.max(self.machine.start()).0..span.end.0;
            let is_renewal_rejected =
                *kind == AcknowledgeType::Renew && !self.model.settings.may_renew;
            let is_held =
                |at: i64| self.model.holds(member, at) || self.leader.revoked.contains(&at);
            if is_renewal_rejected || !open.all(is_held) {
                return Err(ErrorCode::INVALID_RECORD_STATE);
            }
        }
        Ok(())
    }

    /// Checks that whatever is confirmed to a member has been stored.
    pub(super) fn on_response(
        &mut self,
        AcknowledgeId(id): AcknowledgeId,
        result: Result<(), ErrorCode>,
    ) -> Result<(), String> {
        let request = self.requests.remove(&id).ok_or("answered twice")?;
        match result {
            Ok(()) => {
                for (offset, count, kind) in request.held {
                    self.ledger.confirm(offset, kind);
                    let is_stored = match kind {
                        AcknowledgeType::Renew => true,
                        AcknowledgeType::Release => self.store.count(offset) >= count,
                        _ => {
                            self.confirmed.insert(offset);
                            false
                        }
                    };
                    if !is_stored && !self.store.is_finished(offset) {
                        return Err(format!("{offset} is answered before it is stored"));
                    }
                }
                self.meet("finished");
                Ok(())
            }
            Err(ErrorCode::COORDINATOR_NOT_AVAILABLE) => {
                // The member tries again.
                for Acknowledgement { span, .. } in request.acknowledgements {
                    self.members[request.member].push(span.start.0..span.end.0);
                }
                Ok(())
            }
            Err(code) => {
                self.meet("refused");
                match self.expected(request.member, &request.acknowledgements) {
                    Err(expected) if expected == code => Ok(()),
                    other => Err(format!("request {id}: {code:?} instead of {other:?}")),
                }
            }
        }
    }

    pub(super) fn leave(&mut self, member: usize, is_orderly: bool) -> Result<(), String> {
        self.members[member].clear();
        self.meet(if is_orderly { "member closed" } else { "member left" });
        let input = if is_orderly { ShareInput::MemberClosed } else { ShareInput::MemberLeft };
        self.step(input(name(member)), |world| {
            world.model.leave(world.now, member, is_orderly);
            world.note_spent();
        })?;
        Ok(())
    }
}
