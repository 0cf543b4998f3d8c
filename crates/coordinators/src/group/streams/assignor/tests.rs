use milena_protocol::ids::PartitionIndex;

use super::*;

fn task(partition: i32) -> TaskId {
    TaskId { subtopology: "0".into(), partition: PartitionIndex(partition) }
}

/// Assigns `count` tasks to members named with their process and a number, such as `a1`.
fn assigned(
    members: &[&str],
    before: &BTreeMap<Text, TargetTasks>,
    count: i32,
    standbys: usize,
) -> BTreeMap<Text, TargetTasks> {
    let ids: Vec<(Text, Text)> = members.iter().map(|id| ((*id).into(), id[..1].into())).collect();
    let members = ids.iter().map(|(id, process)| (id, (process, before.get(id)))).collect();
    assign(&TaskSpec { members, tasks: (0..count).map(|it| (task(it), true)).collect(), standbys })
}

fn of_role(tasks: &TargetTasks, role: TaskRole) -> BTreeSet<&TaskId> {
    tasks.iter().filter(|(of, _)| *of == role).map(|(_, task)| task).collect()
}

#[test]
fn tasks_are_even_and_stay_where_they_are() {
    let first = assigned(&["a1", "b1"], &BTreeMap::new(), 10, 0);
    let counts =
        |of: &BTreeMap<Text, TargetTasks>| of.values().map(|it| it.len()).collect::<Vec<_>>();
    assert_eq!(counts(&first), [5, 5]);
    let more = assigned(&["a1", "b1", "c1"], &first, 10, 0);
    let mut sizes = counts(&more);
    sizes.sort_unstable();
    assert_eq!(sizes, [3, 3, 4]);
    let kept = ["a1", "b1"].map(|id| more[id].intersection(&first[id]).count());
    assert_eq!(kept.iter().sum::<usize>(), more["a1"].len() + more["b1"].len());
    assert_eq!(assigned(&["a1", "b1", "c1"], &more, 10, 0), more);
}

#[test]
fn a_new_member_gets_tasks_of_every_subtopology() {
    let of = |id: &str| [0, 1].map(|it| (TaskId { subtopology: id.into(), ..task(it) }, false));
    let tasks = [of("0"), of("1")].concat();
    let mut all = TargetTasks::new();
    all.extend(tasks.iter().map(|(id, _)| (TaskRole::Active, id.clone())));
    let (old, new) = (Text::from("old"), Text::from("new"));
    let members = [(&old, (&old, Some(&all))), (&new, (&new, None))].into_iter().collect();
    let found = assign(&TaskSpec { members, tasks, standbys: 0 });
    let moved: Vec<&str> = found["new"].iter().map(|(_, id)| id.subtopology.as_str()).collect();
    assert_eq!(moved, ["0", "1"]);
}

/// Replicas in one process would fail together, and two threads would open the same directory.
#[test]
fn standby_replicas_are_in_other_processes() {
    let found = assigned(&["a1", "a2", "b1", "b2", "c1"], &BTreeMap::new(), 12, 2);
    for partition in 0..12 {
        let holders =
            found.iter().filter(|(_, tasks)| tasks.iter().any(|(_, it)| *it == task(partition)));
        let processes: BTreeSet<&str> = holders.map(|(id, _)| &id[..1]).collect();
        assert_eq!(processes.len(), 3, "{partition}");
    }
    // Two processes can hold only one standby replica.
    let found = assigned(&["a1", "b1"], &BTreeMap::new(), 4, 2);
    assert!(found.values().all(|tasks| tasks.len() == 4));
}

/// A standby must take over from a failed process, so that the state need not be restored
/// elsewhere.
#[test]
fn the_copy_takes_over() {
    let before = assigned(&["a1", "b1", "c1"], &BTreeMap::new(), 9, 1);
    let after = assigned(&["b1", "c1"], &before, 9, 1);
    let lost = of_role(&before["a1"], TaskRole::Active);
    let warm = lost.iter().filter(|task| {
        after.iter().any(|(id, tasks)| {
            of_role(tasks, TaskRole::Active).contains(**task)
                && of_role(&before[id], TaskRole::Standby).contains(**task)
        })
    });
    assert!(warm.count() >= 2, "{before:?} {after:?}");
}
