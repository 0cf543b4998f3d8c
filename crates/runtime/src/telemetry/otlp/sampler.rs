//! Decides which requests get a span.

use std::sync::atomic::{AtomicU64, Ordering};

use super::trace_parent::TraceParent;

/// A ratio of 1 as an integer. W3C Trace Context makes this many of a trace id's last bits random.
const WHOLE: u64 = 1 << 56;

/// How a record's `traceparent` header affects sampling.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ParentRule {
    /// A recorded trace is joined, and any other is ignored: `milena.traces.sample.ratio`.
    #[default]
    JoinRecorded,
    /// The parent decides either way: the samplers `parentbased_*`.
    Follow,
    /// The ratio decides, by the trace id: `always_on` and `traceidratio`.
    ByTraceId,
}

/// The sampling settings.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sampling {
    /// The fraction of requests that get a span, from 0 to 1.
    pub ratio: f64,
    /// What applies to requests with a parent.
    pub parent_rule: ParentRule,
}

/// Samples requests evenly, without a lock or a random number.
#[derive(Debug)]
pub struct Sampler {
    /// The ratio, as a part of [`WHOLE`].
    share: u64,
    parent_rule: ParentRule,
    /// The sum of the shares of all requests. A request is sampled when it passes a whole.
    sum: AtomicU64,
}

impl Sampler {
    /// A sampler that samples the first request, unless the ratio is 0.
    pub fn new(Sampling { ratio, parent_rule }: Sampling) -> Self {
        Self { share: (ratio * WHOLE as f64) as u64, parent_rule, sum: AtomicU64::new(0) }
    }

    /// Whether the next request without a parent starts a trace.
    pub fn starts_trace(&self) -> bool {
        self.share > 0 && self.sum.fetch_add(self.share, Ordering::Relaxed) % WHOLE < self.share
    }

    /// Whether a request gets a span in the trace of this parent.
    pub fn joins(&self, parent: &TraceParent) -> bool {
        match self.parent_rule {
            ParentRule::JoinRecorded | ParentRule::Follow => parent.is_recorded,
            ParentRule::ByTraceId => parent.id.trace as u64 % WHOLE + self.share >= WHOLE,
        }
    }

    /// Whether a request whose parent is not joined may still start a trace of its own.
    pub fn ignores_other_parents(&self) -> bool {
        self.parent_rule == ParentRule::JoinRecorded
    }
}

#[cfg(test)]
mod tests {
    use super::super::trace_parent::SpanId;
    use super::*;

    #[test]
    fn every_ratio_is_met() {
        for (ratio, expected) in [(0.0, 0), (0.001, 1), (0.4, 400), (0.7, 700), (1.0, 1000)] {
            let sampler = Sampler::new(Sampling { ratio, ..Sampling::default() });
            let sampled = (0..1000).filter(|_| sampler.starts_trace()).count();
            assert_eq!(sampled, expected, "{ratio}");
        }
    }

    #[test]
    fn only_the_trace_id_matters_to_a_sampler_that_is_not_parent_based() {
        let joins = |parent_rule, trace: u64, is_recorded| {
            let parent = TraceParent { id: SpanId { trace: trace.into(), span: 1 }, is_recorded };
            Sampler::new(Sampling { ratio: 0.5, parent_rule }).joins(&parent)
        };
        assert!(joins(ParentRule::ByTraceId, WHOLE / 2, false));
        assert!(!joins(ParentRule::ByTraceId, WHOLE / 2 - 1, true));
        assert!(joins(ParentRule::Follow, 1, true));
        assert!(!joins(ParentRule::Follow, WHOLE - 1, false));
    }
}
