//! What clients read besides Kafka's responses: their settings, dead letters, and the responses of
//! an OpenTelemetry collector.

use bytes::Bytes;
use milena_client::consumer::ConsumedRecord;
use milena_client::dead_letters::{Origin, SentRanges};
use milena_client::settings::{ClientSettings, PropertiesFile};
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_runtime::telemetry::otlp::response::{error_message, partial_success};

use super::batches::NOW;
use crate::parser::{Harness, TextParser, unchanged};

/// In the formats of Java and of librdkafka. None of them names a file.
const SETTINGS: [&str; 2] = [
    "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
     sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n\
     username=\"a\" password=\"b\";\n",
    "# kcat\nmetadata.broker.list=a:1\nsecurity.protocol=sasl_plaintext\n\
     sasl.mechanisms=SCRAM-SHA-256\nsasl.username=a\nsasl.password=b\\\"c\n",
];

pub fn settings() -> Harness {
    let directory = tempfile::tempdir().expect("a temporary directory");
    Harness::of_bytes(SETTINGS, move |bytes| {
        let path = directory.path().join("client.properties");
        std::fs::write(&path, bytes).map_err(|error| error.to_string())?;
        let settings = ClientSettings::read(PropertiesFile { profile: None, path });
        Ok(settings.and_then(|settings| settings.security()).is_ok())
    })
}

static DEAD_LETTERS: &[TextParser] = &[
    (&["0-11,15,20-21"], |text| {
        let ranges = SentRanges::of_text(text);
        unchanged(&ranges, Some(&SentRanges::of_text(&ranges.to_text())))
    }),
    (&["__dlq.errors.topic=t\n__dlq.errors.partition=1\n__dlq.errors.offset=\0\0\0\x07"], |text| {
        let header = |line: &str| {
            let (name, value) = line.split_once('=')?;
            Some((name.to_owned(), Some(Bytes::from(value.to_owned()))))
        };
        let mut record = ConsumedRecord::new("t-dlq", PartitionIndex(0), Offset(0));
        (record.timestamp, record.headers) = (NOW, text.lines().filter_map(header).collect());
        Ok(Origin::of(&record).is_some())
    }),
];

pub fn dead_letters() -> Harness {
    Harness::of_table(DEAD_LETTERS)
}

pub fn collector_responses() -> Harness {
    let json: &[u8] = br#"{"partialSuccess":{"rejectedSpans":"2","errorMessage":"a"}}"#;
    Harness::of_bytes([json, b"\x0a\x05\x08\x02\x12\x01a\x12\x01b".as_slice()], |body| {
        let _ = error_message(body);
        Ok(partial_success(body).rejected > 0)
    })
}
