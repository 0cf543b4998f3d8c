//! The assignor `sticky`: every member gets the same number of active tasks, give or take one, and
//! keeps those that it had as far as that allows.
//!
//! A task that has to move goes to a member with a standby replica of its state, if one has
//! capacity. Standby replicas are placed in different processes from the active task and from each
//! other.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::codec::Text;

use super::task::{TargetTasks, TaskId, TaskRole};

#[derive(Clone, Debug)]
pub(super) struct TaskSpec<'a> {
    /// The members with their processes and previous target tasks.
    pub members: BTreeMap<&'a Text, (&'a Text, Option<&'a TargetTasks>)>,
    /// All tasks, each with whether it is stateful.
    pub tasks: Vec<(TaskId, bool)>,
    pub standbys: usize,
}

#[derive(Debug)]
struct Loads<'a> {
    by_load: BTreeSet<(usize, &'a Text)>,
    of: BTreeMap<&'a Text, usize>,
}

impl<'a> Loads<'a> {
    fn get(&self, member: &Text) -> usize {
        self.of.get(member).copied().unwrap_or(0)
    }

    fn add(&mut self, member: &'a Text) {
        self.change(member, |load| load + 1);
    }

    fn change(&mut self, member: &'a Text, to: impl Fn(usize) -> usize) {
        let load = self.of.entry(member).or_default();
        self.by_load.remove(&(*load, member));
        *load = to(*load);
        self.by_load.insert((*load, member));
    }
}

pub(super) fn assign(spec: &TaskSpec<'_>) -> BTreeMap<Text, TargetTasks> {
    let mut assignment: BTreeMap<&Text, TargetTasks> =
        spec.members.keys().map(|id| (*id, TargetTasks::new())).collect();
    if spec.members.is_empty() {
        return BTreeMap::new();
    }
    let mut former: BTreeMap<&(TaskRole, TaskId), Vec<&Text>> = BTreeMap::new();
    for (id, (_, had)) in &spec.members {
        for task in had.iter().flat_map(|had| had.iter()) {
            former.entry(task).or_default().push(id);
        }
    }
    let mut loads =
        Loads { by_load: spec.members.keys().map(|id| (0, *id)).collect(), of: BTreeMap::new() };
    let owners = assign_active(spec, &former, &mut loads);
    for (task, owner) in &owners {
        let tasks = assignment.entry(owner).or_default();
        tasks.insert((TaskRole::Active, (*task).clone()));
    }
    assign_standbys(spec, &former, &owners, &mut loads, &mut assignment);
    even_out(spec, &owners, &mut loads, &mut assignment);
    assignment.into_iter().map(|(id, tasks)| (id.clone(), tasks)).collect()
}

fn assign_active<'a>(
    spec: &'a TaskSpec<'a>,
    former: &BTreeMap<&(TaskRole, TaskId), Vec<&'a Text>>,
    loads: &mut Loads<'a>,
) -> BTreeMap<&'a TaskId, &'a Text> {
    let fair = spec.tasks.len() / spec.members.len();
    // This many members get one extra task.
    let mut extra = spec.tasks.len() % spec.members.len();
    let mut owners: BTreeMap<&TaskId, &Text> = BTreeMap::new();
    let mut give = |task: &'a TaskId, candidate: &'a Text, loads: &mut Loads<'a>| {
        let load = loads.get(candidate);
        let has_room = load < fair || (load == fair && extra > 0);
        if has_room {
            extra -= usize::from(load == fair);
            loads.add(candidate);
            owners.insert(task, candidate);
        }
        has_room
    };
    let mut open: Vec<&TaskId> = spec.tasks.iter().map(|(task, _)| task).collect();
    // Subtopologies differ in cost, so a member with too many tasks keeps some of each.
    open.sort_by_key(|task| task.partition);
    for role in [TaskRole::Active, TaskRole::Standby] {
        open.retain(|task| {
            let candidates = former.get(&(role, (*task).clone())).into_iter().flatten();
            !candidates.into_iter().any(|candidate| give(task, candidate, loads))
        });
    }
    // The rest is dealt out one subtopology at a time, for the same reason.
    open.sort();
    for task in open {
        if let Some((_, least)) = loads.by_load.first().copied() {
            give(task, least, loads);
        }
    }
    owners
}

fn assign_standbys<'a>(
    spec: &'a TaskSpec<'a>,
    former: &BTreeMap<&(TaskRole, TaskId), Vec<&'a Text>>,
    owners: &BTreeMap<&'a TaskId, &'a Text>,
    loads: &mut Loads<'a>,
    assignment: &mut BTreeMap<&'a Text, TargetTasks>,
) {
    let process = |id: &Text| spec.members.get(id).map(|(process, _)| *process);
    let with_state = spec.tasks.iter().filter(|(_, has_state)| *has_state).count();
    let fair = (spec.tasks.len() + spec.standbys * with_state).div_ceil(spec.members.len());
    for (task, _) in spec.tasks.iter().filter(|(_, has_state)| *has_state) {
        let owner = owners.get(task).copied();
        let mut taken: BTreeSet<&Text> = owner.and_then(process).into_iter().collect();
        let had = |role| former.get(&(role, task.clone())).into_iter().flatten().copied();
        // A member that loses the active task has its state too.
        let former: Vec<&Text> = had(TaskRole::Standby).chain(had(TaskRole::Active)).collect();
        for _ in 0..spec.standbys {
            let is_open = |id: &&Text| process(id).is_some_and(|it| !taken.contains(it));
            let known = former.iter().copied().filter(is_open).find(|id| loads.get(id) < fair);
            let least = || loads.by_load.iter().map(|(_, id)| *id).find(is_open);
            let Some(chosen) = known.or_else(least) else { break };
            taken.extend(process(chosen));
            loads.add(chosen);
            let tasks = assignment.entry(chosen).or_default();
            tasks.insert((TaskRole::Standby, task.clone()));
        }
    }
}

/// Moves standby replicas from heavily loaded members to others, because the first placements may
/// have left the later ones no choice.
fn even_out<'a>(
    spec: &'a TaskSpec<'a>,
    owners: &BTreeMap<&'a TaskId, &'a Text>,
    loads: &mut Loads<'a>,
    assignment: &mut BTreeMap<&'a Text, TargetTasks>,
) {
    let process = |id: &Text| spec.members.get(id).map(|(process, _)| *process);
    for (task, _) in spec.tasks.iter().filter(|(_, has_state)| *has_state) {
        let (least, most) = (loads.by_load.first(), loads.by_load.last());
        if least.zip(most).is_none_or(|((least, _), (most, _))| *most < least + 2) {
            return;
        }
        let copy = (TaskRole::Standby, task.clone());
        let holders = assignment.iter().filter(|(_, tasks)| tasks.contains(&copy));
        let holders: Vec<&Text> = holders.map(|(id, _)| *id).collect();
        let with_copy = holders.iter().chain(owners.get(task)).filter_map(|id| process(id));
        let mut taken: BTreeSet<&Text> = with_copy.collect();
        for holder in holders {
            let is_open = |id: &&Text| process(id).is_some_and(|it| !taken.contains(it));
            let Some(least) = loads.by_load.iter().map(|(_, id)| *id).find(is_open) else { break };
            if loads.get(holder) < loads.get(least) + 2 {
                continue;
            }
            if let Some(tasks) = assignment.get_mut(holder) {
                tasks.remove(&copy);
            }
            assignment.entry(least).or_default().insert(copy.clone());
            loads.change(holder, |load| load.saturating_sub(1));
            loads.add(least);
            taken.extend(process(least));
        }
    }
}

#[cfg(test)]
mod tests;
