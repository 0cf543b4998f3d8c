//! The applications of one cluster. They run while it is the primary, and start again after errors.

use std::rc::Rc;
use std::time::Duration;

use milena_client::client::Client;
use milena_client::consumer::{ConsumerOptions, Isolation, Reset};
use milena_client::error::ClientError;
use milena_client::group::{GroupConsumer, GroupEvent, GroupOptions, GroupProtocol, Subscription};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::PartitionIndex;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::observer::{CLUSTER_NAMES, EVENTS};
use super::site::{CLIENT_TIMEOUT, LOCAL, READER_GROUP, Site};
use crate::clients::{COPIER_GROUP, Copier};
use crate::history::RecordId;
use crate::layout::{PARTITIONS, TOPIC};
use crate::progress::REST;

/// The transactional id of the writer of transactions.
const TRANSACTIONS: &str = "transactions";
/// The names under which [`super::site::Workload::successes`] counts.
pub(super) const WRITERS: [&str; 3] = [TOPIC, EVENTS, TRANSACTIONS];
const PACE: Duration = Duration::from_millis(120);
/// How long a transaction stays open, so that most failovers find one.
const OPEN_TIME: Duration = Duration::from_millis(400);
/// One in this many transactions is aborted.
const ABORTED_OF: u64 = 4;

#[derive(Clone, Copy, Debug)]
enum Application {
    Writer(&'static str),
    Transactions,
    Pipeline,
    Reader,
}

pub(super) struct Applications {
    site: Rc<Site>,
    cluster: usize,
    client: Client,
    /// It has its id from before the first link, as has the other cluster's.
    producer: Producer,
}

impl Applications {
    /// Returns once the cluster has allocated a producer id.
    pub(super) async fn start(site: &Rc<Site>, cluster: usize) -> Rc<Self> {
        let client = site.connect(cluster).await;
        let producer = Producer::new(client.clone(), producer_options(None));
        let this = Rc::new(Self { site: Rc::clone(site), cluster, client, producer });
        while this.write(LOCAL, 0).await.is_err() {
            sleep(REST).await;
        }
        use Application::{Pipeline, Reader, Transactions, Writer};
        for application in [Writer(TOPIC), Writer(EVENTS), Transactions, Pipeline, Reader] {
            spawn_local(Rc::clone(&this).supervise(application));
        }
        this
    }

    /// Writes one record without a transaction.
    pub(super) async fn write(&self, topic: &str, partition: i32) -> Result<(), ClientError> {
        let id = self.send(&self.producer, topic, partition).await?;
        self.site.workload.borrow_mut().acknowledged.insert(id);
        Ok(())
    }

    async fn supervise(self: Rc<Self>, application: Application) {
        loop {
            sleep(PACE).await;
            if !self.is_wanted(application) {
                continue;
            }
            self.site.workload.borrow_mut().running[self.cluster] += 1;
            let result = match application {
                Application::Writer(topic) => self.write_steadily(topic).await,
                Application::Transactions => self.write_transactions().await,
                Application::Pipeline => self.copy().await,
                Application::Reader => self.read().await,
            };
            self.site.workload.borrow_mut().running[self.cluster] -= 1;
            if let Err(error) = result {
                let cluster = CLUSTER_NAMES[self.cluster];
                self.site.note(format_args!("{application:?} of {cluster} fails: {error}"));
                sleep(REST).await;
            }
        }
    }

    fn is_wanted(&self, application: Application) -> bool {
        let is_writer = matches!(application, Application::Writer(_) | Application::Transactions);
        let is_stopped = is_writer && self.site.workload.borrow().has_stopped_writing;
        self.site.is_active(self.cluster) && !is_stopped
    }

    async fn send(
        &self,
        producer: &Producer,
        topic: &str,
        partition: i32,
    ) -> Result<RecordId, ClientError> {
        let id = {
            let mut workload = self.site.workload.borrow_mut();
            workload.sent_count += 1;
            let id = RecordId { writer: self.cluster, number: workload.sent_count };
            workload.sent.extend((topic == TOPIC).then_some((id, partition)));
            id
        };
        let record = NewRecord::new(topic).partition(PartitionIndex(partition));
        producer.send(record.value(id.value().into_bytes())).await?.wait().await?;
        Ok(id)
    }

    fn count_success(&self, writer: &'static str) {
        *self.site.workload.borrow_mut().successes.entry(writer).or_default() += 1;
    }

    async fn write_steadily(&self, topic: &'static str) -> Result<(), ClientError> {
        let mut partition = 0;
        while self.is_wanted(Application::Writer(topic)) {
            self.write(topic, partition).await?;
            self.count_success(topic);
            // One partition stays empty until its source is the wrong one to copy from: no last
            // batch or leader epoch shows that.
            let is_wrong_source =
                self.site.has_recreated_events.get() || self.site.primary() != self.cluster;
            if topic != EVENTS || is_wrong_source {
                partition = (partition + 1) % PARTITIONS;
            }
            sleep(PACE).await;
        }
        Ok(())
    }

    async fn write_transactions(&self) -> Result<(), ClientError> {
        let producer = Producer::new(self.client.clone(), producer_options(Some(TRANSACTIONS)));
        producer.init_transactions().await?;
        let mut count = 0_u64;
        while self.is_wanted(Application::Transactions) {
            count += 1;
            // A gap can be skipped only between transactions.
            let has_event = count % 3 == 1;
            producer.begin_transaction()?;
            let (first, second, _) = tokio::try_join!(
                self.send(&producer, TOPIC, 0),
                self.send(&producer, TOPIC, 1),
                self.send(&producer, if has_event { EVENTS } else { LOCAL }, 0),
            )?;
            sleep(OPEN_TIME).await;
            if !self.site.is_active(self.cluster) {
                // The transaction stays open, as after a crash.
                break;
            }
            if count.is_multiple_of(ABORTED_OF) {
                producer.abort_transaction().await?;
                continue;
            }
            producer.commit_transaction().await?;
            self.site.workload.borrow_mut().acknowledged.extend([first, second]);
            self.count_success(TRANSACTIONS);
        }
        Ok(())
    }

    async fn copy(&self) -> Result<(), ClientError> {
        let producer = Producer::new(self.client.clone(), producer_options(Some(COPIER_GROUP)));
        producer.init_transactions().await?;
        let mut group = self.join(COPIER_GROUP, Isolation::ReadCommitted);
        let mut copier = Copier::new(self.cluster, self.site.history.clone());
        while self.is_wanted(Application::Pipeline) {
            if let GroupEvent::Records(records) = group.poll(REST).await? {
                copier.copy_batch(&producer, &mut group, &records).await?;
                sleep(REST).await;
            }
        }
        group.close().await
    }

    async fn read(&self) -> Result<(), ClientError> {
        let mut group = self.join(READER_GROUP, Isolation::ReadUncommitted);
        while self.is_wanted(Application::Reader) {
            if let GroupEvent::Records(records) = group.poll(REST).await? {
                let ids = records.iter().filter_map(|it| RecordId::parse(it.value.as_deref()?));
                self.site.workload.borrow_mut().read.extend(ids);
                group.commit().await?;
                sleep(REST * 2).await;
            }
        }
        group.close().await
    }

    fn join(&self, group: &str, isolation: Isolation) -> GroupConsumer {
        let is_classic = self.site.plan.seed.is_multiple_of(2);
        let options = GroupOptions {
            protocol: if is_classic { GroupProtocol::Classic } else { GroupProtocol::Consumer },
            session_timeout: CLIENT_TIMEOUT,
            heartbeat_interval: CLIENT_TIMEOUT / 4,
            max_poll_interval: CLIENT_TIMEOUT * 2,
            auto_commit: None,
            ..GroupOptions::new(group)
        };
        let reading =
            ConsumerOptions { reset: Reset::Beginning, isolation, ..ConsumerOptions::default() };
        GroupConsumer::join(&self.client, Subscription::topics([TOPIC]), options, reading)
    }
}

fn producer_options(transactional_id: Option<&str>) -> ProducerOptions {
    ProducerOptions {
        transactional_id: transactional_id.map(str::to_owned),
        transaction_timeout: CLIENT_TIMEOUT * 2,
        delivery_timeout: CLIENT_TIMEOUT * 2,
        request_timeout: CLIENT_TIMEOUT / 2,
        ..ProducerOptions::default()
    }
}
