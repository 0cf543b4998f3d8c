//! Explores a model until all states are visited or a counterexample is found, and reports the
//! result.

use std::collections::BTreeSet;
use std::fmt::{self, Debug, Display};
use std::hash::Hash;
use std::time::{Duration, Instant};

use stateright::{Checker, Expectation, HasDiscoveries, Model};

pub trait DesignModel: Model {
    /// The protocol that it models.
    const MODEL: &'static str;

    fn design(&self) -> String;

    fn scope(&self) -> String;

    /// Returns the property that a faulty design violates, or `None` for the correct design.
    fn refuted_by(&self) -> Option<&'static str>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModelVerdict {
    /// Every property holds in every state, and every event that must be possible happens.
    Holds,
    Broken {
        property: &'static str,
        /// The actions that lead to the violation, and the state that they lead to.
        path: Vec<String>,
    },
    /// No property is violated, but an event that must be possible never happens, so the model
    /// proves less than it claims.
    Vacuous { property: &'static str },
}

#[derive(Clone, Debug)]
pub struct ExplorationReport {
    pub model: &'static str,
    pub design: String,
    pub scope: String,
    /// The property that the design is expected to violate.
    pub refuted_by: Option<&'static str>,
    pub states: usize,
    /// The number of transitions between them.
    pub steps: usize,
    /// The length of the longest shortest path to a state.
    pub depth: usize,
    pub elapsed: Duration,
    pub verdict: ModelVerdict,
}

impl ExplorationReport {
    pub fn outcome(&self) -> String {
        match &self.verdict {
            ModelVerdict::Holds => "holds".to_owned(),
            ModelVerdict::Broken { property, path } => {
                format!("broken after {} steps: {property}", path.len().saturating_sub(1))
            }
            ModelVerdict::Vacuous { property } => format!("never happens: {property}"),
        }
    }

    /// Returns whether the correct design holds, or a faulty one violates the expected property.
    pub fn is_as_claimed(&self) -> bool {
        match (&self.verdict, self.refuted_by) {
            (ModelVerdict::Holds, None) => true,
            (ModelVerdict::Broken { property, .. }, Some(expected)) => *property == expected,
            _ => false,
        }
    }
}

impl Display for ExplorationReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { model, design, scope, states, depth, elapsed, .. } = self;
        writeln!(formatter, "{model}, {design}: {scope}")?;
        writeln!(formatter, "  {states} states, depth {depth}, {:.1} s", elapsed.as_secs_f64())?;
        match &self.verdict {
            ModelVerdict::Holds => writeln!(formatter, "  holds"),
            ModelVerdict::Vacuous { property } => {
                writeln!(formatter, "  never happens: {property}")
            }
            ModelVerdict::Broken { property, path } => {
                writeln!(formatter, "  broken: {property}")?;
                path.iter().try_for_each(|step| writeln!(formatter, "    {step}"))
            }
        }
    }
}

/// Explores a model breadth first, so that counterexamples are short.
pub fn check<M>(model: M, threads: usize) -> ExplorationReport
where
    M: DesignModel + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    let (design, scope, refuted_by) = (model.design(), model.scope(), model.refuted_by());
    let properties = model.properties();
    let finish_when = match refuted_by {
        Some(property) => HasDiscoveries::AnyOf(BTreeSet::from([property])),
        None => HasDiscoveries::AnyFailures,
    };
    let begun = Instant::now();
    let checker = model.checker().threads(threads).finish_when(finish_when).spawn_bfs().join();
    let elapsed = begun.elapsed();
    let discoveries = checker.discoveries();
    let is_found = |name: &str| discoveries.contains_key(name);
    let broken = refuted_by.filter(|name| is_found(name)).or_else(|| {
        let failures = properties.iter().filter(|at| at.expectation.discovery_is_failure());
        failures.map(|at| at.name).find(|name| is_found(name))
    });
    let missing = properties
        .iter()
        .filter(|at| at.expectation == Expectation::Sometimes)
        .map(|at| at.name)
        .find(|name| !is_found(name));
    let verdict = match (broken, missing) {
        (Some(property), _) => {
            let path = discoveries[property].clone().into_vec();
            let last = path.last().map(|(state, _)| format!("{state:#?}"));
            let actions = path.iter().filter_map(|(_, action)| action.as_ref());
            let path = actions.map(|action| format!("{action:?}")).chain(last).collect();
            ModelVerdict::Broken { property, path }
        }
        (None, Some(property)) => ModelVerdict::Vacuous { property },
        (None, None) => ModelVerdict::Holds,
    };
    ExplorationReport {
        model: M::MODEL,
        design,
        scope,
        refuted_by,
        states: checker.unique_state_count(),
        steps: checker.state_count(),
        depth: checker.max_depth(),
        elapsed,
        verdict,
    }
}
