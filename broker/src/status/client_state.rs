//! Shows how much memory the state of clients takes, in the health check and as metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::client_state::{ClientState, Shortage, StateLevel};
use milena_reports::format::size::format_bytes;
use milena_reports::health::ProblemKind;
use milena_runtime::limits::state_budget::{StateBudget, StateBudgets};
use milena_runtime::telemetry::problems::{Failure, ProblemBoard, ProblemSource};
use milena_runtime::telemetry::scrape::MetricType;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};
use tokio::time::Instant;

const NAME: &str = "client state";
/// How long the health check shows a rejection.
const REJECTION_MEMORY: Duration = Duration::from_secs(60);

pub(super) struct StateCheck {
    warnings: Arc<ProblemSource>,
    problems: Arc<ProblemSource>,
    /// The latest rejection of each kind, with its origin.
    rejections: BTreeMap<ClientState, (String, Shortage, Instant)>,
}

impl StateCheck {
    pub(super) fn new(board: &ProblemBoard) -> Self {
        Self {
            warnings: board.source(ProblemKind::MemoryPressure, NAME),
            problems: board.source(ProblemKind::FullClientState, NAME),
            rejections: BTreeMap::new(),
        }
    }

    /// Only the rejection of a client that has caused little is a problem, so a node that merely
    /// starts above its limits does not stop a rolling restart.
    pub(super) fn sample(&mut self, budgets: &StateBudgets) {
        let (mut warnings, mut problems) = (Vec::new(), Vec::new());
        let is_all_short = budgets.level().needs_warning();
        for budget in budgets.all() {
            let (state, is_short) = (budget.state(), budget.level().needs_warning());
            warnings.extend(is_short.then(|| describe(budget)));
            if let Some((origin, shortage)) = budget.take_rejection() {
                self.rejections.insert(state, (origin, shortage, Instant::now()));
            }
            let recent = self.rejections.get(&state).filter(|it| it.2.elapsed() < REJECTION_MEMORY);
            if let Some((origin, shortage, _)) = recent.filter(|_| is_short || is_all_short) {
                let list = if *shortage == Shortage::Limit { &mut problems } else { &mut warnings };
                list.push(format!("{origin} may not add {}", state.row().name));
            }
        }
        warnings.extend(is_all_short.then(|| describe_all(budgets)));
        for (source, causes) in [(&self.warnings, warnings), (&self.problems, problems)] {
            let failure = (!causes.is_empty()).then(|| Failure::new(&causes.join("; ")));
            source.report(failure.map(Failure::permanent).into_iter().collect());
        }
    }
}

/// The text has no amount that changes, because each new text is logged.
fn describe(budget: &StateBudget) -> String {
    let (row, level) = (budget.state().row(), budget.level());
    format!("{} take {}{}: {}", row.name, extent(level), origin_clause(budget), row.remedy)
}

fn describe_all(budgets: &StateBudgets) -> String {
    let largest = budgets.all().max_by_key(|budget| budget.level().used_bytes);
    let largest =
        largest.map(|it| format!(", above all {}{}", it.state().row().name, origin_clause(it)));
    format!("all kinds together take {}{}", extent(budgets.level()), largest.unwrap_or_default())
}

fn extent(level: StateLevel) -> String {
    let extent = if level.is_exceeded() { "more than" } else { "most of" };
    format!("{extent} their {}", format_bytes(level.limit_bytes as i64))
}

fn origin_clause(budget: &StateBudget) -> String {
    budget.largest_origin().map(|it| format!(", mainly for {it}")).unwrap_or_default()
}

pub(super) struct StateMetrics(pub(super) Arc<StateBudgets>);

impl FeatureMetrics for StateMetrics {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let rows = || self.0.all().map(|budget| ([("state", budget.state().row().label)], budget));
        let used = rows().map(|(labels, budget)| (labels, budget.level().used_bytes));
        page.rows("milena_client_state_bytes", "Memory that the state of clients takes", used)?;
        let limits = rows().map(|(labels, budget)| (labels, budget.level().limit_bytes));
        let help = "Memory beyond which the state of clients may not grow";
        page.rows("milena_client_state_limit_bytes", help, limits)?;
        let help = "Requests that were rejected because they would add to the state of clients";
        let mut family =
            page.family("milena_client_state_rejections", help, MetricType::Counter)?;
        rows().try_for_each(|(labels, budget)| family.add(&labels, budget.rejections()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_above_its_limit_fails_only_once_a_small_client_is_rejected() {
        let (board, budgets) = (ProblemBoard::default(), StateBudgets::new(64_000));
        let (mut check, budget) = (StateCheck::new(&board), budgets.of(ClientState::Offsets));
        let meter = budget.meter();
        let mut sample = |used_bytes, origin: &str, bytes| {
            meter.set(used_bytes);
            let _ = budget.admit_at(budget.level(), &origin, bytes);
            check.sample(&budgets);
            board.current().pop().map(|it| (it.kind, it.cause)).unwrap()
        };
        let (kind, cause) = sample(33_000, "User:large", 5_000);
        assert_eq!(kind, ProblemKind::MemoryPressure);
        assert!(cause.contains("User:large may not add groups"), "{cause}");
        let (kind, cause) = sample(41_000, "User:small", 1);
        assert_eq!(kind, ProblemKind::FullClientState);
        assert!(cause.contains("User:small may not add groups"), "{cause}");
    }
}
