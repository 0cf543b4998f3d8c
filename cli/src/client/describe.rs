//! `milena client describe`.

use std::io::Write;

use clap::Args;
use milena_broker::monitoring::{ClientDetails, ClientQuery, ReportedValue, merge_details};

use super::known::{format_age, query_brokers};
use crate::connect::Connect;
use crate::output::{CliError, CliResult, ensure_complete, write_json};
use crate::table::{Table, printable};

/// The arguments of `milena client describe`.
#[derive(Args, Clone, Debug)]
pub struct Describe {
    /// A client id or a client instance id.
    client: String,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Describe, out: &mut impl Write) -> CliResult {
    let client = &arguments.client;
    let parts =
        arguments.connect.run(async |admin| query_brokers(&admin, &ClientQuery(client)).await)?;
    let whole = ensure_complete(&parts.failures, "its clients are missing");
    let clients = merge_details(parts.responses.into_iter().map(|(_, clients)| clients));
    if clients.is_empty() && whole.is_ok() {
        return Err(CliError::Cannot(format!(
            "no client {client} has sent metrics; `milena client metrics enable` requests them, \
             and `milena client list` shows the clients"
        )));
    }
    if arguments.json {
        write_json(&clients, out)?;
        return whole;
    }
    for (at, client) in clients.iter().enumerate() {
        if at > 0 {
            writeln!(out)?;
        }
        write(client, out)?;
    }
    whole
}

fn write(client: &ClientDetails, out: &mut impl Write) -> CliResult {
    let ClientDetails { summary, attributes, metrics } = client;
    let mut rows = vec![
        ("client", summary.client_id.clone()),
        ("instance", summary.client_instance_id.clone().unwrap_or_default()),
        ("user", summary.principal.clone().unwrap_or_default()),
        ("address", summary.address.clone()),
        ("library", format!("{} {}", summary.software_name, summary.software_version)),
    ];
    rows.extend(attributes.iter().map(|(name, value)| (name.as_str(), value.clone())));
    rows.push(("reported", format_age(summary.age_ms.unwrap_or(0))));
    let width = rows.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
    for (name, value) in rows {
        writeln!(out, "{:<width$}  {}", printable(name.to_owned()), printable(value))?;
    }
    writeln!(out)?;
    let mut table = Table::new(&["METRIC", "ABOUT", ">VALUE"]);
    for ReportedValue { name, attributes, value, .. } in metrics {
        let about = attributes.iter().map(|(name, value)| format!("{name}={value}"));
        table.row([name.clone(), about.collect::<Vec<_>>().join(" "), display_value(*value)]);
    }
    Ok(table.write("", out)?)
}

/// Formats a value with three decimals, or with none if it is an integer.
fn display_value(value: f64) -> String {
    if value.fract() == 0.0 { format!("{value:.0}") } else { format!("{value:.3}") }
}
