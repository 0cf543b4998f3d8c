//! `milena mirror list`.

use std::io::Write;

use clap::Args;
use milena_admin::mirror::read;
use milena_admin::mirror::status::{FencedTopic, LinkStatus, MirrorOverview};

use super::display::{lag_cells, require_all_brokers, write_section};
use crate::connect::Connect;
use crate::output::{CliResult, write_json};
use crate::table::Table;

/// The arguments of `milena mirror list`.
#[derive(Args, Clone, Debug)]
pub struct List {
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &List, out: &mut impl Write) -> CliResult {
    let mut overview = arguments.connect.run(async |admin| Ok(read::overview(&admin).await?))?;
    overview.links.iter_mut().for_each(LinkStatus::summarize);
    match arguments.json {
        true => write_json(&overview, out)?,
        false => write_overview(&overview, out)?,
    }
    require_all_brokers(&overview.unresponsive_brokers)
}

fn write_overview(overview: &MirrorOverview, out: &mut impl Write) -> CliResult {
    let mut table =
        Table::new(&["LINK", "SOURCE", "STATE", ">TOPICS", ">PARTITIONS", ">LAG", ">TIME LAG"]);
    for link in &overview.links {
        let cells = [
            link.name.clone(),
            link.settings.bootstrap.clone().unwrap_or_default(),
            link.state.label().to_owned(),
            link.topics.len().to_string(),
            link.partition_count.to_string(),
        ];
        table.row(cells.into_iter().chain(lag_cells(&link.lag)));
    }
    match overview.links.is_empty() {
        true => writeln!(out, "no link copies into this cluster; `milena mirror create` adds one")?,
        false => table.write("", out)?,
    }
    let fence = |FencedTopic { topic, cluster_id, link }: &FencedTopic| {
        format!("{topic}: taken over by link {link} of cluster {cluster_id}")
    };
    let title = "Read-only until `milena mirror reverse` or `milena mirror release`";
    Ok(write_section(title, overview.fences.iter().map(fence), out)?)
}
