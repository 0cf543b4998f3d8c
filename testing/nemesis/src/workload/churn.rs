//! Creates, writes and deletes topics continuously, so that some faults hit these operations.
//! Whatever a deleted topic leaves behind shows as growth in a soak.

use std::time::Duration;

use milena_client::admin::Admin;
use milena_protocol::error_code::ErrorCode;

use super::contract::{Workload, WorkloadContext};
use super::progress::Counter;
use super::threads::{ClientThreads, pause};
use super::topics;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::report::verdict::Verdict;
use crate::retry::retry;
use crate::spec::Spec;
use crate::tool;

const PAUSE: Duration = Duration::from_millis(50);

pub fn create(_: &mut Spec) -> RunResult<Box<dyn Workload>> {
    Ok(Box::new(Churn::default()))
}

#[derive(Default)]
struct Churn {
    threads: ClientThreads,
    deleted: Counter,
}

impl Workload for Churn {
    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let (context, deleted) = (context.clone(), self.deleted.clone());
        let lifetime = context.retention.map_or(PAUSE * context.slowdown.pow(2), |it| it / 30);
        self.threads.spawn(move |is_over| {
            while pause(PAUSE, is_over) {
                let name = format!("passing-{}", deleted.value());
                topics::create(&context, &topics::describe(&context, &name, 3))?;
                if let Ok(mut produce) = context.cluster.command(&["topic", "produce", &name]) {
                    // It may fail under a fault. No checker needs these records.
                    let _ = tool::run(&mut produce, &"record\n".repeat(100));
                }
                pause(lifetime, is_over);
                retry("delete a topic", || context.runtime.block_on(delete(&context, &name)))?;
                deleted.add(1);
            }
            Ok(())
        });
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.deleted.value()
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(&mut self, _: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let summary = format!("{} topics created and deleted", self.deleted.value());
        Ok(Verdict { summary, violations: Vec::new() })
    }
}

async fn delete(context: &WorkloadContext, name: &str) -> RunResult {
    let admin = Admin::new(context.cluster.connect().await?);
    match admin.delete_topics(&[name]).await?.into_iter().next() {
        Some((_, Err(error))) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            Err(format!("cannot delete the topic {name}: {error}").into())
        }
        _ => Ok(()),
    }
}
