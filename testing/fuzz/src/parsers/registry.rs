//! The schema registry: its HTTP requests, and the records of its topic.

use std::convert::Infallible;
use std::ops::Range;

use futures_util::FutureExt as _;
use milena_schemas::decoder::{Decoded, Decoder, Encoded};
use milena_schemas::registry::{HttpRequest, IdEvidence, Registry, Step, TextMemo, Work};
use milena_schemas::topic::{LogPart, SchemaLog, TopicRegistry};

use crate::parser::Harness;

/// The requests that fill the registry: a method, a target and a body.
const SETUP: [&str; 5] = [
    r#"POST /subjects/money/versions {"schema":"{\"type\":\"fixed\",\"name\":\"M\",\"size\":1}"}"#,
    concat!(
        r#"POST /subjects/t-value/versions {"schema":"[\"M\"]","#,
        r#""references":[{"name":"M","subject":"money","version":1}],"#,
        r#""metadata":{"properties":{"a":"b"}}}"#,
    ),
    r#"POST /contexts/.eu/subjects/j/versions {"schemaType":"JSON","schema":"{}"}"#,
    r#"PUT /config/t-value {"compatibility":"NONE","normalize":true}"#,
    r#"PUT /mode/imported?force=true {"mode":"IMPORT"}"#,
];
const QUERIES: [&str; 4] = [
    "GET /schemas?subjectPrefix=%3A*%3A&deleted=true&offset=0&limit=10",
    "GET /subjects/t-value/versions/latest",
    "GET /schemas/ids/1/versions?subject=money",
    "GET /subjects/money/versions/1/referencedby",
];
const OTHER_REQUESTS: [&str; 5] = [
    "GET /subjects/t-value/metadata?key=a&value=b",
    "GET /schemas/ids/1/schema?subject=:.eu:j&format=resolved",
    r#"POST /compatibility/subjects/money/versions/-1?verbose=true {"schema":"\"int\""}"#,
    r#"POST /subjects/imported/versions {"schema":"\"int\"","id":70,"version":3}"#,
    "DELETE /subjects/t-value?permanent=false",
];

type Record = (Vec<u8>, Option<Vec<u8>>);

/// The records of the registry's topic.
#[derive(Clone, Default)]
pub struct SchemaTopic(pub Vec<Record>);

impl SchemaLog for SchemaTopic {
    type Error = Infallible;

    async fn offsets(&mut self) -> Result<Range<i64>, Infallible> {
        Ok(0..self.0.len() as i64)
    }

    async fn read(&mut self, offset: i64, _is_single: bool) -> Result<LogPart, Infallible> {
        let record = self.0.get(offset as usize).cloned();
        let records = record.map(|(key, value)| (offset, key, value)).into_iter().collect();
        Ok(LogPart { records, next_offset: offset + 1 })
    }
}

impl SchemaTopic {
    /// Returns a decoder that has looked up a schema id for the values of the topic `t`.
    pub fn decoder_for(&mut self, id: u8) -> Decoder {
        let (mut decoder, registry) = (Decoder::default(), TopicRegistry::default());
        let bytes = &[0, 0, 0, 0, id];
        let encoded = Encoded { topic: "t", is_key: false, header: None, bytes };
        if let Decoded::Unready(query) = decoder.decode(encoded, 0) {
            let find = async {
                registry.catch_up(self).await?;
                registry.find(&query, self).await
            };
            let Ok(lookup) = find.now_or_never().expect("the topic is in memory");
            decoder.insert(query, lookup);
        }
        decoder
    }
}

/// Serves a request, and returns the records that it has written. `None` if it was rejected.
fn serve(registry: &mut Registry, text: &str) -> Option<Vec<Record>> {
    let (method, rest) = text.split_once(' ')?;
    let (target, body) = rest.split_once(' ').unwrap_or((rest, ""));
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let request =
        HttpRequest { method, path, query, body: body.as_bytes() }.parse("c", "1").ok()?;
    let memo = TextMemo::default();
    let mut work = Work::blocking(&memo);
    let change = match registry.respond(&request, &|_, _| true, &mut work).ok()? {
        Step::Done(response) => {
            response.body();
            return Some(Vec::new());
        }
        Step::Block => return None,
        Step::Decide(change) => change,
    };
    let decision = registry.decide(&change, &IdEvidence::default(), usize::MAX, &mut work).ok()?;
    for record in &decision.records {
        registry.replay(registry.next_offset(), &record.key, record.value.as_deref());
    }
    Some(decision.records.into_iter().map(|record| (record.key, record.value)).collect())
}

fn filled_registry() -> (Registry, SchemaTopic) {
    let mut registry = Registry::default();
    let records = SETUP.map(|request| serve(&mut registry, request).expect("a valid seed"));
    (registry, SchemaTopic(records.concat()))
}

pub fn requests() -> Harness {
    let (filled, _) = filled_registry();
    Harness::of_text(SETUP.iter().chain(&QUERIES).chain(&OTHER_REQUESTS), move |text| {
        let mut registry = filled.clone();
        let is_accepted = serve(&mut registry, text).is_some();
        if registry.damaged_offsets().count() > 0 {
            return Err("the registry cannot read its own record".to_owned());
        }
        Ok(is_accepted)
    })
}

/// An input is a key and a value on one line each, and follows the records of [`SETUP`].
pub fn records() -> Harness {
    let (filled, topic) = filled_registry();
    let later = OTHER_REQUESTS.iter().filter_map(|request| serve(&mut filled.clone(), request));
    let seeds: Vec<Vec<u8>> = (topic.0.iter().cloned().chain(later.flatten()))
        .map(|(key, value)| [key, value.unwrap_or_default()].join(&b'\n'))
        .collect();
    Harness::of_bytes(seeds, move |bytes| {
        let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
        let key = lines.next().unwrap_or_default();
        let value = lines.next().filter(|value| !value.is_empty());
        let (mut registry, mut topic) = (filled.clone(), topic.clone());
        registry.replay(registry.next_offset(), key, value);
        let is_accepted = registry.damaged_offsets().count() == 0;
        for request in QUERIES.iter().chain(&OTHER_REQUESTS) {
            serve(&mut registry, request);
        }
        topic.0.push((key.to_vec(), value.map(<[u8]>::to_vec)));
        topic.decoder_for(2);
        Ok(is_accepted)
    })
}
