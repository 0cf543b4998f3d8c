//! A schema in a file, with its type and references.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use milena_schemas::context;
use milena_schemas::inspection::{is_json_schema_rule, stray_text};
use milena_schemas::registry::SchemaView;
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::SchemaReference;
use serde_json::{Map, Value};

use super::imports::{self, Import};
use super::registry::{Registry, kind};
use crate::output::{CliError, CliResult};
use crate::text_file::read_text;

/// The types that only Avro has, and those that JSON Schema has too.
const AVRO_TYPES: [&str; 10] =
    ["record", "error", "enum", "fixed", "map", "int", "long", "float", "double", "bytes"];
const SHARED_TYPES: [&str; 4] = ["array", "boolean", "null", "string"];
/// The common keywords of JSON Schema that restrict nothing by themselves.
const NOTES: [&str; 7] = ["title", "description", "default", "examples", "format", "then", "else"];

/// The options that describe a schema file.
#[derive(Args, Clone, Debug)]
pub struct FileOptions {
    /// The schema's language. By default it follows from the file's extension or content.
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    language: Option<Language>,
    /// A schema that this one uses. NAME is an Avro type's full name, a Protobuf import or a $ref,
    /// and defaults to the subject. The version defaults to the latest.
    #[arg(short, long = "reference", value_name = "[NAME=]SUBJECT[@VERSION]",
        value_parser = reference)]
    references: Vec<Reference>,
    /// A directory with imported files. The default is the file's directory and, for Protobuf, the
    /// others in its path and the current one.
    #[arg(short = 'I', long = "import-path", value_name = "DIRECTORY")]
    import_paths: Vec<PathBuf>,
    /// Does not turn imported local files into references.
    #[arg(long, conflicts_with = "import_paths")]
    no_imports: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Language {
    Avro,
    Protobuf,
    Json,
}

#[derive(Clone, Debug)]
struct Reference {
    name: String,
    subject: String,
    version: Option<i32>,
}

fn reference(text: &str) -> Result<Reference, String> {
    // A $ref may contain `=`, and a subject `@`.
    let (name, target) = text.rsplit_once('=').map_or((None, text), |it| (Some(it.0), it.1));
    let (subject, version) = match target.rsplit_once('@') {
        Some((subject, "latest")) => (subject, None),
        Some((subject, number)) if number.parse::<i32>().is_ok() => (subject, number.parse().ok()),
        _ => (target, None),
    };
    let name = name.unwrap_or(subject);
    if name.is_empty() || subject.is_empty() || version.is_some_and(|number| number < 1) {
        return Err("use NAME=SUBJECT@VERSION, such as shop.Money=money@1".to_owned());
    }
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
}

impl FileOptions {
    /// Reads a file, or standard input for `-`.
    pub fn read(&self, path: &Path) -> CliResult<SchemaView> {
        let kind = self.language.map(|language| match language {
            Language::Avro => SchemaType::Avro,
            Language::Protobuf => SchemaType::Protobuf,
            Language::Json => SchemaType::Json,
        });
        schema_of(read_text(path)?, kind, path, "--type")
            .map_err(|why| CliError::Usage(format!("{}: {why}", path.display())))
    }

    /// Adds the references of the options and of local imports to the schema from `path`.
    pub async fn add_references(
        &self,
        registry: &Registry,
        subject: &str,
        path: &Path,
        schema: &mut SchemaView,
    ) -> CliResult<Vec<Import>> {
        for Reference { name, subject: target, version } in self.references.iter().cloned() {
            let version = match version {
                Some(number) => number,
                None => registry.version(&context::resolve(&target, subject), None).await?.number,
            };
            schema.references.retain(|it| it.name != name);
            schema.references.push(SchemaReference { name, subject: target, version });
        }
        let mut directories: Vec<&Path> = self.import_paths.iter().map(PathBuf::as_path).collect();
        if directories.is_empty() && !self.no_imports && path != Path::new("-") {
            let count = if kind(schema) == SchemaType::Protobuf { usize::MAX } else { 1 };
            directories.extend(path.ancestors().skip(1).chain([Path::new("")]).take(count));
        }
        imports::resolve(registry, subject, (path, schema), &directories).await
    }
}

/// Returns the schema in a text. `option` names the way to choose a type that cannot be inferred.
/// `path` is empty for a text within a manifest, which is never unwrapped.
pub fn schema_of(
    text: String,
    kind: Option<SchemaType>,
    path: &Path,
    option: &str,
) -> Result<SchemaView, String> {
    if text.trim().is_empty() {
        return Err("the schema is empty".to_owned());
    }
    if let Some(body) = rest_body(&text).filter(|_| path != Path::new("")) {
        return unwrap_body(body, kind, option);
    }
    let is_json = match kind.or_else(|| type_of_name(path)) {
        Some(kind) => kind == SchemaType::Json,
        None => is_meant_as_json(path, &text),
    };
    if let Some(cause) = stray_text(&text, is_json) {
        return Err(cause);
    }
    let kind = match kind {
        Some(kind) => kind,
        None => infer(path, &text)
            .map_err(|why| format!("{why}; set {option} to avro, protobuf or json"))?,
    };
    Ok(SchemaView { schema_type: type_field(kind), schema: Some(text), ..Default::default() })
}

/// Old registries know only Avro, and reject the field.
fn type_field(kind: SchemaType) -> Option<String> {
    (kind != SchemaType::Avro).then(|| kind.api_name().to_owned())
}

/// Recognizes a request or a response of the REST API, or the output of `schema get --json`.
fn rest_body(text: &str) -> Option<Map<String, Value>> {
    let Ok(Value::Object(mut members)) = serde_json::from_slice(text.as_bytes()) else {
        return None;
    };
    members.retain(|_, value| !value.is_null());
    if members.contains_key("subject") {
        for (printed, sent) in [("type", "schemaType"), ("rules", "ruleSet")] {
            let value = members.remove(printed);
            members.extend(value.map(|it| (sent.to_owned(), it)));
        }
    }
    let is_schema = members.keys().any(|key| key.starts_with('$') || is_json_schema_rule(key));
    (members.get("schema")?.is_string() && !is_schema).then_some(members)
}

fn unwrap_body(
    mut members: Map<String, Value>,
    chosen: Option<SchemaType>,
    option: &str,
) -> Result<SchemaView, String> {
    // The id and the version belong to the registry that it came from.
    let kept = ["schema", "schemaType", "references", "metadata", "ruleSet"];
    members.retain(|key, _| kept.contains(&key.as_str()));
    let body: SchemaView = serde_json::from_slice(Value::Object(members).to_string().as_bytes())
        .map_err(|error| format!("it is not a valid body for the REST API: {error}"))?;
    let named = body.schema_type.as_ref().map(|it| SchemaType::from_name(&it.to_ascii_uppercase()));
    match named.or(chosen).unwrap_or(SchemaType::Avro) {
        SchemaType::Other => Err("its schemaType must be AVRO, PROTOBUF or JSON".to_owned()),
        kind if chosen.is_some_and(|it| it != kind) => {
            Err(format!("its schemaType is {}; remove {option}", kind.api_name()))
        }
        kind => Ok(SchemaView { schema_type: type_field(kind), ..body }),
    }
}

fn type_of_name(path: &Path) -> Option<SchemaType> {
    let name = path.to_string_lossy().to_ascii_lowercase();
    let endings = [
        (".avsc", SchemaType::Avro),
        (".proto", SchemaType::Protobuf),
        (".schema.json", SchemaType::Json),
    ];
    endings.into_iter().find(|it| name.ends_with(it.0)).map(|it| it.1)
}

fn is_meant_as_json(path: &Path, text: &str) -> bool {
    let starts = ["syntax", "edition", "package", "import", "option", "message", "enum", "service"];
    let is_statement = |line: &str| starts.iter().any(|it| line.trim_start().starts_with(it));
    let is_json = |line: &str| line.trim_start().starts_with(['{', '[', '"']);
    let has_extension = path.extension().is_some_and(|it| it.eq_ignore_ascii_case("json"));
    let mut lines = text.lines().flat_map(|line| line.split("*/"));
    is_json(text) || !lines.clone().any(is_statement) && (has_extension || lines.any(is_json))
}

fn infer(path: &Path, text: &str) -> Result<SchemaType, String> {
    if let Some(kind) = type_of_name(path) {
        return Ok(kind);
    }
    match serde_json::from_slice::<Value>(text.as_bytes()) {
        Ok(Value::Object(members)) => type_of_object(&members).map_err(str::to_owned),
        Ok(Value::Bool(_)) => Ok(SchemaType::Json),
        Ok(_) => Ok(SchemaType::Avro),
        Err(error) if is_meant_as_json(path, text) => {
            Err(format!("the schema's type is unknown, because it is not valid JSON ({error})"))
        }
        Err(_) => Ok(SchemaType::Protobuf),
    }
}

fn type_of_object(members: &Map<String, Value>) -> Result<SchemaType, &'static str> {
    let name = members.get("type").and_then(Value::as_str).unwrap_or_default();
    if AVRO_TYPES.contains(&name) || members.contains_key("logicalType") {
        return Ok(SchemaType::Avro);
    }
    let marks = ["$schema", "$id", "$ref", "$defs", "$comment", "definitions"];
    if marks.iter().any(|key| members.contains_key(*key)) {
        return Ok(SchemaType::Json);
    }
    // Nearly any JSON object is a JSON Schema that permits everything, so do not guess that.
    if SHARED_TYPES.contains(&name) || members.contains_key("fields") {
        return Err("the schema could be Avro or JSON Schema");
    }
    // A sample record may have a field such as `items` or `properties`.
    let is_note = |key: &str| NOTES.contains(&key) || key.starts_with("x-");
    let has_only_keywords = members.keys().all(|key| is_json_schema_rule(key) || is_note(key));
    let has_rule = members.keys().any(|key| is_json_schema_rule(key));
    let has_type = ["object", "integer", "number"].contains(&name)
        || members.get("type").is_some_and(Value::is_array);
    if has_type || name.is_empty() && has_rule && has_only_keywords {
        Ok(SchemaType::Json)
    } else {
        Err("nothing marks it as a schema")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_type_is_inferred_only_where_it_is_certain() {
        for (name, text, expected) in [
            ("A.AVSC", r#"{"type":"string"}"#, Some(SchemaType::Avro)),
            ("a.json", r#"{"type":"record"}"#, Some(SchemaType::Avro)),
            ("-", r#"["null","int"]"#, Some(SchemaType::Avro)),
            ("-", r#"{"type":"object"}"#, Some(SchemaType::Json)),
            ("-", r#"{"type":"string","$id":"a"}"#, Some(SchemaType::Json)),
            ("-", "// A note.\nmessage A {}", Some(SchemaType::Protobuf)),
            ("a.json", r#"{"type":"string"}"#, None),
            ("a.json", r#"{"name":"A","fields":[]}"#, None),
            ("a.json", r#"{"id":7,"title":"tea"}"#, None),
            ("a.json", r#"{"id":7,"items":[{"name":"tea"}]}"#, None),
            ("a.json", r#"{"type":"order"}"#, None),
            ("a.json", "type: object", None),
            ("a.json", r#"{"type":"#, None),
        ] {
            assert_eq!(infer(Path::new(name), text).ok(), expected, "{text}");
        }
    }
}
