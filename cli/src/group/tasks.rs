//! The extra output of `milena group describe` for a Kafka Streams application: its subtopologies
//! and each member's tasks.

use std::collections::BTreeSet;
use std::io::{self, Write};

use milena_client::admin::{StreamsGroup, StreamsTask, Subtopology, TopologyNode};
use serde_json::{Map, Value, json};

use crate::output::json_object;
use crate::table::Table;

/// Prints the member and subtopology tables.
pub fn write(application: &StreamsGroup, out: &mut impl Write) -> io::Result<()> {
    if !application.members.is_empty() {
        writeln!(out)?;
        let heads = ["MEMBER", "CLIENT", "HOST", "PROCESS", ">TASKS", ">STANDBY TASKS"];
        let mut table = Table::new(&heads);
        for member in &application.members {
            table.row([
                member.instance_id.as_ref().unwrap_or(&member.member_id).clone(),
                member.client_id.clone(),
                member.host.clone(),
                member.process_id.clone(),
                member.active.len().to_string(),
                member.standby.len().to_string(),
            ]);
        }
        table.write("", out)?;
    }
    if !application.subtopologies.is_empty() {
        writeln!(out)?;
        let mut table = Table::new(&["SUBTOPOLOGY", "READS", "STORES IN", ">RUNNING TASKS"]);
        for part in &application.subtopologies {
            table.row([
                part.id.clone(),
                part.sources.join(", "),
                part.changelogs.join(", "),
                running(application, part).len().to_string(),
            ]);
        }
        table.write("", out)?;
    }
    if application.subtopologies.iter().any(|part| !part.nodes.is_empty()) {
        writeln!(out)?;
        let mut table = Table::new(&["SUBTOPOLOGY", "NODE", "TOPICS", "STORES", "NEXT"]);
        for part in &application.subtopologies {
            for node in &part.nodes {
                let lists = [&node.topics, &node.stores, &node.successors];
                let [topics, stores, next] = lists.map(|names| names.join(", "));
                table.row([part.id.clone(), node.name.clone(), topics, stores, next]);
            }
        }
        table.write("", out)?;
    }
    Ok(())
}

/// Returns the tasks of a subtopology that are active on some member.
fn running<'a>(application: &'a StreamsGroup, part: &Subtopology) -> BTreeSet<&'a StreamsTask> {
    let active = application.members.iter().flat_map(|member| &member.active);
    active.filter(|task| task.subtopology == part.id).collect()
}

/// Returns the same information as JSON fields of the group.
pub fn to_json(application: &StreamsGroup) -> Map<String, Value> {
    let tasks = |tasks: &BTreeSet<StreamsTask>| -> Vec<Value> {
        let task = |task: &StreamsTask| json!([task.subtopology, task.partition.0]);
        tasks.iter().map(task).collect()
    };
    let members = application.members.iter().map(|member| {
        json!({
            "member_id": member.member_id,
            "process_id": member.process_id,
            "active": tasks(&member.active),
            "standby": tasks(&member.standby),
        })
    });
    let node = |node: &TopologyNode| {
        json!({
            "name": node.name,
            "topics": node.topics,
            "stores": node.stores,
            "successors": node.successors,
        })
    };
    let parts = application.subtopologies.iter().map(|part| {
        json!({
            "id": part.id,
            "sources": part.sources,
            "changelogs": part.changelogs,
            "nodes": part.nodes.iter().map(node).collect::<Vec<_>>(),
        })
    });
    json_object([
        ("topology_epoch", json!(application.topology_epoch)),
        ("subtopologies", parts.collect()),
        ("tasks", members.collect()),
    ])
}
