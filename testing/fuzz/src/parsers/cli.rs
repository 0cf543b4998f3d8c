//! The input of `milena`: arguments, records on standard input, manifests and dumped files. No
//! command runs except `log dump`.

use std::io::{self, Read as _};

use clap::{Arg, Command, FromArgMatches as _, Subcommand as _};
use milena::parsers::{
    InputLine, LineReader, LogCommand, command, detect_line_end, open_text, parse_json_record,
    parse_manifest, run_log_command,
};
use milena_client::producer::NewRecord;
use milena_protocol::record::builder::BatchOptions;

use super::batches::{sample_batch, seal_batches};
use super::metadata;
use crate::parser::{Harness, unchanged};

/// One argument for each parser: its command and its name, and a valid value.
const ARGUMENTS: [(&str, &str); 24] = [
    ("topic consume offset", "s@2026-02-05T19:14+01"),
    ("topic consume offset", "-10"),
    ("topic consume format", "%p@%o %k: %s%%\\x0a\\n"),
    ("topic produce delimiter", "\\r\\n"),
    ("topic produce headers", "a=b"),
    ("topic trim before_time", "1700000000000"),
    ("topic trim before_time", "7d"),
    ("group seek to", "@2026-02-05"),
    ("group seek ago", "1h30m"),
    ("group config set", "consumer.session.timeout.ms=1.5min"),
    ("quota set limits", "producer_byte_rate=10MiB/s"),
    ("acl add user", "User:ann"),
    ("acl add host", "10.0.0.0/8"),
    ("schema register references", "shop.Money=money@1"),
    ("schema config set", "normalize=true"),
    ("cluster loggers set levels", "milena_broker::replicas=debug"),
    ("cluster features upgrade levels", "metadata.version=30"),
    ("cluster token address", "PLAINTEXT://[::1]:9092"),
    ("mirror create rate", "50MB/s"),
    ("zookeeper list server", "::1,host:2181"),
    ("zookeeper list path", "/a/b"),
    ("lock path", "a/b"),
    ("lock wait", "90s"),
    ("serve join", "host:9092"),
];
const RECORDS: [&str; 2] = [
    concat!(
        r#"{"key":"a","payload":{"base64":"AAE="},"headers":["a",null],"ts":1700000000000,"#,
        r#""partition":1,"transaction":"aborted"}"#,
    ),
    concat!(
        r#"{"topic_name":"t","partition_id":1,"timestamp":"2026-02-05T19:14:42Z","#,
        r#""headers":[{"name":"a","value":"AA=="}],"key":{"type":"BINARY","data":"AAE="},"#,
        r#""value":{"type":"JSON","data":{"a":1},"stored":"eyJhIjoxfQ=="}}"#,
    ),
];
const DELIMITERS: [&str; 3] = ["\n", "\r\n", "aab"];
const MAX_LINE_BYTES: usize = 16;
const SEGMENT: &str = "00000000000000000000.log";

pub fn arguments() -> Harness {
    let root = command();
    let mut commands = ARGUMENTS.map(|(path, _)| {
        let (names, id) = path.rsplit_once(' ').expect("a command and an argument");
        let found = names.split(' ').try_fold(&root, |parent, name| parent.find_subcommand(name));
        let found = found.and_then(|it| it.get_arguments().find(|it| it.get_id() == id));
        let parser = found.unwrap_or_else(|| panic!("there is no {path}")).get_value_parser();
        Command::new("fuzz").arg(Arg::new("value").value_parser(parser.clone()))
    });
    Harness::indexed(
        ARGUMENTS.map(|(_, value)| value).into_iter().enumerate(),
        move |index, bytes| {
            let Some(command) = commands.get_mut(index) else { return Ok(false) };
            let text = String::from_utf8_lossy(bytes);
            Ok(command.try_get_matches_from_mut(["fuzz", "--", text.as_ref()]).is_ok())
        },
    )
}

pub fn records() -> Harness {
    let template = NewRecord::new("t");
    Harness::of_bytes(RECORDS, move |line| Ok(parse_json_record(line, &template).is_ok()))
}

/// The index of an input selects a delimiter. The lines must be those that `str::split` finds.
pub fn lines() -> Harness {
    let text = "one\r\nä😀aaab\n\na line that is too long\naabend";
    let marked = || [0xfeff].into_iter().chain(text.encode_utf16());
    let encodings: [Vec<u8>; 3] = [
        text.into(),
        marked().flat_map(u16::to_le_bytes).collect(),
        marked().flat_map(u16::to_be_bytes).collect(),
    ];
    let seeds = (0..DELIMITERS.len()).flat_map(|index| encodings.clone().map(|it| (index, it)));
    Harness::indexed(seeds, |index, bytes| {
        let _ = detect_line_end(Box::new(io::Cursor::new(bytes.to_vec())), MAX_LINE_BYTES);
        let (delimiter, mut text) = (DELIMITERS[index % DELIMITERS.len()], String::new());
        if open_text(bytes, false).and_then(|mut input| input.read_to_string(&mut text)).is_err() {
            return Ok(false);
        }
        let mut reader = LineReader::new(text.as_bytes(), delimiter.as_bytes(), MAX_LINE_BYTES);
        let mut found = Vec::new();
        while let Some(chunk) = reader.chunk().map_err(|error| error.to_string())? {
            found.extend(chunk.into_iter().map(|line| match line {
                InputLine::Whole(line) => Ok(line.to_vec()),
                InputLine::TooLong { bytes } => Err(bytes as usize),
                InputLine::Continued { .. } => unreachable!("the reader joins no lines"),
            }));
        }
        let expected = text.split_terminator(delimiter).map(|line| match line.len() {
            0..=MAX_LINE_BYTES => Ok(line.as_bytes().to_vec()),
            length => Err(length),
        });
        unchanged(&expected.collect::<Vec<_>>(), Some(&found))
    })
}

pub fn manifest() -> Harness {
    let directory = tempfile::tempdir().expect("a temporary directory");
    Harness::of_text([include_str!("../../seeds/cluster.toml")], move |text| {
        Ok(parse_manifest(text, directory.path()).is_ok())
    })
}

pub fn log_dump() -> Harness {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join(SEGMENT);
    let line =
        ["log", "dump", "--records", "--metadata", &path.to_string_lossy()].map(String::from);
    let matches = LogCommand::augment_subcommands(Command::new("log")).get_matches_from(line);
    let dump = LogCommand::from_arg_matches(&matches).expect("the arguments are valid");
    let seeds = [sample_batch(BatchOptions::default()), metadata::sample_snapshot()];
    Harness::of_bytes(seeds, move |bytes| {
        let mut bytes = bytes.to_vec();
        seal_batches(&mut bytes);
        std::fs::write(directory.path().join(SEGMENT), bytes).map_err(|error| error.to_string())?;
        Ok(run_log_command(dump.clone(), &mut io::sink()).is_ok())
    })
}
