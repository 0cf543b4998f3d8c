//! Metrics of groups, under the names of `kafka_exporter` where it has them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use milena_reports::queue::PartitionBacklog;
use prometheus_client::metrics::MetricType;

use super::page::Labels;
use super::state::{DeadLetterCounts, GroupPartitionState, GroupState, QueueState};
use super::{MetricsCollector, MetricsPage};

impl MetricsCollector {
    pub(super) fn groups(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let state = &self.state.groups;
        let of_groups = |page: &mut MetricsPage<'_>| {
            let name = "kafka_consumergroup_members";
            let rows = state.groups.iter().map(|group| (GroupLabels::of(group), group.members));
            page.rows(name, "Members of a group", rows)?;
            let name = "kafka_consumergroup_max_lag_seconds";
            let help = "Maximum consumer lag of a group, as the age of the oldest unread record";
            let rows = state.groups.iter().filter_map(|group| {
                let seconds = group.committed().filter_map(|one| one.lag_seconds);
                let due = group.queues.iter().filter_map(QueueState::oldest_due_seconds);
                Some((GroupLabels::of(group), seconds.chain(due).reduce(f64::max)?))
            });
            page.rows(name, help, rows)
        };
        of_groups(page)?;
        let noticed = self.metrics.observed.current();
        let held = noticed.held_letters.iter();
        let labels = |group| GroupLabels { group, topic: None, partition: None };
        page.rows(
            "milena_dead_letters_held",
            "Records of a share group whose dead letters cannot be written",
            held.map(|(group, held)| (labels(group), held.records)),
        )?;
        self.dead_letters(page)?;
        self.queues(page)?;
        self.sums_of_groups(page)?;
        self.partitions_of_groups(page)?;
        for (name, help, value) in [
            (
                "rows",
                "Groups and partitions omitted because of the series limit",
                state.rows_left_out,
            ),
            (
                "coordinators",
                "Coordinators that did not respond in time",
                state.coordinators_left_out,
            ),
            (
                "lag_seconds",
                "Partitions whose consumer lag in seconds is unknown",
                state.ages_left_out,
            ),
        ] {
            page.gauge(&format!("milena_consumergroup_{name}_left_out"), help, value)?;
        }
        Ok(())
    }

    /// Adds Apache Kafka's dead-letter metrics, under the names of its MBeans.
    fn dead_letters(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        type LetterMetric = fn(&DeadLetterCounts) -> u64;
        let families: [(&str, &str, LetterMetric); 3] = [
            ("recordcount", "Dead letters written", |counts| counts.records),
            ("totalproducerequests", "Attempts to write dead letters", |counts| counts.requests),
            ("failedproducerequests", "Failed attempts to write dead letters", |counts| {
                counts.failed_requests
            }),
        ];
        for (name, help, metric) in families {
            let name = format!("kafka_server_sharegroupmetrics_deadletterqueue{name}");
            let mut family = page.family(&name, help, MetricType::Counter)?;
            for (group, counts) in &self.state.dead_letters {
                let labels = [("group", group.as_str())];
                family.add(&labels, metric(counts))?;
            }
        }
        Ok(())
    }

    fn queues(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        type Count = fn(&PartitionBacklog) -> i64;
        let groups = &self.state.groups.groups;
        let queues = || {
            groups.iter().flat_map(|group| {
                let known = group.queues.iter().filter(|it| !it.partitions.is_empty());
                known.map(move |it| (GroupLabels::of(group).topic(&it.topic), it))
            })
        };
        let counts: [(&str, &str, Count); 3] = [
            ("waiting", "Unfinished records that are not in flight or scheduled", |it| it.waiting),
            ("in_flight", "Records that workers hold", |it| it.in_flight),
            ("scheduled", "Records whose delivery time is in the future", |it| it.scheduled),
        ];
        for (name, help, count) in counts {
            let sum = |queue: &QueueState| queue.partitions.iter().map(count).sum::<i64>();
            let rows = queues().map(|(labels, queue)| (labels, sum(queue)));
            page.rows(&format!("milena_share_{name}_records"), help, rows)?;
        }
        let rows = queues().filter_map(|(labels, it)| Some((labels, it.oldest_due_seconds()?)));
        let help = "How long the oldest waiting record has been due";
        page.rows("milena_share_oldest_due_seconds", help, rows)?;
        let rows = groups.iter().filter_map(|group| {
            let (topic, records) = group.dead_letters.as_ref()?;
            Some((GroupLabels::of(group).topic(topic), *records))
        });
        page.rows("milena_share_dead_letters", "Records in a share group's dead-letter topic", rows)
    }

    fn sums_of_groups(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        type GroupGauge = fn(&GroupPartitionState) -> i64;
        let families: [(&str, &str, GroupGauge); 2] = [
            ("current_offset_sum", "Sum of a group's committed offsets in a topic", |one| {
                one.current_offset.0
            }),
            ("lag_sum", "Consumer lag of a group in a topic, in offsets", |one| one.lag),
        ];
        for (name, help, metric) in families {
            let rows = self.state.groups.groups.iter().flat_map(|group| {
                let mut sums: BTreeMap<&str, i64> = BTreeMap::new();
                for one in group.committed() {
                    let sum = sums.entry(&one.topic).or_default();
                    *sum = sum.saturating_add(metric(one));
                }
                sums.into_iter().map(|(topic, sum)| (GroupLabels::of(group).topic(topic), sum))
            });
            page.rows(&format!("kafka_consumergroup_{name}"), help, rows)?;
        }
        Ok(())
    }

    fn partitions_of_groups(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let partitions = || {
            self.state.groups.groups.iter().flat_map(|group| {
                let labels = |one| GroupLabels::of(group).partition(one);
                group.partitions.iter().map(move |one| (labels(one), one))
            })
        };
        page.rows(
            "kafka_consumergroup_current_offset",
            "Committed offset of a group, -1 if none",
            partitions().map(|(labels, one)| (labels, one.current_offset.0)),
        )?;
        let uncommitted = partitions().filter(|(_, one)| !one.has_committed());
        page.rows(
            "milena_consumergroup_lag_upper_bound",
            "Offsets in an assigned partition in which the group has not committed",
            uncommitted.map(|(labels, one)| (labels, one.lag)),
        )?;
        let committed = || partitions().filter(|(_, one)| one.has_committed());
        page.rows(
            "kafka_consumergroup_lag",
            "Consumer lag of a group in offsets, up to the high watermark",
            committed().map(|(labels, one)| (labels, one.lag)),
        )?;
        page.rows(
            "kafka_consumergroup_lag_seconds",
            "Consumer lag of a group, as the age of the oldest unread record by its timestamp",
            committed().filter_map(|(labels, one)| Some((labels, one.lag_seconds?))),
        )
    }
}

/// The labels of a row.
#[derive(Clone, Copy, Debug)]
struct GroupLabels<'a> {
    group: &'a str,
    topic: Option<&'a str>,
    partition: Option<i32>,
}

impl<'a> GroupLabels<'a> {
    fn of(group: &'a GroupState) -> Self {
        Self { group: &group.group, topic: None, partition: None }
    }

    fn topic(self, topic: &'a str) -> Self {
        Self { topic: Some(topic), ..self }
    }

    fn partition(self, one: &'a GroupPartitionState) -> Self {
        Self { partition: Some(one.partition.0), ..self.topic(&one.topic) }
    }
}

impl Labels for GroupLabels<'_> {
    fn pairs(&self) -> Vec<(&str, Cow<'_, str>)> {
        let mut pairs = vec![("consumergroup", Cow::from(self.group))];
        pairs.extend(self.topic.map(|topic| ("topic", Cow::from(topic))));
        pairs.extend(self.partition.map(|index| ("partition", Cow::from(index.to_string()))));
        pairs
    }
}
