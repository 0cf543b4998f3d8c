//! The workload that a benchmark ran, for its report.

use std::io::{self, Write};

use milena_client::metadata::Topic;
use serde_json::{Value, json};

use crate::output::{counted, json_object};
use crate::table::printable;

/// The topic as the cluster has it, and the options of the clients.
#[derive(Debug)]
pub struct Workload {
    topic: String,
    pub partitions: usize,
    replicas: usize,
    /// The topic's overrides; `None` if they cannot be read.
    settings: Option<Vec<(String, String)>>,
    load: Vec<(&'static str, Value)>,
}

impl Workload {
    pub fn new(topic: &Topic, settings: Option<Vec<(String, String)>>) -> Self {
        Self {
            topic: topic.name.to_string(),
            partitions: topic.partitions.len(),
            replicas: topic.partitions.first().map_or(0, |it| it.replicas.len()),
            settings,
            load: Vec::new(),
        }
    }

    /// Adds a property of the load, with the value that is in effect.
    pub fn add(&mut self, name: &'static str, value: impl Into<Value>) {
        self.load.push((name, value.into()));
    }

    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let settings = match self.settings.as_deref() {
            None => "unknown settings".to_owned(),
            Some([]) => "default settings".to_owned(),
            Some(own) => {
                Vec::from_iter(own.iter().map(|(key, it)| format!("{key}={it}"))).join(" ")
            }
        };
        let (partitions, replicas) =
            (counted(self.partitions, "partition"), counted(self.replicas, "replica"));
        writeln!(
            out,
            "topic {}: {partitions}, {replicas} each, {}",
            self.topic,
            printable(settings)
        )?;
        write!(out, "load:")?;
        for (name, value) in &self.load {
            match value {
                Value::Null => write!(out, " {name}=unlimited")?,
                Value::String(text) => write!(out, " {name}={text}")?,
                _ => write!(out, " {name}={value}")?,
            }
        }
        writeln!(out, "\n")
    }

    pub fn to_json(&self) -> Value {
        let settings = self
            .settings
            .as_ref()
            .map(|own| json_object(own.iter().map(|(key, value)| (key, json!(value)))));
        json!({ "topic": self.topic, "partitions": self.partitions, "replicas": self.replicas,
            "settings": settings, "load": json_object(self.load.iter().cloned()) })
    }
}
