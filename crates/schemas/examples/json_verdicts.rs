//! Validates documents and compares JSON Schemas for `testing/interop/json_schema`.
//!
//! Each line of the input is a [`Request`], and each line of the output has its results.

use std::error::Error;
use std::io::{self, Write};

use milena_schemas::codec::RecordCodec;
use milena_schemas::definition::{CompatibilityPolicy, Definition, Direction, WorkBudget};
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::Source;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Request {
    schema: String,
    /// The name and the text of each.
    references: Vec<(String, String)>,
    documents: Vec<String>,
    /// A schema whose records this one should accept.
    old: Option<String>,
}

fn main() -> Result<(), Box<dyn Error>> {
    for line in io::stdin().lines() {
        let response = judge(serde_json::from_str(&line?)?);
        let response = response.unwrap_or_else(|error| json!({"error": error.to_string()}));
        io::stdout().write_all(format!("{response}\n").as_bytes())?;
    }
    Ok(())
}

fn judge(request: Request) -> Result<Value, Box<dyn Error>> {
    let alone = |text| Source { text, references: Vec::new() };
    let mut sources = vec![alone(request.schema)];
    for (index, (name, text)) in request.references.into_iter().enumerate() {
        sources[0].references.push((name, index + 1));
        sources.push(alone(text));
    }
    let codec = RecordCodec::new(SchemaType::Json, &sources)?;
    let valid =
        Vec::from_iter(request.documents.iter().map(|it| codec.encode(1, None, it).is_ok()));
    let new = Definition::parse(SchemaType::Json, &sources)?;
    let warnings = Vec::from_iter(new.warnings().iter().map(ToString::to_string));
    let mut response = json!({"valid": valid, "warnings": warnings});
    if let Some(old) = request.old {
        let old = Definition::parse(SchemaType::Json, &[alone(old)])?;
        let (policy, mut budget) = (CompatibilityPolicy::Strict, WorkBudget::default());
        let found = new.incompatibilities(&old, Direction::Backward, policy, &mut budget)?;
        response["incompatibilities"] = found.iter().map(ToString::to_string).collect();
    }
    Ok(response)
}
