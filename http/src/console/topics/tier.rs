//! The card on a tiered topic's overview: what is in the bucket, and what is not yet.

use futures_util::future::join_all;
use maud::{Markup, html};
use milena_admin::format::duration::format_seconds;
use milena_admin::tier::{TierQuery, TierReport};
use milena_broker::access::AclResource;
use milena_broker::monitoring::query_status;
use milena_cluster::configs::TopicTiering;

use crate::console::ui::format::{number, size};
use crate::console::ui::{card, properties, user_text};
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

/// Renders the card; nothing for a topic that is not tiered, or without access to the cluster.
pub async fn tier_card(context: &HttpRequestContext, name: &str) -> Markup {
    let (broker, image) = (&context.broker, context.broker.metadata.image_owned());
    let is_tiered = TopicTiering::of(&broker.resolver(&image), name).is_some();
    if !is_tiered || !context.may_see(AclResource::Cluster) {
        return html! {};
    }
    let query = |node| tokio::time::timeout(TIMEOUT, query_status(broker, node, &TierQuery));
    let mut report = TierReport::default();
    for response in join_all(context.live_brokers().into_iter().map(query)).await {
        if let Ok(Ok(Some(part))) = response {
            report.add(part);
        }
    }
    let topic = report.topics.get(name).copied().unwrap_or_default();
    let partitions = image.topic(name).map_or(0, |topic| topic.partitions().len());
    let is_ours = |(partition, _): &(&String, &String)| {
        partition.rsplit_once('-').is_some_and(|(topic, _)| topic == name)
    };
    let problem = report.problems.damage.iter().chain(&report.problems.uploads).find(is_ours);
    let content = html! {
        (properties(&[
            ("In the bucket", html! { (size(topic.remote_bytes)) }),
            ("Not uploaded yet", html! { (size(topic.pending_bytes)) }),
            ("Upload lag", html! { (format_seconds(topic.lag_seconds)) }),
        ]))
        @if topic.partitions < partitions {
            p.error.warning {
                "Partitions whose leader has not reported: " (number(partitions - topic.partitions))
            }
        }
        @if let Some((partition, reason)) = problem {
            p.error { (user_text(&format!("{partition}: {reason}"))) }
        }
    };
    card("Tiered storage", &content)
}
