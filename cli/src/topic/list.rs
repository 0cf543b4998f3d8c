//! `milena topic list`.

use std::io::Write;

use clap::Args;
use serde_json::json;

use super::mirrors::find_links;
use crate::connect::Connect;
use crate::output::{CliResult, write_json};
use crate::table::Table;

/// The arguments of `milena topic list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Includes the broker's internal topics.
    #[arg(long)]
    internal: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &List, out: &mut impl Write) -> CliResult {
    let (links, mut topics) = arguments.connect.run(async |admin| {
        let topics = admin.list_topics().await?;
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        let links = find_links(&admin, &names).await?;
        Ok((links, topics))
    })?;
    topics.retain(|topic| arguments.internal || !topic.is_internal);
    let replicas = |topic: &milena_client::metadata::Topic| {
        topic.partitions.first().map_or(0, |partition| partition.replicas.len())
    };
    if arguments.json {
        let told: Vec<_> = topics
            .iter()
            .map(|topic| {
                json!({
                    "name": *topic.name,
                    "id": topic.id.to_string(),
                    "partitions": topic.partitions.len(),
                    "replication_factor": replicas(topic),
                    "is_internal": topic.is_internal,
                    "mirror_link": links.get(&*topic.name),
                })
            })
            .collect();
        return Ok(write_json(&told, out)?);
    }
    if topics.is_empty() {
        writeln!(out, "there are no topics; `milena topic create NAME` creates one")?;
        return Ok(());
    }
    let link_title = if links.is_empty() { "" } else { "MIRROR OF LINK" };
    let mut table = Table::new(&["TOPIC", ">PARTITIONS", ">REPLICAS", link_title]);
    for topic in &topics {
        let count = topic.partitions.len().to_string();
        let link = links.get(&*topic.name).cloned().unwrap_or_default();
        table.row([topic.name.to_string(), count, replicas(topic).to_string(), link]);
    }
    Ok(table.write("", out)?)
}
