//! `milena topic dead-letters`.

use std::io::Write;

use bytes::Bytes;
use clap::Args;
use milena_client::dead_letters::{DeadLetter, DeadLetterTopic, SentBack};
use milena_protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::connect::{Connect, block_on};
use crate::output::{CliError, CliResult, counted, write_json};
use crate::table::Table;

/// The maximum number of characters in a table cell.
const CELL_CHARACTERS: usize = 40;

/// The arguments of `milena topic dead-letters`.
#[derive(Args, Clone, Debug)]
pub struct DeadLetters {
    /// The dead-letter topic.
    name: String,
    /// Selects only records that came from this topic.
    #[arg(long, value_name = "TOPIC")]
    origin: Option<String>,
    /// Selects only records whose key, value or failure reason contains this text.
    #[arg(long, value_name = "TEXT", default_value = "")]
    search: String,
    /// The maximum number of records to show.
    #[arg(
        short = 'n',
        long,
        value_name = "COUNT",
        default_value_t = 100,
        conflicts_with = "send_back"
    )]
    count: usize,
    /// Sends the records back to their original topics. Each is sent only once, even if you repeat
    /// the command.
    #[arg(long)]
    send_back: bool,
    /// Prints JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &DeadLetters, out: &mut impl Write) -> CliResult {
    let chooses = |letter: &DeadLetter| {
        arguments.origin.as_ref().is_none_or(|topic| letter.origin.topic == *topic)
            && letter.contains(&arguments.search)
    };
    if arguments.send_back {
        return send_back(arguments, chooses, out);
    }
    let letters = block_on(async {
        let client = arguments.connect.client().await?;
        let topic = DeadLetterTopic::new(&client, &arguments.name);
        Ok(topic.waiting(arguments.count, chooses).await?)
    })?;
    if arguments.json {
        return Ok(write_json(&letters.iter().map(json_of).collect::<Vec<_>>(), out)?);
    }
    if letters.is_empty() {
        return Ok(writeln!(
            out,
            "there are no pending dead letters with an origin in their headers"
        )?);
    }
    let mut table = Table::new(&[">PARTITION", ">OFFSET", "ORIGIN", "KEY", "VALUE", "REASON"]);
    for DeadLetter { record, origin, .. } in &letters {
        let place = match (origin.partition, origin.offset) {
            (Some(partition), Some(offset)) => format!("{}-{partition}@{offset}", origin.topic),
            _ => origin.topic.clone(),
        };
        table.row([
            record.partition.to_string(),
            record.offset.to_string(),
            place,
            display(record.key.as_ref()),
            display(record.value.as_ref()),
            origin.reason.chars().take(2 * CELL_CHARACTERS).collect(),
        ]);
    }
    table.write("", out)?;
    Ok(writeln!(out, "\n`--send-back` sends them back to their original topics")?)
}

fn send_back(
    arguments: &DeadLetters,
    chooses: impl FnMut(&DeadLetter) -> bool,
    out: &mut impl Write,
) -> CliResult {
    let SentBack { sent, without_copy, .. } = block_on(async {
        let client = arguments.connect.client().await?;
        let sent = DeadLetterTopic::new(&client, &arguments.name).send_back(chooses).await;
        sent.map_err(|error| match error.code() {
            Some(ErrorCode::INVALID_PRODUCER_EPOCH | ErrorCode::PRODUCER_FENCED) => {
                let why = "another process has started to send these records back, or a \
                    transaction has timed out. None is sent twice: run the command again for the \
                    remaining ones";
                CliError::Cannot(why.to_owned())
            }
            _ => error.into(),
        })
    })?;
    if arguments.json {
        let name = &arguments.name;
        write_json(&json!({ "name": name, "sent_back": sent, "without_copy": without_copy }), out)?;
    } else {
        writeln!(out, "{} sent back", counted(sent, "record"))?;
    }
    if without_copy == 0 {
        return Ok(());
    }
    Err(CliError::Cannot(format!(
        "{} left, without key and value: the share group did not copy them. Read the original \
         record with `milena topic consume TOPIC -p PARTITION -o OFFSET -c 1`. Their headers say \
         if they were too large. If not, copy future records with `milena group config GROUP \
         --set errors.deadletterqueue.copy.record.enable=true`",
        counted(without_copy, "dead letter")
    )))
}

fn text(bytes: Option<&Bytes>) -> Option<String> {
    bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

fn display(bytes: Option<&Bytes>) -> String {
    text(bytes).map_or_else(|| "–".to_owned(), |text| text.chars().take(CELL_CHARACTERS).collect())
}

fn json_of(DeadLetter { record, origin, .. }: &DeadLetter) -> Value {
    json!({
        "partition": record.partition.0,
        "offset": record.offset.0,
        "origin": {
            "topic": origin.topic,
            "partition": origin.partition.map(|partition| partition.0),
            "offset": origin.offset.map(|offset| offset.0),
        },
        "reason": origin.reason,
        "key": text(record.key.as_ref()),
        "value": text(record.value.as_ref()),
    })
}
