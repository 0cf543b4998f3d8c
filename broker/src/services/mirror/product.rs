//! Recognizes sources that are not plain Apache Kafka, by their cluster id and host names.

use milena_client::metadata::Metadata;

/// Names the source's product with what a link cannot do there.
pub(super) fn limits(metadata: &Metadata) -> Option<&'static str> {
    let cluster_id = metadata.cluster_id.as_deref().unwrap_or_default();
    metadata.brokers.values().find_map(|broker| limits_at(cluster_id, &broker.address))
}

pub(super) fn limits_at(cluster_id: &str, address: &str) -> Option<&'static str> {
    Some(if address.contains(".servicebus.") {
        "the source is Azure Event Hubs, whose Fetch versions are too old for a link"
    } else if address.contains(".kafka") && address.contains(".amazonaws.com") {
        "the source is Amazon MSK: IAM policies are not copied, and --fence acl does not stop \
         clients that authenticate with IAM"
    } else if cluster_id.starts_with("lkc-") || address.contains(".confluent.cloud:") {
        "the source is Confluent Cloud: role bindings, API keys and schemas are not copied"
    } else if cluster_id.starts_with("redpanda.") {
        "the source is Redpanda: roles and its own topic settings are not copied"
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn products_are_recognized_by_their_names() {
        for (cluster_id, address, product) in [
            ("", "shop.servicebus.windows.net:9093", "Event Hubs"),
            ("id", "b-1.shop.abc.c2.kafka.eu-west-1.amazonaws.com:9096", "MSK"),
            ("lkc-1", "proxy:9092", "Confluent Cloud"),
            ("redpanda.1", "broker:9092", "Redpanda"),
        ] {
            assert!(limits_at(cluster_id, address).unwrap().contains(product), "{address}");
        }
        assert_eq!(limits_at("id", "ec2-1.compute.amazonaws.com:9092"), None);
    }
}
