//! Stores histories as files with one JSON operation per line, so that a run can be checked again.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::Path;

use super::operation::ClientOperation;

pub fn write(path: &Path, history: &[ClientOperation]) -> io::Result<()> {
    let mut out = BufWriter::new(File::create(path)?);
    for operation in history {
        serde_json::to_writer(&mut out, operation)?;
        out.write_all(b"\n")?;
    }
    out.flush()
}

/// Reads a history.
///
/// # Errors
/// When the file cannot be read, or a line is not an operation; the error names the line.
pub fn read(path: &Path) -> io::Result<Vec<ClientOperation>> {
    read_lines(BufReader::new(File::open(path)?))
}

fn read_lines(lines: impl BufRead) -> io::Result<Vec<ClientOperation>> {
    let parse = |(at, line): (usize, io::Result<String>)| {
        serde_json::from_str(&line?).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, format!("line {}: {error}", at + 1))
        })
    };
    lines.lines().enumerate().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::super::operation::{
        ClientAction, ClientProcess, HistoryInstant, Offset, OperationOutcome, PartitionKey,
        PolledRecord, RecordValue, SentRecord, TransactionStep,
    };
    use super::*;

    fn history() -> Vec<ClientOperation> {
        let send = |offset| SentRecord { key: PartitionKey(1), value: RecordValue(7), offset };
        let actions = [
            ClientAction::Send(send(Some(Offset(3)))),
            ClientAction::Poll(vec![PolledRecord(PartitionKey(1), Offset(3), RecordValue(7))]),
            ClientAction::Transaction(vec![
                TransactionStep::Send(send(None)),
                TransactionStep::Poll(Vec::new()),
            ]),
            ClientAction::Subscribe,
        ];
        let operation = |(at, action)| ClientOperation {
            process: ClientProcess(2),
            invoked: HistoryInstant(at),
            completed: (at > 0).then_some(HistoryInstant(at + 1)),
            outcome: OperationOutcome::Info,
            action,
        };
        (0..).zip(actions).map(operation).collect()
    }

    #[test]
    fn a_history_is_read_as_it_was_written() {
        let file = tempfile::NamedTempFile::new().unwrap();
        write(file.path(), &history()).unwrap();
        assert_eq!(read(file.path()).unwrap(), history());
    }

    /// A damaged file must fail with the number of the bad line.
    #[test]
    fn a_line_that_is_not_an_operation_is_named() {
        let error = read_lines(&b"{\"process\":1}\n"[..]).unwrap_err();
        assert!(error.to_string().starts_with("line 1: missing field"), "{error}");
    }
}
