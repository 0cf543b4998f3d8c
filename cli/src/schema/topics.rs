//! `milena schema topics`.

use std::io::Write;

use clap::Args;
use milena_client::admin::Resource;
use milena_protocol::error_code::ErrorCode;
use milena_schemas::context;
use milena_schemas::usage::{TopicPart, is_record_name};
use serde::Serialize;

use super::registry::Registry;
use super::target::{Target, subject};
use crate::connect::block_on;
use crate::output::{CliResult, counted, print_stderr, write_json};
use crate::table::Table;

/// The arguments of `milena schema topics`.
#[derive(Args, Clone, Debug)]
pub struct Topics {
    /// The subject.
    #[arg(value_parser = subject())]
    subject: String,
    #[command(flatten)]
    target: Target,
}

/// The keys or the values of a topic.
#[derive(Serialize)]
struct Usage {
    topic: String,
    part: &'static str,
    strategy: &'static str,
    /// `none`, `id` or `full`; `unknown` if the settings cannot be read.
    validation: &'static str,
}

pub fn run(arguments: &Topics, out: &mut impl Write) -> CliResult {
    let usages = block_on(find_usages(arguments))?;
    if arguments.target.json {
        return Ok(write_json(&usages, out)?);
    }
    if usages.is_empty() {
        writeln!(out, "no topic uses {} by its name or its settings", arguments.subject)?;
        return Ok(());
    }
    let mut table = Table::new(&["TOPIC", "PART", "STRATEGY", "VALIDATION"]);
    for Usage { topic, part, strategy, validation } in usages {
        table.row([topic.as_str(), part, strategy, validation].map(str::to_owned));
    }
    Ok(table.write("", out)?)
}

async fn find_usages(Topics { subject, target }: &Topics) -> CliResult<Vec<Usage>> {
    let admin = target.connect.admin().await?;
    let registry = Registry::open(&target.registry, &target.connect, Some(admin.client())).await?;
    if registry.numbers(subject).await?.is_empty() {
        return Err(registry.no_subject(subject).await);
    }
    let name = context::split(subject).1;
    let (mut usages, mut denied) = (Vec::new(), 0);
    for topic in admin.list_topics().await? {
        let topic = topic.name.to_string();
        // With any strategy, other topics have other subjects.
        if !is_record_name(name) && !name.starts_with(&topic) {
            continue;
        }
        let settings = match admin.describe_configs(&Resource::Topic(topic.clone()), false).await {
            Err(error) if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => None,
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => continue,
            settings => Some(settings?),
        };
        denied += usize::from(settings.is_none());
        let entries = settings.as_deref().unwrap_or_default();
        let parts = TopicPart::both(&topic, &|key| {
            entries.iter().find(|entry| entry.name == key)?.value.as_deref()
        });
        for part in parts {
            let strategy = part.strategy.unwrap_or_default();
            if part.matches(strategy, subject) {
                usages.push(Usage {
                    topic: topic.clone(),
                    part: part.part,
                    strategy: strategy.name(),
                    validation: if settings.is_some() {
                        part.validation(subject)
                    } else {
                        "unknown"
                    },
                });
            }
        }
    }
    if denied > 0 {
        print_stderr(format_args!(
            "warning: TopicNameStrategy is assumed for {}, whose settings need DESCRIBE_CONFIGS",
            counted(denied, "topic")
        ));
    }
    Ok(usages)
}
