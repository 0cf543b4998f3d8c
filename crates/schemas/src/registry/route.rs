//! Reads requests from HTTP. Unknown parameters and fields are ignored.

use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value, json};

use super::config::{CompatibilityLevel, Config, Mode};
use super::error::{RegistryError, code};
use super::request::{Change, Deleted, Page, Query, Request, SchemaBody, TextForm, VersionId};
use crate::context;
use crate::payload::SchemaId;
use crate::schema::SchemaType;
use crate::sources::SchemaReference;
use crate::stored::document::Document;

const METHODS: [&str; 4] = ["GET", "POST", "PUT", "DELETE"];
const SCHEMA_FORM: &str = r#"Send the schema as a string, as in {"schema": "{\"type\": ...}"}."#;

#[derive(Clone, Copy, Debug)]
pub struct HttpRequest<'a> {
    pub method: &'a str,
    /// Percent-encoded, as is the query.
    pub path: &'a str,
    pub query: &'a str,
    /// JSON in UTF-8.
    pub body: &'a [u8],
}

/// A request without its method and path.
struct Arguments<'a> {
    /// From the prefix `/contexts/NAME`.
    context: Option<String>,
    parameters: Vec<(String, String)>,
    body: &'a [u8],
    cluster_id: &'a str,
    release: &'a str,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaJson {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<SchemaReference>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    id: Option<i32>,
    version: Option<i32>,
    /// Set if a schema was sent in place of a request.
    r#type: Option<IgnoredAny>,
}

type Parsed<T> = Result<T, RegistryError>;

impl HttpRequest<'_> {
    /// Returns the request to the registry of a cluster, whose node runs `release`.
    ///
    /// # Errors
    /// If there is no such route, or a parameter or the body is not valid.
    pub fn parse(self, cluster_id: &str, release: &str) -> Parsed<Request> {
        let segments = self.path.split('/').filter(|segment| !segment.is_empty());
        let segments = segments.map(decode).collect::<Parsed<Vec<_>>>()?;
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
        let (context, path) = match &segments[..] {
            ["contexts", name, path @ ..] => {
                let name = name.trim_matches(':');
                (Some(format!(".{}", name.strip_prefix('.').unwrap_or(name))), path)
            }
            path => (None, path),
        };
        let parameter = |pair: &str| {
            let pair = pair.replace('+', " ");
            let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
            Ok((decode(name)?, decode(value)?))
        };
        let pairs = self.query.split('&').filter(|pair| !pair.is_empty());
        let parameters = pairs.map(parameter).collect::<Parsed<_>>()?;
        let arguments = Arguments { context, parameters, body: self.body, cluster_id, release };
        if let Some(request) = arguments.request(self.method, path)? {
            return Ok(request);
        }
        let is_route = |method| !matches!(arguments.request(method, path), Ok(None));
        Err(match METHODS.into_iter().any(is_route) {
            true => RegistryError::new(code::METHOD_NOT_ALLOWED, "HTTP 405 Method Not Allowed"),
            false => no_route(),
        })
    }
}

impl Arguments<'_> {
    fn request(&self, method: &str, path: &[&str]) -> Parsed<Option<Request>> {
        Ok(match self.query(if method == "HEAD" { "GET" } else { method }, path)? {
            Some(query) => Some(Request::Query(query)),
            None => self.change(method, path)?.map(Request::Change),
        })
    }

    fn query(&self, method: &str, path: &[&str]) -> Parsed<Option<Query>> {
        let (deleted, page) = (self.deleted(), self.page()?);
        Ok(Some(match (method, path) {
            ("GET" | "POST", []) => Query::Constant(json!({})),
            ("GET", ["contexts"]) => Query::Contexts { page },
            ("GET", ["subjects"]) => Query::Subjects { prefix: self.prefix(), deleted, page },
            ("GET", ["subjects", name, rest @ ..]) => return self.subject_query(name, rest),
            ("GET", ["schemas", rest @ ..]) => return self.schema_query(rest),
            ("POST", ["subjects", name]) => Query::Lookup {
                subject: self.subject(name),
                schema: self.schema()?,
                deleted,
                form: self.form(&[]),
            },
            ("POST", ["compatibility", "subjects", name, "versions", version @ ..])
                if version.len() <= 1 =>
            {
                Query::Compatibility {
                    subject: self.subject(name),
                    version: version.first().map(|version| version_id(version)).transpose()?,
                    schema: self.schema()?,
                    is_verbose: self.flag("verbose"),
                }
            }
            ("GET", ["config", name @ ..]) if name.len() <= 1 => {
                let inherits = name.is_empty() || self.flag("defaultToGlobal");
                Query::Config { scope: self.scope(name), inherits }
            }
            ("GET", ["mode", name @ ..]) if name.len() <= 1 => {
                let inherits = name.is_empty() || self.flag("defaultToGlobal");
                Query::Mode { scope: self.scope(name), inherits }
            }
            ("GET", ["associations", "resources" | "subjects", _, ..]) => {
                Query::Constant(json!([]))
            }
            ("GET", ["v1", "metadata", "id"]) => {
                let id = self.cluster_id;
                let ids =
                    json!({"kafka-cluster": id, "schema-registry-cluster": "schema-registry"});
                Query::Constant(json!({"scope": {"path": [], "clusters": ids}}))
            }
            ("GET", ["v1", "metadata", "version"]) => {
                Query::Constant(json!({"version": self.release, "commitId": ""}))
            }
            _ => return Ok(None),
        }))
    }

    fn subject_query(&self, name: &str, path: &[&str]) -> Parsed<Option<Query>> {
        let (subject, deleted, page) = (self.subject(name), self.deleted(), self.page()?);
        Ok(Some(match path {
            ["versions"] => Query::Versions { subject, deleted, page },
            ["versions", version, rest @ ..] if matches!(rest, [] | ["schema"]) => {
                let (version, form) = (version_id(version)?, self.form(rest));
                Query::Version { subject, version, deleted, form }
            }
            ["versions", version, "referencedby"] => {
                Query::ReferencedBy { subject, version: version_id(version)?, page }
            }
            ["metadata"] => {
                let all = |name: &'static str| {
                    self.parameters.iter().filter(move |it| it.0 == name).map(|it| it.1.clone())
                };
                let mut properties: Vec<_> = all("key").zip(all("value")).collect();
                properties.sort();
                properties.dedup();
                Query::WithMetadata { subject, properties, deleted, form: self.form(&[]) }
            }
            _ => return Ok(None),
        }))
    }

    fn schema_query(&self, path: &[&str]) -> Parsed<Option<Query>> {
        let (deleted, page) = (self.deleted(), self.page()?);
        let subject = self.subject(self.parameter("subject").unwrap_or_default());
        let number = |text: &str| match text.parse::<i32>() {
            Ok(id) => u32::try_from(id).map_err(|_| no_schema(text)),
            Err(_) => Err(no_route()),
        };
        Ok(Some(match path {
            [] => {
                let is_latest_only = self.flag("latestOnly");
                Query::Schemas { prefix: self.prefix(), deleted, is_latest_only, page }
            }
            ["types"] => Query::Constant(json!(["JSON", "PROTOBUF", "AVRO"])),
            [kind @ ("ids" | "guids"), id, rest @ ..] if matches!(rest, [] | ["schema"]) => {
                let id = match *kind {
                    "ids" => SchemaId::Number(number(id)?),
                    _ => SchemaId::Guid(guid(id)?),
                };
                let has_max_id = self.flag("fetchMaxId");
                Query::Schema { id, subject, form: self.form(rest), has_max_id }
            }
            ["ids", id, list @ ("subjects" | "versions")] => {
                let is_subjects_only = *list == "subjects";
                Query::Usages { id: number(id)?, subject, deleted, is_subjects_only, page }
            }
            ["guids", text, "ids"] => Query::GuidIds { guid: guid(text)?, page },
            _ => return Ok(None),
        }))
    }

    fn change(&self, method: &str, path: &[&str]) -> Parsed<Option<Change>> {
        let is_permanent = self.flag("permanent");
        Ok(Some(match (method, path) {
            ("POST", ["subjects", name, "versions"]) => Change::Register {
                subject: self.subject(name),
                schema: self.schema()?,
                normalizes: self.flag("normalize"),
            },
            ("DELETE", ["subjects", name]) => {
                Change::DeleteSubject { subject: self.subject(name), is_permanent }
            }
            ("DELETE", ["subjects", name, "versions", version]) => {
                let (subject, version) = (self.subject(name), version_id(version)?);
                Change::DeleteVersion { subject, version, is_permanent }
            }
            (_, [_, _, _, ..]) => return Ok(None),
            ("PUT", ["config", name @ ..]) => {
                Change::SetConfig { scope: self.scope(name), config: Box::new(self.config()?) }
            }
            ("DELETE", ["config", name @ ..]) => Change::DeleteConfig { scope: self.scope(name) },
            ("PUT", ["mode", name @ ..]) => {
                let is_forced = self.flag("force");
                Change::SetMode { scope: self.scope(name), mode: self.mode()?, is_forced }
            }
            ("DELETE", ["mode", name @ ..]) => Change::DeleteMode { scope: self.scope(name) },
            _ => return Ok(None),
        }))
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|it| it.0 == name).map(|it| it.1.as_str())
    }

    fn flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn deleted(&self) -> Deleted {
        match (self.flag("deletedOnly"), self.flag("deleted")) {
            (true, _) => Deleted::Only,
            (_, true) => Deleted::Included,
            _ => Deleted::Excluded,
        }
    }

    /// A negative number means the default.
    fn page(&self) -> Parsed<Page> {
        let number = |name: &str| match self.parameter(name).map(str::parse::<i64>) {
            None => Ok(None),
            Some(Ok(number)) => Ok(usize::try_from(number).ok()),
            Some(Err(_)) => {
                Err(RegistryError::new(code::BAD_REQUEST, format!("{name} must be an integer")))
            }
        };
        Ok(Page { offset: number("offset")?.unwrap_or(0), limit: number("limit")? })
    }

    fn form(&self, rest_of_path: &[&str]) -> TextForm {
        let format = self.parameter("format").filter(|format| !format.is_empty());
        TextForm { format: format.map(str::to_owned), is_bare: !rest_of_path.is_empty() }
    }

    /// Puts a name into the path's context, unless it has its own.
    fn subject(&self, name: &str) -> String {
        match &self.context {
            Some(context) if !name.starts_with(":.") => format!(":{context}:{name}"),
            _ => name.to_owned(),
        }
    }

    fn scope(&self, name: &[&str]) -> String {
        context::resolve(&self.subject(name.first().copied().unwrap_or_default()), "")
    }

    fn prefix(&self) -> String {
        let prefix = self.parameter("subjectPrefix").unwrap_or(":*:");
        match self.context {
            Some(_) => self.subject(prefix.strip_prefix(":*:").unwrap_or(prefix)),
            None => prefix.to_owned(),
        }
    }

    fn json<T: DeserializeOwned>(&self) -> Parsed<T> {
        serde_json::from_slice(self.body).map_err(invalid_body)
    }

    fn schema(&self) -> Parsed<SchemaBody> {
        let json: SchemaJson = self.json().map_err(|error| {
            RegistryError::new(error.error_code, format!("{error}. {SCHEMA_FORM}"))
        })?;
        if json.schema.is_none() && json.r#type.is_some() {
            let message = format!("Empty schema. {SCHEMA_FORM}");
            return Err(RegistryError::new(code::INVALID_SCHEMA, message));
        }
        let name = json.schema_type.filter(|name| !name.is_empty());
        Ok(SchemaBody {
            kind: name.as_deref().map_or(SchemaType::Avro, SchemaType::from_name),
            text: json.schema.unwrap_or_default(),
            references: json.references.unwrap_or_default(),
            metadata: json.metadata.map(Document::new),
            rule_set: json.rule_set.map(Document::new),
            // Clients send 0 or −1 for none.
            id: json.id.filter(|id| *id > 0).map(i32::unsigned_abs),
            version: json.version.filter(|version| *version > 0),
        })
    }

    fn config(&self) -> Parsed<Config> {
        let mut members: Map<String, Value> = self.json()?;
        let names = ["compatibility", "compatibilityLevel"].map(|name| members.remove(name));
        let level = names.into_iter().flatten().find(|name| !name.is_null()).map(|name| {
            name.as_str().and_then(CompatibilityLevel::from_name).ok_or_else(|| {
                let message = "Invalid compatibility level. Valid values are none, backward, \
                    forward, full, backward_transitive, forward_transitive, and full_transitive";
                RegistryError::new(code::INVALID_LEVEL, message)
            })
        });
        let rest = Document::new(Value::Object(members));
        let config: Config = serde_json::from_str(rest.json()).map_err(invalid_body)?;
        Ok(Config { compatibility_level: level.transpose()?, ..config })
    }

    fn mode(&self) -> Parsed<Mode> {
        let members: Map<String, Value> = self.json()?;
        members.get("mode").and_then(Value::as_str).and_then(Mode::from_name).ok_or_else(|| {
            let message = "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE \
                and IMPORT.";
            RegistryError::new(code::INVALID_MODE, message)
        })
    }
}

fn decode(text: &str) -> Parsed<String> {
    let decoded = percent_decode_str(text).decode_utf8().map(Into::into);
    decoded.map_err(|_| RegistryError::new(code::BAD_REQUEST, "The URL is not in UTF-8."))
}

fn version_id(text: &str) -> Parsed<VersionId> {
    match text.parse() {
        Ok(number @ 1..) => Ok(VersionId::Number(number)),
        Ok(-1) => Ok(VersionId::Latest),
        _ if text.eq_ignore_ascii_case("latest") => Ok(VersionId::Latest),
        _ => {
            let message = format!(
                "The specified version '{text}' is not a valid version id. Allowed values are \
                 between [1, 2^31-1] and the string \"latest\""
            );
            Err(RegistryError::new(code::INVALID_VERSION, message))
        }
    }
}

fn guid(text: &str) -> Parsed<u128> {
    let digits = Some(text.replace('-', "")).filter(|digits| digits.len() == 32);
    digits.and_then(|digits| u128::from_str_radix(&digits, 16).ok()).ok_or_else(|| no_schema(text))
}

fn no_schema(id: &str) -> RegistryError {
    RegistryError::new(code::SCHEMA_NOT_FOUND, format!("Schema {id} not found"))
}

fn no_route() -> RegistryError {
    RegistryError::new(code::NO_ROUTE, "HTTP 404 Not Found")
}

fn invalid_body(error: serde_json::Error) -> RegistryError {
    let error_code = if error.is_data() { code::UNPROCESSABLE } else { code::BAD_REQUEST };
    // The error may quote a value of any size.
    let reason: String = error.to_string().chars().take(300).collect();
    RegistryError::new(error_code, format!("The request's JSON cannot be read: {reason}"))
}
