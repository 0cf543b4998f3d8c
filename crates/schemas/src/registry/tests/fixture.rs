//! A registry with its log, which is called as over HTTP.

use serde_json::{Value, json};

use crate::registry::{
    Access, HttpRequest, IdEvidence, NewRecord, Registry, RegistryError, Step, TextMemo, Work,
};

#[derive(Clone, Default)]
pub struct Log {
    pub records: Vec<(i64, NewRecord)>,
    pub end: i64,
}

impl Log {
    pub fn append(&mut self, records: impl IntoIterator<Item = NewRecord>) {
        for record in records {
            self.records.push((self.end, record));
            self.end += 1;
        }
    }

    /// Keeps only the latest record of each key before `end`.
    pub fn compact(&mut self, end: i64, drops_tombstones: bool) {
        let cleaned: Vec<_> = self.records.iter().filter(|it| it.0 < end).cloned().collect();
        self.records.retain(|(offset, record)| {
            let is_replaced = cleaned.iter().any(|it| it.0 > *offset && it.1.key == record.key);
            *offset >= end || !(is_replaced || drops_tombstones && record.value.is_none())
        });
    }

    pub fn replay_into(&self, registry: &mut Registry) {
        for (offset, NewRecord { key, value }) in &self.records {
            registry.replay(*offset, key, value.as_deref());
        }
        registry.skip_to(self.end);
    }

    pub fn replayed(&self) -> Registry {
        let mut registry = Registry::default();
        self.replay_into(&mut registry);
        registry
    }
}

#[derive(Default)]
pub struct Fixture {
    pub registry: Registry,
    pub log: Log,
    pub memo: TextMemo,
    pub max_bytes: Option<usize>,
}

impl Fixture {
    /// Sends `METHOD PATH?QUERY`, and returns the body of the response or of the error.
    pub fn call_as(&mut self, access: Access<'_>, line: &str, body: &Value) -> Value {
        self.try_call(access, line, body).unwrap_or_else(|error| json!(error))
    }

    fn try_call(
        &mut self,
        access: Access<'_>,
        line: &str,
        body: &Value,
    ) -> Result<Value, RegistryError> {
        let request = parse(line, body)?;
        let mut work = Work::blocking(&self.memo);
        let response = match self.registry.respond(&request, access, &mut work)? {
            Step::Done(response) => response,
            Step::Block => unreachable!(),
            Step::Decide(change) => {
                // As between nodes.
                let change = serde_json::from_str(&json!(change).to_string()).unwrap();
                let (evidence, limit) = (IdEvidence::default(), self.max_bytes.unwrap_or(1 << 30));
                let decision = self.registry.decide(&change, &evidence, limit, &mut work)?;
                self.log.append(decision.records);
                self.log.replay_into(&mut self.registry);
                serde_json::from_str(&json!(decision.response).to_string()).unwrap()
            }
        };
        Ok(serde_json::from_slice(&response.body()).unwrap())
    }

    pub fn send(&mut self, line: &str, body: Value) -> Value {
        self.call_as(&|_, _| true, line, &body)
    }

    pub fn call(&mut self, line: &str) -> Value {
        self.send(line, Value::Null)
    }

    /// Returns the error code of a request; null if it succeeds.
    pub fn code(&mut self, line: &str, body: Value) -> Value {
        self.send(line, body)["error_code"].clone()
    }

    /// Returns the id, or the error.
    pub fn register(&mut self, subject: &str, body: Value) -> Value {
        let response = self.send(&format!("POST /subjects/{subject}/versions"), body);
        response.get("id").unwrap_or(&response).clone()
    }

    /// Appends a record of another registry.
    pub fn write(&mut self, key: &str, value: Option<&str>) {
        self.log.append([NewRecord { key: key.into(), value: value.map(Into::into) }]);
        self.log.replay_into(&mut self.registry);
    }

    pub fn compact_and_restart(&mut self) {
        self.log.compact(self.log.end, true);
        self.registry = self.log.replayed();
    }
}

pub fn parse(line: &str, body: &Value) -> Result<crate::registry::Request, RegistryError> {
    let (method, target) = line.split_once(' ').unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    HttpRequest { method, path, query, body: body.to_string().as_bytes() }.parse("cluster", "1.0.0")
}

/// Returns an Avro schema as the registry prints it. All of them are compatible.
pub fn text(index: usize) -> String {
    let field = format!(r#"{{"name":"f{index}","type":"int","default":0}}"#);
    format!(r#"{{"type":"record","name":"R","fields":[{field}]}}"#)
}

pub fn schema(index: usize) -> Value {
    json!({"schema": text(index)})
}

/// Returns a request's body with further members.
pub fn with(mut body: Value, more: Value) -> Value {
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

/// Returns a schema that references a version with the record `R`.
pub fn referrer(subject: &str, version: i32) -> Value {
    let text = r#"{"type":"record","name":"Outer","fields":[{"name":"r","type":"R"}]}"#;
    json!({"schema": text, "references": [{"name": "R", "subject": subject, "version": version}]})
}
