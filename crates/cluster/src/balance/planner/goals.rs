//! The order of the goals, and the hysteresis that keeps a balanced cluster still.

use super::layout::{Layout, Metric, Tolerance};
use super::{counts, leaders, loads, safety};
use crate::balance::model::{BalancePlan, ClusterModel};

/// How often counts and loads take turns in one plan.
const MAX_PASSES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanScope {
    /// Only empties draining and dead brokers.
    Evacuate,
    /// All goals, but nothing unless a broker is about 10 % from the mean.
    IfUneven,
    /// All goals, until counts are within 1 and loads within 5 % of each other.
    Thorough,
}

/// Plans the moves for a cluster. The same model gives the same plan.
pub fn plan(model: &ClusterModel, scope: PlanScope) -> BalancePlan {
    let mut layout = Layout::new(model);
    safety::evacuate(&mut layout);
    match scope {
        PlanScope::Evacuate => {}
        PlanScope::Thorough => balance(&mut layout, Tolerance::Tight),
        PlanScope::IfUneven => {
            balance(&mut layout, Tolerance::Loose);
            if layout.has_moves() {
                return plan(model, PlanScope::Thorough);
            }
        }
    }
    layout.into_plan()
}

fn balance(layout: &mut Layout<'_>, tolerance: Tolerance) {
    safety::spread_over_racks(layout);
    safety::relieve_short_directories(layout);
    safety::relieve_full_disks(layout);
    counts::even_out(layout, tolerance);
    for _ in 0..MAX_PASSES {
        loads::even_out(layout, Metric::Bytes, tolerance);
        if layout.model.has_rates {
            loads::even_out(layout, Metric::Rate, tolerance);
        }
        // An exchange may have made a move possible that racks or disks forbade.
        if !counts::even_out(layout, tolerance) {
            break;
        }
    }
    counts::explain(layout);
    // Last, because it chooses among the replicas that the other goals have placed.
    leaders::even_out(layout, tolerance);
}
