//! Converts client metrics to Prometheus series.
//!
//! Clients with the same client id, group and user share their series, so that a restart creates no
//! new ones: sums are added, and for other values the highest is used.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use milena_cluster::client_metrics::{ClientDataPoint, ClientReport};
use milena_protocol::otlp::PointKind;

/// The prefix of Kafka's metric names.
const KAFKA: &str = "org.apache.kafka.";
/// The prefix of all series, which keeps them apart from the node's own metrics.
const PREFIX: &str = "kafka_client_";

/// The metrics of a broker's clients.
#[derive(Clone, Debug, Default)]
pub struct ClientSeries {
    /// The clients that are known.
    pub clients: usize,
    /// The number of accepted messages.
    pub taken: u64,
    /// The number of rejected messages.
    pub refused: u64,
    /// The messages that a collector or a topic did not get.
    pub lost: u64,
    /// The series, by the name of their family.
    pub families: BTreeMap<String, SeriesFamily>,
    /// The number of values omitted because of the limit.
    pub left_out: usize,
}

/// The series of one metric.
#[derive(Clone, Debug)]
pub struct SeriesFamily {
    /// The metric's name at the clients.
    pub metric: String,
    /// Whether the values are monotonic sums.
    pub is_total: bool,
    /// The values by their labels.
    pub rows: BTreeMap<BTreeMap<String, String>, f64>,
}

impl ClientSeries {
    /// Builds at most `limit` series from these clients' reports.
    pub(super) fn of(mut reports: Vec<Arc<ClientReport>>, limit: usize) -> Self {
        // The same clients are left out each time.
        reports.sort_by(|one, other| one.identity.cmp(&other.identity));
        let mut all = Self::default();
        let (mut count, mut last_labels) = (0, BTreeMap::new());
        for report in &reports {
            let labels = labels_of(report);
            if count >= limit && labels != last_labels {
                all.left_out += report.figures.len();
                continue;
            }
            for metric in &report.figures {
                let is_displayed = match all.row(metric, &labels) {
                    Some(Entry::Occupied(mut known)) => {
                        let value = known.get_mut();
                        let is_gauge = metric.kind == PointKind::Gauge;
                        *value =
                            if is_gauge { value.max(metric.value) } else { *value + metric.value };
                        true
                    }
                    Some(Entry::Vacant(new)) if count < limit => {
                        new.insert(metric.value);
                        count += 1;
                        true
                    }
                    _ => false,
                };
                all.left_out += usize::from(!is_displayed);
            }
            last_labels = labels;
        }
        all.families.retain(|_, family| !family.rows.is_empty());
        all
    }

    /// Returns the slot for a value, or `None` if its name collides with a different metric.
    fn row(
        &mut self,
        metric: &ClientDataPoint,
        of_client: &BTreeMap<String, String>,
    ) -> Option<Entry<'_, BTreeMap<String, String>, f64>> {
        let is_total = metric.kind != PointKind::Gauge;
        let short = metric.name.strip_prefix(KAFKA).unwrap_or(&metric.name);
        let name = format!("{PREFIX}{}", identifier(short));
        // The text format appends it to the names of all sums.
        let name = if is_total { name.trim_end_matches("_total") } else { &name };
        let family = self.families.entry(name.to_owned()).or_insert_with(|| SeriesFamily {
            metric: metric.name.clone(),
            is_total,
            rows: BTreeMap::new(),
        });
        if family.is_total != is_total {
            return None;
        }
        let own = metric.attributes.iter().map(|(name, value)| (identifier(name), value.clone()));
        let mut labels: BTreeMap<String, String> = own.collect();
        labels.extend(of_client.clone());
        Some(family.rows.entry(labels))
    }
}

fn labels_of(report: &ClientReport) -> BTreeMap<String, String> {
    let identity = &report.identity;
    let group = report.about.get("group_id").cloned().unwrap_or_default();
    let labels =
        [("client_id", &identity.client_id), ("group", &group), ("principal", &identity.principal)];
    labels.into_iter().map(|(name, value)| (name.to_owned(), value.clone())).collect()
}

/// A name that Prometheus accepts for a label, or for the end of a metric's name.
fn identifier(name: &str) -> String {
    let letter = |sign: char| if sign.is_ascii_alphanumeric() { sign } else { '_' };
    let name: String = name.chars().map(letter).collect();
    let begins_badly = name.is_empty() || name.starts_with(|sign: char| sign.is_ascii_digit());
    if begins_badly { format!("_{name}") } else { name }
}

#[cfg(test)]
mod tests {
    use milena_cluster::client_metrics::ClientIdentity;

    use super::*;

    fn client(id: &str, metrics: &[(&str, PointKind, f64)]) -> Arc<ClientReport> {
        let metric = |(name, kind, value): &(&str, PointKind, f64)| ClientDataPoint {
            name: (*name).to_owned(),
            attributes: vec![("node.id".to_owned(), "7".to_owned())],
            kind: *kind,
            value: *value,
        };
        let mut report = ClientReport::default();
        report.identity = ClientIdentity { client_id: id.to_owned(), ..ClientIdentity::default() };
        report.figures = metrics.iter().map(metric).collect();
        Arc::new(report)
    }

    /// Many clients, or many restarts, must not flood Prometheus with series.
    #[test]
    fn series_are_shared_and_limited() {
        let metrics = [
            ("org.apache.kafka.producer.request.latency.avg", PointKind::Gauge, 2.0),
            ("org.apache.kafka.producer.record.send.total", PointKind::Delta, 3.0),
        ];
        let faster = [(metrics[0].0, PointKind::Gauge, 1.0), metrics[1]];
        let reports = vec![client("b", &metrics), client("a", &metrics), client("a", &faster)];
        let displayed = |limit| {
            let series = ClientSeries::of(reports.clone(), limit);
            let rows = series.families.iter().flat_map(|(name, family)| {
                let row = move |(labels, value): (&BTreeMap<String, String>, &f64)| {
                    format!("{name} {} {} {value}", labels["client_id"], labels["node_id"])
                };
                family.rows.iter().map(row)
            });
            (rows.collect::<Vec<_>>(), series.left_out)
        };
        let expected = [
            "kafka_client_producer_record_send a 7 6",
            "kafka_client_producer_record_send b 7 3",
            "kafka_client_producer_request_latency_avg a 7 2",
            "kafka_client_producer_request_latency_avg b 7 2",
        ];
        assert_eq!(displayed(4), (expected.map(str::to_owned).to_vec(), 0));
        assert_eq!(displayed(2), ([expected[0], expected[2]].map(str::to_owned).to_vec(), 2));
        assert_eq!(displayed(0), (Vec::new(), 6));
    }
}
