//! Sequences of commands, changes and faults that chance would rarely put together. Each begins
//! while the standby copies.

use std::time::Duration;

use milena_admin::mirror::options::LinkOptions;
use milena_admin::mirror::repair::{self, Repair};
use milena_admin::mirror::{control, promote, setup};
use milena_client::admin::OffsetSpec;
use milena_client::producer::Producer;
use tokio::time::sleep;

use super::model::{CLICKS, Item, PAYMENTS, PRESENT, REPARTITION, SCHEMAS, SELECTED, may_read};
use super::pair::Pair;
use super::region::{Outcome, retry};
use super::switches::ignore_progress;
use crate::plan::{Fault, Mount};
use crate::progress::REST;

/// The name of a topic of the standby, and of the link that copies it to the home cluster.
const OPPOSITE: &str = "opposite";

impl Pair {
    /// Kills all nodes of a cluster, which start again after `downtime`.
    pub(super) async fn restart(&self, cluster: usize, downtime: Duration) {
        for host in self.site.hosts(cluster) {
            self.site.inflict(Duration::ZERO, Fault::Kill(host));
            self.site.inflict(downtime, Fault::Start(host, Mount::Same));
        }
        sleep(REST).await;
    }

    /// Inflicts a fault, or its repair, on all connections between the clusters.
    async fn between_clusters(&self, fault: fn(usize, usize) -> Fault) {
        self.await_calm().await;
        for one in self.site.hosts(0) {
            self.site.hosts(1).for_each(|to| self.site.inflict(Duration::ZERO, fault(one, to)));
        }
        sleep(REST).await;
    }

    /// Opens a transaction, and waits until the standby has its record, whose offset it returns.
    async fn mirror_open_transaction(&self, topic: &str, number: i64) -> Outcome<(Producer, i64)> {
        self.await_calm().await;
        let (producer, offset) = self.home.begin(topic, number).await?;
        retry("records: copying an open transaction", async || {
            let end = self.standby.offset(topic, OffsetSpec::Latest).await?;
            if end > offset { Ok(()) } else { Err(format!("{topic} ends at {end}").into()) }
        })
        .await?;
        Ok((producer, offset))
    }

    /// The link is down while everything changes and a transaction commits. A failover follows.
    pub(super) async fn lose_region(&mut self) -> Outcome {
        let (topic, number) = (self.any_topic(), self.next_number());
        let (producer, offset) = self.mirror_open_transaction(topic, number).await?;
        self.between_clusters(Fault::Hold).await;
        producer.commit_transaction().await?;
        self.model.set(Item::Record(topic.to_owned(), offset), Some(number));
        self.change_everything().await?;
        self.switch_at_once().await?;
        self.register().await?;
        self.between_clusters(Fault::Release).await;
        Ok(())
    }

    /// A transaction stays open at the former source during a failover and the reversal.
    pub(super) async fn commit_late(&mut self) -> Outcome {
        let (topic, number) = (self.any_topic(), self.next_number());
        let (producer, offset) = self.mirror_open_transaction(topic, number).await?;
        self.switch_at_once().await?;
        self.follow().await?;
        if self.rng.one_in(2) {
            self.switch_as_planned().await?;
        }
        let Err(error) = producer.commit_transaction().await else {
            let record = format!("offset {offset} of {topic}");
            return Err(format!("transactions: {record} is lost, and its commit succeeds").into());
        };
        self.site.note(format_args!("the commit fails: {error}"));
        Ok(())
    }

    /// The home cluster deletes all but the last of the records that both clusters have.
    pub(super) async fn trim(&mut self) -> Outcome {
        self.write(PAYMENTS).await?;
        self.settle().await?;
        let mut offsets = self.model.offsets(PAYMENTS);
        let last = offsets.pop().unwrap_or_default();
        self.home.trim(PAYMENTS, Some(last)).await?;
        for offset in offsets {
            self.model.set(Item::Record(PAYMENTS.to_owned(), offset), None);
        }
        self.model.trimmed[self.home.index] = last;
        if !self.model.keeps_history {
            self.model.trimmed[self.standby.index] = last;
        }
        Ok(())
    }

    /// Records are written and deleted while the standby is down, as Kafka Streams does. Only a
    /// link that keeps history may need the operator.
    pub(super) async fn purge(&mut self) -> Outcome {
        self.catch_up().await?;
        let open = match self.model.keeps_history {
            true => None,
            false => Some(self.mirror_open_transaction(REPARTITION, 0).await?.0),
        };
        self.restart(self.standby.index, Duration::from_secs(3)).await;
        if let Some(producer) = open {
            producer.commit_transaction().await?;
        }
        let last = self.home.write(REPARTITION, 0).await?;
        self.home.trim(REPARTITION, None).await?;
        let (admin, link) = (&self.standby.admin, self.link());
        retry("coverage: continuing after a purge", async || {
            if self.model.keeps_history {
                repair::apply(admin, &repair::plan(admin, &link, &[], Repair::Skip).await?).await?;
            }
            let end = self.standby.offset(REPARTITION, OffsetSpec::Latest).await?;
            if end > last { Ok(()) } else { Err(format!("the mirror ends at {end}").into()) }
        })
        .await
    }

    /// One topic is failed over, written to, and deleted to have it copied again.
    pub(super) async fn drill(&mut self) -> Outcome {
        self.fail_over(&[CLICKS.to_owned()]).await?;
        self.standby.write(CLICKS, 0).await?;
        self.await_calm().await;
        self.standby.change(&Item::Topic(CLICKS.to_owned()), None).await?;
        self.model.own_offsets.retain(|it, _| !matches!(it, Item::Offset(_, at) if at == CLICKS));
        self.settle().await
    }

    async fn selected_topics(&self) -> Outcome<Vec<String>> {
        let mut topics = retry("liveness: a listing", async || self.standby.topics().await).await?;
        topics.retain(|it| it.starts_with(SELECTED) || it == SCHEMAS);
        Ok(topics)
    }

    /// The topics move one by one, and the old cluster is cleaned up behind them.
    pub(super) async fn promote_each(&mut self) -> Outcome {
        self.settle().await?;
        self.promote(&[CLICKS.to_owned()]).await?;
        self.home.change(&Item::Acl(may_read("bruno", CLICKS)), None).await?;
        sleep(Duration::from_secs(self.rng.below(14))).await;
        for topic in self.selected_topics().await?.into_iter().filter(|it| it != CLICKS) {
            self.promote(&[topic]).await?;
        }
        self.move_applications();
        self.check_home("after the promotion of each topic").await?;
        self.meddle().await?;
        self.linger().await
    }

    /// A promotion waits for an open transaction, and is cancelled.
    pub(super) async fn cancel(&mut self) -> Outcome {
        let (producer, _) = self.mirror_open_transaction(PAYMENTS, 0).await?;
        self.begin_promotion(&[]).await?;
        sleep(Duration::from_millis(self.rng.below(2_000))).await;
        let (admin, link) = (&self.standby.admin, self.link());
        retry(&self.announce("promote, Ctrl-C"), async || {
            promote::cancel(admin, &link, &[]).await?;
            let is_lifted = promote::await_fences_lifted(admin, &link, &[]).await;
            if is_lifted { Ok(()) } else { Err("the fence stays".into()) }
        })
        .await?;
        producer.abort_transaction().await?;
        self.check_home("after a cancelled promotion").await
    }

    /// The applications stay where they are after a promotion, so the source is released.
    pub(super) async fn retreat(&mut self) -> Outcome {
        self.promote(&[]).await?;
        let release = async || Ok(control::release(&self.home.admin, &[]).await?);
        retry("liveness: `release`", release).await?;
        for item in self.home.read(&self.model).await?.into_keys() {
            if matches!(&item, Item::Acl(fence) if fence.principal == "User:*") {
                self.home.change(&item, None).await?;
            }
        }
        self.relink().await
    }

    /// The link and all that it has copied are deleted, and it is created again.
    pub(super) async fn relink(&mut self) -> Outcome {
        self.delete_link(&self.standby, &self.link()).await?;
        self.await_calm().await;
        for topic in self.selected_topics().await? {
            self.standby.change(&Item::Topic(topic), None).await?;
        }
        sleep(REST).await;
        for item in self.standby.read(&self.model).await?.into_keys() {
            if matches!(item, Item::Acl(_) | Item::Quota(_)) {
                self.standby.change(&item, None).await?;
            }
        }
        self.model.trimmed[self.standby.index] = self.model.start(PAYMENTS);
        self.model.own_offsets.clear();
        self.retentions.remove(&self.standby.index);
        self.create_link().await
    }

    /// Permissions change while a second link would copy them in the opposite direction. That link
    /// may be rejected.
    pub(super) async fn link_both_ways(&mut self) -> Outcome {
        self.settle().await?;
        let topic = Item::Topic(OPPOSITE.to_owned());
        self.standby.change(&topic, Some(PRESENT)).await?;
        let options = LinkOptions {
            bootstrap: self.address(&self.standby),
            topics: Some(vec![OPPOSITE.to_owned()]),
            ..self.options.clone()
        };
        let admin = &self.home.admin;
        let created = setup::create(admin, OPPOSITE, &options, false, &mut ignore_progress).await;
        self.site.note(format_args!("the opposite link: {created:?}"));
        self.change_access().await?;
        self.linger().await?;
        self.check_standby().await?;
        self.delete_link(&self.home, OPPOSITE).await?;
        self.standby.change(&topic, None).await
    }
}
