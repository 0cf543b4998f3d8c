//! A topic of the real cluster, whose records show whether another cluster has interfered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_seeds::Rng;
use parking_lot::Mutex;

use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::retry::retry_for;
use crate::tool;
use crate::workload::threads::{ClientThreads, pause};

const WRITE_PAUSE: Duration = Duration::from_millis(200);
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const READ_PAUSE: Duration = Duration::from_millis(300);

#[derive(Clone)]
pub struct WitnessTopic {
    pub name: String,
    acknowledged: Arc<Mutex<Vec<String>>>,
}

impl WitnessTopic {
    /// Creates the topic with one record.
    pub fn create(access: &ClusterAccess, random: &mut Rng) -> RunResult<Self> {
        let name = format!("witness-{:x}", random.draw());
        access.administer(&["topic", "create", &name])?;
        let topic = Self { name, acknowledged: Arc::default() };
        topic.write(access).map(|()| topic)
    }

    /// Keeps writing through `access`, as new clients that know no other address.
    pub fn keep_writing(&self, access: ClusterAccess) -> ClientThreads {
        let (topic, mut writer) = (self.clone(), ClientThreads::default());
        writer.spawn(move |is_over| {
            loop {
                // A node without its cluster must reject it.
                let _ = topic.write(&access);
                if !pause(WRITE_PAUSE, is_over) {
                    return Ok(());
                }
            }
        });
        writer
    }

    fn write(&self, access: &ClusterAccess) -> RunResult {
        let value = self.acknowledged.lock().len().to_string();
        let mut command = access.command(&["topic", "produce", &self.name, "--timeout", "3"])?;
        tool::run(&mut command, &value)?;
        self.acknowledged.lock().push(value);
        Ok(())
    }

    /// Fails unless the cluster behind `access` has every record that any node has acknowledged.
    pub fn check_nothing_is_lost(&self, access: &ClusterAccess) -> RunResult {
        let consume = || access.administer(&["topic", "consume", &self.name, "--exit"]);
        let text = retry_for(READ_TIMEOUT, READ_PAUSE, consume)?;
        let (read, acknowledged) = (BTreeSet::from_iter(text.lines()), self.acknowledged.lock());
        match acknowledged.iter().filter(|it| !read.contains(it.as_str())).count() {
            0 => Ok(()),
            lost => {
                let (name, count) = (&self.name, acknowledged.len());
                Err(format!("the cluster lacks {lost} of {count} acknowledged records of {name}")
                    .into())
            }
        }
    }
}
