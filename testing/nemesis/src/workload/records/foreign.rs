//! The Java and franz-go clients, in `testing/interop/records` and `testing/interop/go/records`.
//!
//! A producer prints `ok|info KEY VALUE OFFSET INVOKED COMPLETED` for each record, with times in
//! nanoseconds since the Unix epoch and −1 for an unknown offset. A group member prints one line
//! per poll, with `KEY OFFSET VALUE` for each record.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::AtomicBool;

use super::topic::{Readers, RecordTopic};
use crate::error::RunResult;
use crate::history::operation::{
    ClientAction, ClientOperation, ClientProcess, Offset, OperationOutcome, PartitionKey,
    PolledRecord, RecordValue, SentRecord as Sent,
};
use crate::history::recorder::HistoryRecorder;
use crate::workload::program::run_client;
use crate::workload::progress::Counter;

#[derive(Clone, Debug)]
pub enum ForeignClient {
    Java { class_path: String },
    Go { program: PathBuf },
}

impl ForeignClient {
    fn command(&self, topic: &RecordTopic) -> Command {
        let access = &topic.settings.access;
        let mut command;
        match self {
            Self::Java { class_path } => {
                command = Command::new("java");
                command.args(["-Xmx256m", "-XX:+UseSerialGC", "-cp", class_path, "Producing"]);
                command.arg(access.properties_file());
            }
            Self::Go { program } => {
                command = Command::new(program);
                command.arg(access.bootstrap());
                if let Some(it) = access.credentials() {
                    command.env("CA_FILE", &it.ca_file);
                    command.envs([("SCRAM_USER", &it.user), ("SCRAM_PASSWORD", &it.password)]);
                }
            }
        }
        command.arg(&topic.name);
        command
    }

    /// Sends `rate` records per second until `is_over` is set.
    pub fn produce(
        &self,
        topic: &RecordTopic,
        rate: u64,
        sent: &Counter,
        is_over: &AtomicBool,
    ) -> RunResult {
        let process = topic.history.client_recorder().process();
        let first = u64::from(process.0) << 32;
        let numbers = [u64::from(topic.partitions), rate, topic.size as u64, first];
        run_client(self.command(topic).args(numbers.map(|it| it.to_string())), is_over, |line| {
            let operation = operation(line, process, &topic.history)
                .ok_or_else(|| format!("a producer printed an invalid line: {line}"))?;
            sent.add((operation.outcome == OperationOutcome::Ok).into());
            topic.history.record(operation);
            Ok(())
        })
    }

    /// Reads as a member of the group that `readers` stand for.
    pub fn consume(
        &self,
        topic: &RecordTopic,
        readers: &Readers,
        is_over: &AtomicBool,
    ) -> RunResult {
        let mut recorder = topic.history.client_recorder();
        run_client(self.command(topic).arg(&readers.name), is_over, |line| {
            let mut records = Vec::new();
            for [key, offset, value] in line.split(' ').collect::<Vec<_>>().as_chunks().0 {
                let (key, offset) = (PartitionKey(key.parse()?), Offset(offset.parse()?));
                records.push(PolledRecord(key, offset, RecordValue(value.parse()?)));
            }
            // It does not report rebalances, so any poll may follow one.
            let invoked = recorder.invoke();
            recorder.complete(invoked, OperationOutcome::Ok, ClientAction::Subscribe);
            readers.record(&mut recorder, records);
            Ok(())
        })
    }
}

fn operation(
    line: &str,
    process: ClientProcess,
    recorder: &HistoryRecorder,
) -> Option<ClientOperation> {
    let mut words = line.split(' ');
    let outcome = match words.next()? {
        "ok" => OperationOutcome::Ok,
        "info" => OperationOutcome::Info,
        _ => return None,
    };
    let key = PartitionKey(words.next()?.parse().ok()?);
    let value = RecordValue(words.next()?.parse().ok()?);
    let offset: i64 = words.next()?.parse().ok()?;
    let offset = (offset >= 0).then_some(Offset(offset));
    let invoked = recorder.instant_at(words.next()?.parse().ok()?);
    let completed = Some(recorder.instant_at(words.next()?.parse().ok()?));
    let action = ClientAction::Send(Sent { key, value, offset });
    words.next().is_none().then_some(ClientOperation {
        process,
        invoked,
        completed,
        outcome,
        action,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records that a foreign producer sent would be missing from the history.
    #[test]
    fn lines_of_producers_are_understood() {
        let recorder = HistoryRecorder::default();
        let history = ["ok 3 77 5 1000 2000", "info 3 78 -1 1000 2000"]
            .map(|line| operation(line, ClientProcess(1), &recorder).unwrap());
        let sends: Vec<&Sent> = history.iter().flat_map(ClientOperation::sends).collect();
        let sent = |value, offset| Sent { key: PartitionKey(3), value: RecordValue(value), offset };
        assert_eq!(sends, [&sent(77, Some(Offset(5))), &sent(78, None)]);
        assert_eq!(
            (history[0].outcome, history[1].outcome),
            (OperationOutcome::Ok, OperationOutcome::Info)
        );
        for nonsense in ["ok 3 77 5 1000", "lost 1 2 3 4 5", "ok 3 77 5 1000 2000 1", ""] {
            assert!(operation(nonsense, ClientProcess(1), &recorder).is_none(), "{nonsense}");
        }
    }
}
