//! `milena mirror verify`.

use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};

use clap::Args;
use milena_admin::mirror::options::LinkOptions;
use milena_admin::mirror::read;
use milena_admin::mirror::verify::{Verification, VerifiedPartition, VerifyResult, verify};
use milena_client::admin::Admin;
use milena_client::settings::{BOOTSTRAP_SERVERS, ClientSettings, PropertiesFile};

use super::arguments::{LinkTarget, TopicSelection, source_address};
use super::display::{ProgressNotice, reasons, records, write_section};
use crate::output::{CliError, CliResult, counted, format_bytes, format_count, write_json};
use crate::table::Table;

/// The default of `milena.mirror.config.dir`.
const CONFIG_DIRECTORY: &str = "/etc/milena/mirror";
/// With more topics, the table has only those that are not equal.
const MAX_TOPIC_ROWS: usize = 50;

/// The arguments of `milena mirror verify`.
#[derive(Args, Clone, Debug)]
pub struct Verify {
    #[command(flatten)]
    selection: TopicSelection,
    /// Brokers of the source, as this machine reaches them. By default those in its client
    /// properties, or else the link's.
    #[arg(long, value_name = "HOST:PORT", value_parser = source_address)]
    from: Option<String>,
    /// A file of client properties for the source. By default the link's, if this machine has it in
    /// /etc/milena/mirror.
    #[arg(long, value_name = "FILE")]
    source_command_config: Option<PathBuf>,
    #[command(flatten)]
    link: LinkTarget,
}

pub fn run(arguments: &Verify, out: &mut impl Write) -> CliResult {
    let Verify { selection, link, .. } = arguments;
    let verification = link.connect.run(async |admin| {
        let status = read::link_status(&admin, &link.name, &selection.topics).await?;
        let source = link.connect.client_with(source_settings(arguments, &status.settings)?).await;
        let source = Admin::new(source.map_err(explain_source_failure)?);
        let mut notice = ProgressNotice::new();
        let progress = &mut |text: &str| notice.update(text);
        Ok(verify(&admin, &source, &link.name, &selection.topics, progress).await?)
    })?;
    let written = match link.json {
        true => write_json(&verification, out),
        false => write_verification(&verification, out),
    };
    // A closed pipe must not hide a difference.
    let count =
        verification.partitions.iter().filter(|it| it.result != VerifyResult::Equal).count();
    let all = counted(verification.partitions.len(), "partition");
    Err(CliError::Cannot(match (verification.result, count) {
        (VerifyResult::Equal, _) => return Ok(written?),
        (_, 0) => "selected topics are not copied; fix the cause, or exclude them".to_owned(),
        _ => format!("not found equal to the source: {count} of {all}"),
    }))
}

/// The environment and the profile are left out: their credentials are for the destination.
fn source_settings(arguments: &Verify, link: &LinkOptions) -> CliResult<ClientSettings> {
    let file = |path: PathBuf| PropertiesFile { profile: None, path };
    let link_address = link.bootstrap.clone().unwrap_or_default();
    let mut settings = match (&arguments.source_command_config, &link.config_file) {
        (Some(path), _) => ClientSettings::read(file(path.clone()))?,
        (None, None) => ClientSettings::default(),
        (None, Some(name)) => {
            let path = Path::new(CONFIG_DIRECTORY).join(name);
            let is_inside = path.starts_with(CONFIG_DIRECTORY)
                && path.components().all(|part| part != Component::ParentDir);
            let read = || ClientSettings::read_with_relative_paths(file(path)).ok();
            let found = is_inside.then(read).flatten();
            found.ok_or_else(|| {
                CliError::Cannot(format!(
                    "the link connects with {name:?}, which cannot be read in {CONFIG_DIRECTORY} \
                     here; give the source's client properties with --source-command-config"
                ))
            })?
        }
    };
    // Whoever may change the link must not choose where the credentials of its file go.
    let is_links_file = arguments.source_command_config.is_none() && link.config_file.is_some();
    if is_links_file
        && arguments.from.is_none()
        && settings.bootstrap().is_none()
        && settings.security().is_ok_and(|it| it.has_login())
    {
        return Err(CliError::Cannot(
            "the link's file does not say which brokers its credentials are for; add \
             bootstrap.servers to it"
                .to_owned(),
        ));
    }
    let address = arguments.from.as_deref().or(settings.bootstrap()).unwrap_or(&link_address);
    let address = address.to_owned();
    settings.properties.insert(BOOTSTRAP_SERVERS.to_owned(), address);
    Ok(settings)
}

fn explain_source_failure(error: CliError) -> CliError {
    let cause = match error {
        CliError::NoBroker(error) | CliError::Client(error) => error.to_string(),
        other => other.to_string(),
    };
    CliError::Cannot(format!(
        "cannot connect to the source from this machine: {cause}\n        --from gives its \
         address, and --source-command-config its client properties"
    ))
}

fn write_verification(verification: &Verification, out: &mut impl Write) -> io::Result<()> {
    let all = verification.partitions.as_slice();
    let topics: Vec<&[VerifiedPartition]> = all.chunk_by(|a, b| a.topic == b.topic).collect();
    let titles = ["TOPIC", ">PARTITIONS", ">RECORDS", ">BATCHES", ">COMPACTED", ">SIZE", "RESULT"];
    let mut table = Table::new(&titles);
    for partitions in &topics {
        let is_equal = partitions.iter().all(|it| it.result == VerifyResult::Equal);
        if let Some(first) =
            partitions.first().filter(|_| topics.len() <= MAX_TOPIC_ROWS || !is_equal)
        {
            table.row(row(&first.topic, partitions));
        }
    }
    if topics.len() > 1 {
        table.row(row(&format!("({})", counted(topics.len(), "topic")), all));
    }
    table.write("", out)?;
    let problems = all
        .iter()
        .filter_map(|it| Some(format!("{}-{}: {}", it.topic, it.partition, it.problem.as_ref()?)));
    write_section("Not equal", problems, out)?;
    let later = all.iter().filter(|it| it.records_only_at_source > 0);
    let later = later
        .map(|it| format!("{}-{}: {}", it.topic, it.partition, records(it.records_only_at_source)));
    write_section("At the source after the switch, and not compared", later, out)?;
    let starts = all.iter().filter_map(|it| {
        let (here, there) = it.start.zip(it.source_start).filter(|(here, there)| here != there)?;
        Some(format!("{}-{}: offset {here} here, {there} at the source", it.topic, it.partition))
    });
    write_section("Compared from the later of two starts", starts, out)?;
    write_section("Not compared", reasons(&verification.skipped_topics), out)
}

fn row(name: &str, partitions: &[VerifiedPartition]) -> [String; 7] {
    let sum = |field: fn(&VerifiedPartition) -> u64| {
        i64::try_from(partitions.iter().map(field).sum::<u64>()).unwrap_or(i64::MAX)
    };
    let result = match partitions.iter().map(|it| it.result).max().unwrap_or_default() {
        VerifyResult::Equal => "equal",
        VerifyResult::Lagging => "lagging",
        VerifyResult::Unreadable => "unreadable",
        VerifyResult::Different => "different",
    };
    [
        name.to_owned(),
        partitions.len().to_string(),
        format_count(sum(|it| it.equal_records)),
        format_count(sum(|it| it.equal_batches)),
        format_count(sum(|it| it.compacted_batches)),
        format_bytes(sum(|it| it.equal_bytes)),
        result.to_owned(),
    ]
}
