//! Producers that use clients in other languages. Each is a program that sends until its stdin is
//! closed, and prints one line per record: `ok|info KEY VALUE OFFSET INVOKED COMPLETED`, with times
//! in nanoseconds since the Unix epoch and −1 for an unknown offset.

use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::ValueEnum;

use super::settings::{ClientSettings, TOPIC};
use crate::cluster::process::with_parent_death_signal;
use crate::history::operation::{
    ClientAction, ClientOperation, ClientProcess, Offset, OperationOutcome, PartitionKey,
    RecordValue, SentRecord as Sent,
};
use crate::history::recorder::HistoryRecorder;
use crate::tool;

/// The parent directory of the programs' sources.
const SOURCES: &str = env!("CARGO_MANIFEST_DIR");
/// How often the end of the run is checked.
const PAUSE: Duration = Duration::from_millis(50);

/// The client library that a producer uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Language {
    /// Apache Kafka's Java client.
    Java,
    /// franz-go.
    Go,
}

/// The command of a program that was built, without the arguments of the run.
pub type ProducerCommand = Vec<PathBuf>;

/// Downloads the dependencies of a program, so that it can be built without a network.
pub fn fetch(language: Language) -> io::Result<()> {
    match language {
        // The build uses jars that are already on this machine.
        Language::Java => Ok(()),
        Language::Go => tool::run(go("list").args(["-deps", "."]), ""),
    }
}

/// Builds a producer into a directory.
pub fn build(
    language: Language,
    directory: &Path,
    class_path: &dyn Fn() -> io::Result<String>,
) -> io::Result<ProducerCommand> {
    match language {
        Language::Java => {
            let classes = directory.join("classes");
            let jars = class_path()?;
            tool::run(
                Command::new("javac")
                    .args(["-encoding", "UTF-8"])
                    .args(["-Xlint:all,-classfile", "-Werror", "-cp", &jars, "-d"])
                    .arg(&classes)
                    .arg(Path::new(SOURCES).join("java/Producing.java")),
                "",
            )?;
            let path = format!("{}:{jars}", classes.display());
            let heap = ["-Xmx256m", "-XX:+UseSerialGC"];
            let words = ["java", heap[0], heap[1], "-cp", path.as_str(), "Producing"];
            Ok(words.map(PathBuf::from).to_vec())
        }
        Language::Go => {
            let program = directory.join("producing");
            tool::run(go("build").arg("-o").arg(&program).arg("."), "")?;
            Ok(vec![program])
        }
    }
}

/// Builds a `go` command that runs in the Go program's directory.
fn go(verb: &str) -> Command {
    let mut go = Command::new("go");
    go.args([verb, "-mod=readonly"]).current_dir(Path::new(SOURCES).join("go"));
    go
}

/// Runs a program until `is_over` is set, and records what it prints. The rate is in records per
/// second.
///
/// # Errors
/// When it cannot be run, fails, or prints a line that cannot be parsed.
pub fn run(
    program: &ProducerCommand,
    settings: &ClientSettings,
    recorder: &HistoryRecorder,
    rate: u64,
    is_over: &AtomicBool,
) -> io::Result<()> {
    let process = recorder.client_recorder().process();
    let first = u64::from(process.0) << 32;
    let Some((name, arguments)) = program.split_first() else { return Ok(()) };
    let mut command = Command::new(name);
    command.args(arguments).args([&settings.bootstrap, TOPIC]).args(
        [u64::from(settings.partitions), rate, settings.size as u64, first]
            .map(|it| it.to_string()),
    );
    let mut child =
        with_parent_death_signal(&command)?.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let input = child.stdin.take();
    let output =
        child.stdout.take().ok_or_else(|| io::Error::other("the producer has no output"))?;
    let listened = std::thread::scope(|scope| {
        let listener = scope.spawn(|| listen(BufReader::new(output), process, recorder));
        while !is_over.load(Ordering::Relaxed) && !listener.is_finished() {
            std::thread::sleep(PAUSE);
        }
        drop(input);
        listener.join()
    });
    let status = child.wait()?;
    match listened {
        Ok(Ok(())) if status.success() => Ok(()),
        Ok(Ok(())) => Err(io::Error::other(format!("a producer ended with {status}"))),
        Ok(Err(error)) => Err(error),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

fn listen(
    lines: impl BufRead,
    process: ClientProcess,
    recorder: &HistoryRecorder,
) -> io::Result<()> {
    for line in lines.lines() {
        let line = line?;
        let operation = operation(&line, process, recorder)
            .ok_or_else(|| io::Error::other(format!("a producer printed nonsense: {line}")))?;
        recorder.record(operation);
    }
    Ok(())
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
        let said = "ok 3 77 5 1000 2000\ninfo 3 78 -1 1000 2000\n";
        listen(said.as_bytes(), ClientProcess(1), &recorder).unwrap();
        let history = recorder.take();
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
