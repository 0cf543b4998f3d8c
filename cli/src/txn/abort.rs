//! `milena txn abort`: aborts a transaction through its coordinator, or a hanging one directly in a
//! partition.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use milena_admin::transactions::{self, Aborted};
use milena_client::admin::Admin;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp};

use crate::confirmation::Confirmation;
use crate::connect::Connect;
use crate::output::{CliError, CliResult};

/// The arguments of `milena txn abort`.
#[derive(Args, Clone, Debug)]
pub struct Abort {
    /// The transactional id. Its open transaction is aborted and its producer is fenced.
    #[arg(required_unless_present = "topic", conflicts_with = "topic")]
    id: Option<String>,
    /// The topic of a hanging transaction, as shown by `milena txn list --hanging`.
    #[arg(long, requires = "partition", requires = "start_offset")]
    topic: Option<String>,
    /// The partition of the hanging transaction.
    #[arg(short, long, requires = "topic")]
    partition: Option<i32>,
    /// The first offset of the hanging transaction.
    #[arg(long, value_name = "OFFSET", requires = "topic")]
    start_offset: Option<i64>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub fn run(arguments: &Abort, out: &mut impl Write) -> CliResult {
    arguments.confirmation.confirm(&arguments.connect, "Abort the transaction")?;
    let place = arguments.topic.clone().zip(arguments.partition).zip(arguments.start_offset);
    let said = arguments.connect.run(async |admin| match (&arguments.id, place) {
        (Some(id), _) => abort_of_id(&admin, id).await,
        (None, Some(((topic, partition), offset))) => {
            abort_in_partition(&admin, topic, PartitionIndex(partition), Offset(offset)).await
        }
        (None, None) => {
            Err(CliError::Usage("specify a transactional id or a partition".to_owned()))
        }
    })?;
    Ok(writeln!(out, "{said}")?)
}

async fn abort_of_id(admin: &Admin, id: &str) -> CliResult<String> {
    let Aborted { was_open, epoch } = transactions::abort(admin, id).await?;
    let what = if was_open { "its transaction is aborted" } else { "it had no open transaction" };
    Ok(format!("{id}: {what}, producers before epoch {epoch} are fenced"))
}

async fn abort_in_partition(
    admin: &Admin,
    topic: String,
    partition: PartitionIndex,
    offset: Offset,
) -> CliResult<String> {
    let producers = admin.describe_producers(&topic, partition).await?;
    let found = producers.into_iter().find(|producer| producer.open_from == Some(offset));
    let Some(producer) = found else {
        return Err(CliError::Cannot(format!(
            "no transaction is open in {topic} {partition} from offset {offset}; `milena txn list \
             --hanging` lists the hanging transactions"
        )));
    };
    // Of any age, even if its producer's clock is ahead.
    let (place, latest) = ([(topic.clone(), partition)], Timestamp(i64::MAX));
    let hanging = admin.hanging_transactions_in(&place, Duration::ZERO, latest).await?;
    let Some(hanging) = hanging.iter().find(|it| it.producer.open_from == Some(offset)) else {
        return Err(CliError::Cannot(format!(
            "the transaction of producer {} does not hang, and could still be committed in its \
             other partitions; abort all of it with `milena txn abort ID`, for the id that `milena \
             txn list` shows",
            producer.producer_id
        )));
    };
    admin.abort_hanging(hanging).await?;
    let id = producer.producer_id;
    Ok(format!(
        "aborted the transaction of producer {id} that started at offset {offset} in {topic} \
         {partition}"
    ))
}
