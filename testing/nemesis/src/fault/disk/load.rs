//! A topic that a fault writes itself, because it needs particular records at a particular moment.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use super::victim::{require, until};
use crate::cluster::access::ClusterAccess;
use crate::cluster::process::ChildProcess;
use crate::error::RunResult;
use crate::tool;

/// Damage spares topics with `passing` in their names.
pub const TOPIC: &str = "passing-disks";
const CONCURRENT_REQUESTS: usize = 8;

pub struct DiskLoad {
    pub access: ClusterAccess,
    pub runtime: Runtime,
    partitions: usize,
    sent_count: usize,
    acknowledged: Vec<String>,
}

impl DiskLoad {
    /// Creates the topic with further options of `milena topic create`.
    pub fn create(access: ClusterAccess, partitions: usize, options: &str) -> RunResult<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let load = Self { access, runtime, partitions, sent_count: 0, acknowledged: Vec::new() };
        load.call(&format!("topic create TOPIC -p {partitions} {options}"))?;
        Ok(load)
    }

    pub fn delete(&self) -> RunResult {
        let is_deleted = || Ok(self.call("topic delete TOPIC --if-exists -y").is_ok());
        until("the topic is deleted", is_deleted)
    }

    /// Builds a `milena` command, in which `TOPIC` stands for the topic.
    pub fn command(&self, line: &str) -> io::Result<Command> {
        self.access.command(&line.replace("TOPIC", TOPIC).split_whitespace().collect::<Vec<_>>())
    }

    pub fn call(&self, line: &str) -> io::Result<String> {
        tool::output(&mut self.command(line)?, "")
    }

    pub fn launch(&self, line: &str, directory: &Path) -> io::Result<ChildProcess> {
        ChildProcess::start(&self.command(line)?, &directory.join("disk-client.log"))
    }

    /// Writes records that are not checked later. Their keys spread them over the partitions.
    pub fn spread(&self, arguments: &str, count: usize, value_bytes: usize) -> io::Result<()> {
        let value = "v".repeat(value_bytes);
        let records: Vec<_> = (0..count).map(|key| format!("{key}:{value}\n")).collect();
        tool::run(&mut self.command(&format!("topic produce {arguments} -K :"))?, &records.concat())
    }

    /// Writes with the command line, which retries.
    pub fn produce(&mut self, options: &str, count: usize, value_bytes: usize) -> io::Result<()> {
        let values = self.next_values(count, value_bytes);
        let mut command = self.command(&format!("topic produce TOPIC {options}"))?;
        tool::run(&mut command, &(values.join("\n") + "\n"))?;
        self.acknowledged.extend(values);
        Ok(())
    }

    pub fn produce_to_all(&mut self, options: &str, value_bytes: usize) -> io::Result<()> {
        let mut partitions = 0..self.partitions;
        partitions.try_for_each(|it| self.produce(&format!("-p {it} {options}"), 1, value_bytes))
    }

    /// Sends each record once, in its own request. Returns whether all were acknowledged.
    pub fn attempt(&mut self, count: usize, value_bytes: usize) -> bool {
        let values = self.next_values(count, value_bytes);
        let clusters = format!("{}/v3/clusters", self.access.http_urls()[0]);
        let listed = self.request("GET", &clusters, "");
        let Some(cluster) = listed["data"][0]["cluster_id"].as_str() else { return false };
        let url = format!("{clusters}/{cluster}/topics/{TOPIC}/records");
        let is_acknowledged = |value: &&String| {
            let record = json!({"value": {"type": "STRING", "data": value}});
            self.request("POST", &url, &record.to_string())["error_code"] == 200
        };
        let send = |part: &[String]| Vec::from_iter(part.iter().filter(is_acknowledged).cloned());
        let acknowledged: Vec<String> = std::thread::scope(|scope| {
            let parts = values.chunks(count.div_ceil(CONCURRENT_REQUESTS));
            let senders: Vec<_> = parts.map(|part| scope.spawn(move || send(part))).collect();
            senders.into_iter().flat_map(|it| it.join().expect("senders do not panic")).collect()
        });
        let is_complete = acknowledged.len() == count;
        self.acknowledged.extend(acknowledged);
        is_complete
    }

    pub fn require_accepted(&mut self, count: usize, value_bytes: usize) -> RunResult {
        require(self.attempt(count, value_bytes), "a record was rejected")
    }

    pub fn await_accepted(&mut self, count: usize) -> RunResult {
        until("records are accepted", || Ok(self.attempt(count, 1000)))
    }

    pub fn check_nothing_is_lost(&self) -> RunResult {
        let text = self.call("topic consume TOPIC --exit")?;
        let read: BTreeSet<&str> = text.lines().collect();
        let lost = self.acknowledged.iter().filter(|it| !read.contains(it.as_str())).count();
        require(lost == 0, &format!("{lost} acknowledged records of {TOPIC} are lost"))
    }

    /// Checks that the topic has only the acknowledged records, in order if it has one partition.
    pub fn check_exactly(&self) -> RunResult {
        let text = self.call("topic consume TOPIC --exit")?;
        let mut read: Vec<&str> = text.lines().collect();
        if self.partitions > 1 {
            read.sort_unstable();
        }
        let counts = format!("{} read, {} acknowledged", read.len(), self.acknowledged.len());
        require(read == self.acknowledged, &format!("the records of {TOPIC} differ: {counts}"))
    }

    /// Returns `null` without a response.
    fn request(&self, method: &str, url: &str, body: &str) -> Value {
        let response = self.runtime.block_on(self.access.http(method, url, body));
        response.ok().and_then(|(_, body)| serde_json::from_str(&body).ok()).unwrap_or_default()
    }

    /// Returns unique values in ascending order.
    fn next_values(&mut self, count: usize, value_bytes: usize) -> Vec<String> {
        let padding = "v".repeat(value_bytes.saturating_sub(8));
        self.sent_count += count;
        (self.sent_count - count..self.sent_count).map(|it| format!("{it:08}{padding}")).collect()
    }
}
