//! Parses, prints and compares pairs of Avro schemas for `cargo xtask interop avro`.
//!
//! Each line of the input is `{"old": TEXTS, "new": TEXTS}`, where the last text is the schema and
//! those before it are its references. Each line of the output has the results for one pair.

use std::error::Error;
use std::io::{self, Write};

use milena_schemas::definition::{
    CompatibilityPolicy, Definition, Direction, InvalidSchema, WorkBudget,
};
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::Source;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Request {
    old: Vec<String>,
    new: Vec<String>,
}

fn main() -> Result<(), Box<dyn Error>> {
    for line in io::stdin().lines() {
        let request: Request = serde_json::from_str(&line?)?;
        let (old, new) = (parse(request.old), parse(request.new));
        let mut response = json!({"old": describe(&old), "new": describe(&new)});
        if let (Ok(old), Ok(new)) = (old, new) {
            for (key, direction) in
                [("backward", Direction::Backward), ("forward", Direction::Forward)]
            {
                let (policy, mut budget) = (CompatibilityPolicy::Strict, WorkBudget::default());
                let found = new.incompatibilities(&old, direction, policy, &mut budget)?;
                // Milena reports this kind only for changes that Java accepts.
                let kinds = found.iter().map(|it| it.kind);
                response[key] = kinds.filter(|kind| *kind != "VALUES_NARROWED").collect();
            }
        }
        io::stdout().write_all(format!("{response}\n").as_bytes())?;
    }
    Ok(())
}

fn parse(mut texts: Vec<String>) -> Result<Definition, InvalidSchema> {
    let references = (1..texts.len()).map(|index| (index.to_string(), index)).collect();
    let mut sources = vec![Source { text: texts.pop().unwrap_or_default(), references }];
    sources.extend(texts.into_iter().map(|text| Source { text, references: Vec::new() }));
    let schema = Definition::parse(SchemaType::Avro, &sources)?;
    schema.validate_names().map(|()| schema)
}

fn describe(schema: &Result<Definition, InvalidSchema>) -> Value {
    match schema {
        Ok(schema) => json!({
            "text": schema.text(),
            "normalized": schema.normalized_text(),
            "resolved": schema.formatted("resolved"),
            "error_if_new": schema.validate_new().err().map(|error| error.0),
        }),
        Err(error) => json!({"error": error.0}),
    }
}
