//! The properties that must hold after each step.

use stateright::{Model, Property};

use super::design::{OffsetsDesign, OffsetsScope};
use super::logs;
use super::steps::{OffsetsAction, OffsetsModel, OffsetsState, Phase};
use crate::check::DesignModel;

const NOT_AHEAD: &str = "V5: a copied offset is ahead of neither the input nor the output";
const NONE_OPEN: &str = "V6: no mirrored transaction is open once a partition takes writes";
const NO_STATE: &str = "V6: no local producer meets the state of a mirrored one";
const EXACTLY_ONCE: &str = "V7: after a promotion the group skips and repeats nothing";
const SOME_PROMOTION: &str = "a promotion completes with a committed result";
const SOME_REPEAT: &str = "a group repeats a record after a failover";

impl Model for OffsetsModel {
    type State = OffsetsState;
    type Action = OffsetsAction;

    fn init_states(&self) -> Vec<OffsetsState> {
        vec![OffsetsState::default()]
    }

    fn actions(&self, _: &OffsetsState, actions: &mut Vec<OffsetsAction>) {
        use OffsetsAction as Action;
        actions.extend([Action::Produce, Action::SendOffset, Action::Commit, Action::Abort]);
        actions.extend([Action::MarkOutput, Action::MarkOffset, Action::Compact, Action::Fence]);
        actions.extend([Action::CopyInput, Action::CopyOutput, Action::Replicate, Action::Elect]);
        actions.extend([Action::FailOver, Action::Prepare, Action::Admit]);
        actions.extend([Action::ReadOffsets, Action::ReadEnds, Action::EndRound]);
    }

    fn next_state(&self, state: &OffsetsState, action: OffsetsAction) -> Option<OffsetsState> {
        let mut next = state.clone();
        self.step(&mut next, action)?;
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(NOT_AHEAD, |_, state: &OffsetsState| {
                let it = &state.destination;
                it.offset.unwrap_or(0) <= it.inputs.min(logs::results(&it.output))
            }),
            Property::always(NONE_OPEN, |_, state: &OffsetsState| {
                let it = &state.destination;
                !it.takes_writes || !logs::has_open_transaction(&it.output)
            }),
            Property::always(NO_STATE, |_, state: &OffsetsState| {
                let it = &state.destination;
                !it.takes_writes || !logs::has_producer_state(&it.output)
            }),
            Property::always(EXACTLY_ONCE, |_, state: &OffsetsState| {
                let (it, results) = (&state.destination, logs::results(&state.source.output));
                let is_complete = logs::results(&it.output) == results
                    && !logs::has_open_transaction(&state.source.output);
                it.phase != Phase::Promoted
                    || (is_complete && it.offset == Some(results.min(it.inputs)))
            }),
            Property::sometimes(SOME_PROMOTION, |_, state: &OffsetsState| {
                let it = &state.destination;
                it.phase == Phase::Promoted && it.offset > Some(0)
            }),
            Property::sometimes(SOME_REPEAT, |_, state: &OffsetsState| {
                let it = &state.destination;
                it.takes_writes && it.offset.is_some_and(|at| at < logs::results(&it.output))
            }),
        ]
    }
}

impl DesignModel for OffsetsModel {
    const MODEL: &'static str = "mirrored offsets";

    fn design(&self) -> String {
        format!("{:?}", self.design)
    }

    fn scope(&self) -> String {
        let OffsetsScope { inputs, transactions, rounds } = self.scope;
        format!("{inputs} inputs, {transactions} transactions, {rounds} rounds")
    }

    fn refuted_by(&self) -> Option<&'static str> {
        Some(match self.design {
            OffsetsDesign::Correct => return None,
            OffsetsDesign::NoBarrier
            | OffsetsDesign::EndsReadFirst
            | OffsetsDesign::HighWatermarkPasses
            | OffsetsDesign::NotClamped => NOT_AHEAD,
            OffsetsDesign::OffsetsNotReadAgain | OffsetsDesign::UnstableOffsetsCount => {
                EXACTLY_ONCE
            }
            OffsetsDesign::NoAbort | OffsetsDesign::MarkersOnce => NONE_OPEN,
            OffsetsDesign::ProducersKept => NO_STATE,
        })
    }
}
