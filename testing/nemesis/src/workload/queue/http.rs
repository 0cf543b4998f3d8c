//! A worker that sends each HTTP call to any node, as a load balancer does.
//!
//! It has no session, so abandoning a batch is the same as a kill, and sleeping as a freeze.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_seeds::Rng;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::options::HTTP;
use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::history::queue::{Action, Delivery, GroupKind, Job};
use crate::queue_clients::QueueRecorder;

const PAUSE: Duration = Duration::from_millis(50);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// It outlasts a lock.
const FREEZE_MS: u64 = 3_000;

struct HttpWorker<'a> {
    user: &'a ClusterAccess,
    recorder: &'a QueueRecorder,
    group: GroupKind,
    random: Rng,
}

pub(super) async fn work(
    user: &ClusterAccess,
    recorder: &QueueRecorder,
    group: GroupKind,
    is_over: &AtomicBool,
    random: Rng,
) -> RunResult {
    let (mut worker, mut clusters) = (HttpWorker { user, recorder, group, random }, Vec::new());
    let group = recorder.plan.group(group);
    while !is_over.load(Ordering::Relaxed) {
        match clusters.first().and_then(|it: &Value| it["cluster_id"].as_str()) {
            Some(id) => worker.work_once(&format!("/{id}/share-groups/{group}/records")).await?,
            None => clusters = worker.call("", None).await?,
        }
    }
    Ok(())
}

impl HttpWorker<'_> {
    async fn work_once(&mut self, path: &str) -> RunResult {
        let recorder = self.recorder;
        let (topic, count) = (recorder.plan.topic(), self.random.within(1, 20));
        let request = json!({"topic_name": topic, "max_records": count, "max_wait_ms": 1000});
        let requested_at = recorder.now();
        let records = self.call(&format!("{path}:receive"), Some(request)).await?;
        let received_at = recorder.now();
        let work_ms = if self.random.one_in(200) { FREEZE_MS } else { self.random.below(20) };
        sleep(Duration::from_millis(work_ms)).await;
        let disappears = self.random.one_in(100);
        let parse = |record: &Value| {
            let job =
                Job::parse(record["key"]["data"].as_str(), record["value"]["data"].as_str()?)?;
            let count = record["delivery_count"].as_i64()? as i16;
            Some(Delivery {
                worker: HTTP,
                position: (record["partition_id"].as_i64()? as i32, record["offset"].as_i64()?),
                job,
                digest: None,
                count,
                action: if disappears { Action::Abandon } else { job.action(count) },
                requested_at,
                received_at,
                decided_at: recorder.now(),
                confirmed_at: None,
            })
        };
        let mut batches: BTreeMap<Action, (Vec<usize>, Vec<&Value>)> = BTreeMap::new();
        for record in &records {
            let delivery = parse(record).ok_or_else(|| format!("not a job: {record}"))?;
            let entry = (recorder.deliver(self.group, delivery), &record["receipt"]);
            batches.entry(delivery.action).or_default().extend([entry]);
        }
        let path = format!("{path}:acknowledge");
        for (action, (indexes, receipts)) in batches {
            let request = |action: &str| Some(json!({"action": action, "receipts": receipts}));
            if self.random.one_in(10) {
                self.call(&path, request("renew")).await?;
            }
            if disappears {
                break;
            }
            let results = self.call(&path, request(action.name())).await?;
            for (index, _) in indexes.iter().zip(results).filter(|it| it.1["error_code"] == 200) {
                recorder.confirm(self.group, *index, recorder.now());
            }
        }
        Ok(())
    }

    /// Returns the response's `data`, which is empty if the outcome is unknown.
    async fn call(&mut self, path: &str, body: Option<Value>) -> RunResult<Vec<Value>> {
        let urls = self.user.http_urls();
        let url = format!("{}/v3/clusters{path}", urls[self.random.index(urls.len())]);
        let (method, body) = body.map_or(("GET", String::new()), |it| ("POST", it.to_string()));
        let response = timeout(CALL_TIMEOUT, self.user.http(method, &url, &body)).await;
        if !matches!(response, Ok(Ok((200, _)))) {
            self.recorder.errors.lock().insert(HTTP, format!("{response:?}"));
            sleep(PAUSE).await;
        }
        let Ok(Ok((status, text))) = response else { return Ok(Vec::new()) };
        if !matches!(status, 200 | 409 | 503) {
            return Err(format!("{url} returned {status}: {text}").into());
        }
        Ok(text.parse::<Value>()?["data"].as_array().cloned().unwrap_or_default())
    }
}
