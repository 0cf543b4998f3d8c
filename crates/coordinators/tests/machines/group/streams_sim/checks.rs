//! The invariants at each step and at the end.

use std::collections::{BTreeMap, BTreeSet};

use milena_coordinators::group::streams::{InternalTopicSpec, StreamsGroupState, TaskId, TaskRole};
use milena_protocol::codec::Text;
use milena_protocol::ids::PartitionIndex;

use super::application::ReleasedApplication;
use super::cluster::StreamsSimulation;
use super::host::StreamsHost;
use super::thread::StreamsThread;

impl<H: StreamsHost> StreamsSimulation<H> {
    /// Checks that no task is active in two members, and that no process has one twice. Threads
    /// that the group has removed do not count: they stop once they are notified.
    pub fn check_owners(&self) -> Result<(), String> {
        let (mut active, mut in_process) = (BTreeSet::new(), BTreeSet::new());
        let members = self.threads.iter().filter(|it| self.log.group.member(&it.id).is_some());
        for thread in members {
            for (role, task) in thread.running.difference(&thread.doubtful) {
                if *role == TaskRole::Active && !active.insert(task) {
                    return Err(format!("{} runs {task:?}, which runs elsewhere", thread.id));
                }
                if !in_process.insert((&thread.process, task)) {
                    return Err(format!("{} has {task:?} twice", thread.process));
                }
            }
        }
        Ok(())
    }

    /// Checks that the group requests only topics that do not exist, with the right partition
    /// counts.
    pub fn check_missing(&self, missing: &[InternalTopicSpec]) -> Result<(), String> {
        let described = self.log.group.describe(&self.image);
        let parts = described.topology.and_then(|topology| topology.subtopologies);
        let first = parts.as_ref().and_then(|parts| parts.first()).ok_or("no topology")?;
        let application = ReleasedApplication::with(&first.subtopology_id);
        let wanted = application.and_then(|it| it.internal_topics(&self.image));
        let wanted = wanted.ok_or("topics are created before those that are read")?;
        for topic in missing {
            let count = wanted.get(&*topic.name);
            if count != Some(&topic.partitions) || self.image.topic(&topic.name).is_some() {
                return Err(format!("{topic:?} is created, but {wanted:?} are needed"));
            }
        }
        Ok(())
    }

    /// Checks that delayed messages from an earlier epoch are rejected: heartbeats, and commits for
    /// tasks that others now own.
    pub fn send_late(&mut self, at: usize) -> Result<(), String> {
        let thread = &self.threads[at];
        let Some(member) = self.log.group.member(&thread.id) else { return Ok(()) };
        let Some(old) = thread.old.clone() else { return Ok(()) };
        if member.epoch <= old.member_epoch || member.previous_epoch == old.member_epoch {
            return Ok(());
        }
        let partition = PartitionIndex(old.member_epoch % 3);
        let is_its_task = |(role, task): &(TaskRole, TaskId)| {
            *role == TaskRole::Active
                && task.partition == partition
                && ReleasedApplication::reads(&task.subtopology, "in")
        };
        let owns = member.held().any(is_its_task);
        let id = thread.id.clone();
        self.meet("late messages");
        if self.host.accepts(&id, old.member_epoch, "in", partition) && !owns {
            return Err(format!("{id} commits for a task of another member"));
        }
        match self.decide(&old)? {
            Some(response) if response.error_code.is_none() => {
                Err(format!("a request of epoch {} is accepted", old.member_epoch))
            }
            _ => Ok(()),
        }
    }

    pub fn is_quiet(&self) -> bool {
        let group = &self.log.group;
        let is_quiet = |it: &StreamsThread| it.epoch == group.epoch() && it.statuses.is_empty();
        group.member_count() == self.threads.len() && self.threads.iter().all(is_quiet)
    }

    /// Describes why the group has not recovered. Returns `None` if every task has one owner and
    /// enough standbys.
    pub fn ailment(&self) -> Option<String> {
        let group = &self.log.group;
        if self.threads.is_empty() && group.member_count() == 0 {
            return None;
        }
        if group.state() != StreamsGroupState::Stable || group.member_count() != self.threads.len()
        {
            let members = group.describe(&self.image).members;
            let members: Vec<(Text, i32)> =
                members.into_iter().map(|it| (it.member_id, it.member_epoch)).collect();
            let threads: Vec<&Text> = self.threads.iter().map(|it| &it.id).collect();
            return Some(format!("{:?} with {members:?}, but {threads:?} run", group.state()));
        }
        for thread in &self.threads {
            let member = group.member(&thread.id);
            let has_all = member.is_some_and(|it| it.assigned.keys().eq(&thread.running));
            if !has_all || thread.epoch != group.epoch() || !thread.statuses.is_empty() {
                let received = (thread.epoch, &thread.statuses);
                return Some(format!(
                    "{} has heard {received:?} and runs {:?}, not {member:?}",
                    thread.id, thread.running
                ));
            }
        }
        self.misdirected().or_else(|| self.unassigned())
    }

    /// Finds a thread that does not know which endpoints to query for a topic's records. Each
    /// application reads the topic in one subtopology.
    fn misdirected(&self) -> Option<String> {
        let count = self.image.topic("in")?.partition_count() as usize;
        let known = |thread: &StreamsThread| -> usize {
            let each = thread.endpoints.iter().flat_map(|it| &it.active_partitions);
            each.filter(|it| it.topic == "in").map(|it| it.partitions.len()).sum()
        };
        let lost = self.threads.iter().find(|thread| known(thread) != count)?;
        Some(format!("{} knows {} of {count} partitions", lost.id, known(lost)))
    }

    /// Describes any tasks that are unassigned or have too few standbys.
    fn unassigned(&self) -> Option<String> {
        let Some(wanted) = self.application.tasks(&self.image) else {
            return Some("topics are missing".to_owned());
        };
        let mut owners: BTreeMap<(TaskRole, &str, i32), Vec<&Text>> = BTreeMap::new();
        for thread in &self.threads {
            for (role, task) in &thread.running {
                let key = (*role, &*task.subtopology, task.partition.0);
                owners.entry(key).or_default().push(&thread.process);
            }
        }
        let processes: BTreeSet<&Text> = self.threads.iter().map(|it| &it.process).collect();
        for (subtopology, (count, has_state)) in wanted {
            let copies = if has_state { self.standbys.min(processes.len() - 1) } else { 0 };
            for partition in 0..count {
                let mut of = |role| owners.remove(&(role, subtopology, partition));
                let active = of(TaskRole::Active).unwrap_or_default();
                let standby = of(TaskRole::Standby).unwrap_or_default();
                let places: BTreeSet<&&Text> = active.iter().chain(&standby).collect();
                if active.len() != 1 || standby.len() != copies || places.len() != copies + 1 {
                    return Some(format!(
                        "{subtopology} {partition} runs in {active:?}, with copies in {standby:?}"
                    ));
                }
            }
        }
        let loads = self.threads.iter().map(|thread| {
            thread.running.iter().filter(|(role, _)| *role == TaskRole::Active).count()
        });
        let (least, most) = (loads.clone().min().unwrap_or(0), loads.max().unwrap_or(0));
        let is_even = most <= least + 1;
        let is_clean = owners.is_empty() && is_even;
        (!is_clean).then(|| format!("{owners:?} are not wanted; {least} to {most} tasks"))
    }
}
