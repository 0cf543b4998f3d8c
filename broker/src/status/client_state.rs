//! Shows how much memory the state of clients takes, in the health check and as metrics.

use std::fmt;
use std::sync::Arc;

use milena_cluster::client_state::StateLevel;
use milena_reports::format::size::format_bytes;
use milena_reports::health::ProblemKind;
use milena_runtime::limits::state_budget::{StateBudget, StateBudgets};
use milena_runtime::telemetry::problems::{Failure, ProblemBoard, ProblemSource};
use milena_runtime::telemetry::scrape::MetricType;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};

const NAME: &str = "client state";

pub(super) struct StateCheck {
    warnings: Arc<ProblemSource>,
    problems: Arc<ProblemSource>,
}

impl StateCheck {
    pub(super) fn new(board: &ProblemBoard) -> Self {
        Self {
            warnings: board.source(ProblemKind::MemoryPressure, NAME),
            problems: board.source(ProblemKind::FullClientState, NAME),
        }
    }

    pub(super) fn sample(&self, budgets: &StateBudgets) {
        let failure = |is_listed: fn(StateLevel) -> bool| {
            let listed = budgets.all().filter(|budget| is_listed(budget.level()));
            let mut causes: Vec<String> = listed.map(describe).collect();
            if is_listed(budgets.level()) {
                causes.push(describe_all(budgets));
            }
            let failure = (!causes.is_empty()).then(|| Failure::new(&causes.join("; ")));
            failure.map(Failure::permanent).into_iter().collect()
        };
        self.warnings.report(failure(|level| level.needs_warning() && !level.is_full()));
        self.problems.report(failure(StateLevel::is_full));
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
    let extent = match level {
        _ if level.used_bytes > level.limit_bytes => "more than",
        _ if level.is_full() => "all of",
        _ => "most of",
    };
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
