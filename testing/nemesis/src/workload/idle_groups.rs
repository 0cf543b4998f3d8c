//! The workload `idle-groups`: groups without members must keep their offsets. An active group
//! would hide a loss with its next commit.
//!
//! A deposed coordinator can return an old offset, so a wrong one stops the workload's progress
//! until it is right again.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use milena_client::admin::Admin;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::{Offset, PartitionIndex};
use tokio::runtime::Handle;

use super::contract::{Workload, WorkloadContext};
use super::progress::Counter;
use super::threads::{ClientThreads, pause};
use super::topics;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::report::verdict::Verdict;
use crate::retry::retry;
use crate::spec::Spec;

const TOPIC: &str = "nemesis-idle-groups";
const GROUPS: u64 = 40;
/// The topic has a record for each offset, because a restore lowers an offset to the log end.
const RECORDS: u64 = 997;

#[derive(Default)]
struct IdleGroups {
    thread: ClientThreads,
    laps: Counter,
}

pub fn create(_: &mut Spec) -> RunResult<Box<dyn Workload>> {
    Ok(Box::new(IdleGroups::default()))
}

impl Workload for IdleGroups {
    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        topics::create(context, &topics::describe(context, TOPIC, 1))?;
        retry("fill a topic", || context.runtime.block_on(fill(context)))?;
        let acl = format!("--consumer --topic {TOPIC} --group idle- --prefixed");
        let user = context.cluster.user(TOPIC, &[&acl])?;
        let (runtime, laps) = (context.runtime.clone(), self.laps.clone());
        let admin = Admin::new(retry("connect", || Ok(runtime.block_on(user.connect())?))?);
        self.thread.spawn(move |is_over| run(&runtime, &admin, &laps, is_over));
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.laps.value()
    }

    fn stop(&mut self) -> RunResult {
        self.thread.stop()
    }

    fn finish(&mut self, _: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let summary = format!("{GROUPS} groups checked {} times", self.laps.value());
        Ok(Verdict { summary, violations: Vec::new() })
    }
}

async fn fill(context: &WorkloadContext) -> RunResult {
    let producer = Producer::new(context.cluster.connect().await?, ProducerOptions::default());
    let mut sent = Vec::new();
    for number in 0..RECORDS {
        sent.push(producer.send(NewRecord::new(TOPIC).value(number.to_string())).await?);
    }
    for delivery in sent {
        delivery.wait().await?;
    }
    Ok(())
}

/// Checks every group in each lap, and once more at the end. Group n commits in every nth lap.
fn run(runtime: &Handle, admin: &Admin, laps: &Counter, is_over: &AtomicBool) -> RunResult {
    let (mut committed, mut continues) = (BTreeMap::new(), true);
    while continues {
        continues = pause(Duration::from_secs(2), is_over);
        for number in 1..=GROUPS {
            // The hashes of about half are negative, so that 0.1.0 keeps them in other partitions.
            let group = format!("idle-{}-{number}", number * 7919);
            let offsets: &mut BTreeMap<_, _> = committed.entry(number).or_default();
            retry(&format!("find {offsets:?} in {group}"), || {
                let found = runtime.block_on(admin.group_offsets(&group))?;
                if found == *offsets { Ok(()) } else { Err(format!("it has {found:?}").into()) }
            })?;
            if laps.value().is_multiple_of(number) {
                let offset = Offset((laps.value() % RECORDS) as i64);
                offsets.insert((TOPIC.to_owned(), PartitionIndex(0)), offset);
                retry(&format!("commit for {group}"), || {
                    let results = runtime.block_on(admin.set_group_offsets(&group, offsets))?;
                    Ok(results.into_iter().try_for_each(|it| it.1).map_err(|it| it.of(TOPIC))?)
                })?;
            }
        }
        laps.add(1);
    }
    Ok(())
}
