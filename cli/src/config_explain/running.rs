//! The values of a key in a running cluster: for each broker, and for topics with an override.

use std::collections::BTreeMap;
use std::io::Write;

use milena_admin::brokers::query_all_brokers;
use milena_client::admin::{ConfigSource, Resource};
use milena_protocol::ids::NodeId;
use serde::Serialize;

use crate::connect::Connect;
use crate::output::{CliResult, ensure_complete};
use crate::setting::{display_value, set_where};
use crate::table::Table;

/// The values of a key in a running cluster.
#[derive(Debug, Serialize)]
pub struct ClusterValues {
    /// The values of the brokers.
    brokers: Vec<OfBrokers>,
    /// The topics with an override.
    topics: BTreeMap<String, String>,
}

/// A value and the brokers that have it.
#[derive(Debug, Serialize)]
struct OfBrokers {
    value: String,
    source: &'static str,
    brokers: Vec<i32>,
}

impl ClusterValues {
    /// Requests the values from the brokers, and those of topics if it is a topic key.
    pub fn fetch(connect: &Connect, key: &str, is_of_topics: bool) -> CliResult<Self> {
        connect.run(async |admin| {
            let of_broker = async |node_id: NodeId| {
                admin.describe_configs(&Resource::Broker(node_id), false).await
            };
            let parts = query_all_brokers(&admin, of_broker).await?;
            ensure_complete(&parts.failures, "its value is missing")?;
            let mut values: BTreeMap<(String, &'static str), Vec<i32>> = BTreeMap::new();
            for (node_id, entries) in &parts.responses {
                for entry in entries.iter().filter(|entry| entry.name == key) {
                    let value = (display_value(entry), set_where(entry.source));
                    values.entry(value).or_default().push(node_id.0);
                }
            }
            let brokers = values.into_iter();
            let brokers =
                brokers.map(|((value, source), brokers)| OfBrokers { value, source, brokers });
            let mut topics = BTreeMap::new();
            if is_of_topics {
                let all = admin.list_topics().await?;
                let names: Vec<&str> = all.iter().map(|topic| &*topic.name).collect();
                for (name, entry) in admin.topics_entry(&names, key).await? {
                    if entry.source == ConfigSource::Topic {
                        topics.insert(name, display_value(&entry));
                    }
                }
            }
            Ok(Self { brokers: brokers.collect(), topics })
        })
    }

    /// Prints the values after the explanation of the key.
    pub fn write(&self, out: &mut impl Write) -> CliResult {
        writeln!(out, "in the cluster")?;
        let mut table = Table::new(&["WHERE", "VALUE", "SET"]);
        for OfBrokers { value, source, brokers } in &self.brokers {
            let ids: Vec<String> = brokers.iter().map(ToString::to_string).collect();
            let brokers = format!("broker {}", ids.join(", "));
            table.row([brokers, value.clone(), (*source).to_owned()]);
        }
        for (topic, value) in &self.topics {
            table.row([format!("topic {topic}"), value.clone(), "for one topic".to_owned()]);
        }
        if self.brokers.is_empty() && self.topics.is_empty() {
            writeln!(out, "  it is not set")?;
            return Ok(());
        }
        Ok(table.write("  ", out)?)
    }
}
