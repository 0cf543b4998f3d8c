//! The requests of Confluent's REST API, and its errors with their next steps.

use std::collections::BTreeMap;

use bytes::Bytes;
use milena_base::spelling::did_you_mean;
use milena_client::client::Client;
use milena_client::http_client::Method;
use milena_reports::format::controls::escape_controls;
use milena_schemas::context;
use milena_schemas::definition::Definition;
use milena_schemas::registry::{Mode, RegistryError, SchemaView, SubjectVersion, code};
use milena_schemas::remote::encode_subject;
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::SchemaSources;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value, json};

use super::transport::{NO_REGISTRY, RegistryOption, Transport};
use crate::connect::Connect;
use crate::output::{CliError, CliResult};

/// The name of the compatibility level in [`Settings`].
pub const LEVEL: &str = "compatibility";

/// The settings of a scope, by the names with which they are set. A scope is a subject, `:.name:`
/// for a context, or empty for the registry.
pub type Settings = Map<String, Value>;
/// Versions that are not registered yet, by subject and number.
pub type Pending = BTreeMap<(String, i32), SchemaView>;

/// A version of a subject. `schema` has no subject, number or id.
#[derive(Clone, Debug)]
pub struct Version {
    pub number: i32,
    pub id: u32,
    pub schema: SchemaView,
}

/// The result of a compatibility check.
#[derive(Deserialize)]
pub struct Verdict {
    pub is_compatible: bool,
    pub messages: Option<Vec<String>>,
}

/// A schema registry.
pub struct Registry(Transport);

impl Registry {
    /// Opens the registry that the options name, or else that of the cluster. It connects to the
    /// cluster only if it needs to, and there is no `client`.
    pub async fn open(
        option: &RegistryOption,
        connect: &Connect,
        client: Option<&Client>,
    ) -> CliResult<Self> {
        if let Some(named) = Self::named(option, connect)? {
            // The registry of another cluster's profile is the wrong one too.
            if client.is_none() && connect.requires_cluster_id() {
                connect.client().await?;
            }
            return Ok(named);
        }
        let found = match client {
            Some(client) => Self::of_cluster(client).await?,
            None => Self::of_cluster(&connect.client().await?).await?,
        };
        found.ok_or_else(|| CliError::Cannot(NO_REGISTRY.to_owned()))
    }

    pub fn named(option: &RegistryOption, connect: &Connect) -> CliResult<Option<Self>> {
        let named = option.named(connect, connect.response_timeout())?;
        Ok(named.map(|(urls, client)| Self(Transport::Http(urls, client))))
    }

    pub async fn of_cluster(client: &Client) -> CliResult<Option<Self>> {
        Ok(Transport::of_cluster(client).await?.map(Self))
    }

    /// Returns the URLs, unless it is the cluster's registry.
    pub fn urls(&self) -> Option<&str> {
        match &self.0 {
            Transport::Http(urls, _) => Some(urls),
            Transport::Cluster(..) => None,
        }
    }

    /// Returns the subjects of all contexts, in order.
    pub async fn subjects(&self, includes_deleted: bool) -> CliResult<Vec<String>> {
        let mut all: Vec<String> =
            self.get(&format!("subjects?deleted={includes_deleted}")).await?;
        all.sort();
        Ok(all)
    }

    /// Returns the end of a message that suggests a subject with a similar name, if there is one.
    pub async fn did_you_mean(&self, subject: &str) -> String {
        let all = self.subjects(false).await.unwrap_or_default();
        let of_topic = format!("{subject}-value");
        if all.contains(&of_topic) {
            return format!("; did you mean {}?", of_topic.escape_debug());
        }
        did_you_mean(subject, all.iter().map(String::as_str))
    }

    /// Returns the error for a subject without versions.
    pub async fn no_subject(&self, subject: &str) -> CliError {
        let message = format!("Subject '{subject}' not found{}", self.did_you_mean(subject).await);
        explain(RegistryError::new(code::SUBJECT_NOT_FOUND, message))
    }

    /// Returns a subject's version numbers in order, each with whether it is soft-deleted. The list
    /// is empty if there is no such subject.
    pub async fn numbers(&self, subject: &str) -> CliResult<Vec<(i32, bool)>> {
        let path = format!("{}/versions", subject_path(subject));
        let mut all: Vec<i32> =
            self.find(&format!("{path}?deleted=true")).await?.unwrap_or_default();
        let mut live: Vec<i32> = self.find(&path).await?.unwrap_or_default();
        all.sort();
        live.sort();
        Ok(all.into_iter().map(|number| (number, live.binary_search(&number).is_err())).collect())
    }

    /// Returns a version, even a soft-deleted one, or else the latest that is not deleted.
    pub async fn version(&self, subject: &str, number: Option<i32>) -> CliResult<Version> {
        let version = number.map_or_else(|| "latest".to_owned(), |it| format!("{it}?deleted=true"));
        let path = format!("{}/versions/{version}", subject_path(subject));
        Version::of(self.call_subject(Method::GET, &path, subject).await?)
    }

    /// Returns the versions that have an id. `subject` selects the context, and may be empty.
    pub async fn usages(&self, id: u32, subject: &str) -> CliResult<Vec<SubjectVersion>> {
        let path = format!("schemas/ids/{id}/versions?deleted=true{}", hint(subject));
        Ok(self.find(&path).await?.unwrap_or_default())
    }

    /// Returns a subject that has an id, preferably `subject`, and that version of it.
    pub async fn version_with_id(&self, id: u32, subject: &str) -> CliResult<(String, Version)> {
        let usages = self.usages(id, subject).await?.into_iter();
        let found =
            usages.max_by_key(|it| (it.subject == subject, it.version)).ok_or_else(|| {
                CliError::Cannot(format!(
                    "no schema has the id {id}; `milena schema describe SUBJECT` shows the ids"
                ))
            })?;
        let version = self.version(&found.subject, Some(found.version)).await?;
        Ok((found.subject, version))
    }

    /// Returns the highest id that was assigned in the context of a subject and its version.
    pub async fn highest_id(&self, subject: &str, number: i32) -> CliResult<u32> {
        let id = self.version(subject, Some(number)).await?.id;
        let path = format!("schemas/ids/{id}?fetchMaxId=true{}", hint(subject));
        Ok(self.get::<SchemaView>(&path).await?.max_id.unwrap_or(id))
    }

    /// Returns the version that has a schema, unless it is deleted.
    pub async fn look_up(&self, subject: &str, schema: &SchemaView) -> CliResult<Option<Version>> {
        let found = self.call(Method::POST, &subject_path(subject), json(schema)).await?;
        unless_missing(found)?.map(Version::of).transpose()
    }

    /// Registers a schema, and returns its id.
    pub async fn register(
        &self,
        subject: &str,
        schema: &SchemaView,
        normalizes: bool,
    ) -> CliResult<u32> {
        let query = if normalizes { "?normalize=true" } else { "" };
        let path = format!("{}/versions{query}", subject_path(subject));
        let view: SchemaView =
            self.call(Method::POST, &path, json(schema)).await?.map_err(explain)?;
        view.id.ok_or_else(malformed)
    }

    /// Checks a schema against a version, or else against those that the subject's level names.
    pub async fn check(
        &self,
        subject: &str,
        schema: &SchemaView,
        number: Option<i32>,
    ) -> CliResult<Verdict> {
        let path = |rest: &str| {
            format!("compatibility/{}/versions{rest}?verbose=true", subject_path(subject))
        };
        let first = number.map(|number| format!("/{number}")).unwrap_or_default();
        let mut checked = self.call(Method::POST, &path(&first), json(schema)).await?;
        // Karapace has only the route with a version, on which the subject must exist.
        let lacks_route = |error: &RegistryError| matches!(error.status(), 404 | 405);
        if number.is_none() && checked.as_ref().is_err_and(lacks_route) {
            checked = self.call(Method::POST, &path("/latest"), json(schema)).await?;
            let absent = [code::SUBJECT_NOT_FOUND, code::VERSION_NOT_FOUND];
            if checked.as_ref().is_err_and(|error| absent.contains(&error.error_code)) {
                return Ok(Verdict { is_compatible: true, messages: None });
            }
        }
        checked.map_err(explain)
    }

    /// Deletes a version, or else the subject. A hard delete needs a soft one before it.
    pub async fn delete(
        &self,
        subject: &str,
        number: Option<i32>,
        is_permanent: bool,
    ) -> CliResult {
        let version = number.map(|number| format!("/versions/{number}")).unwrap_or_default();
        let path = format!("{}{version}?permanent={is_permanent}", subject_path(subject));
        self.call_subject::<IgnoredAny>(Method::DELETE, &path, subject).await.map(drop)
    }

    /// Returns the settings of a scope. Without `inherits`, only the registry has inherited ones.
    pub async fn settings(&self, scope: &str, inherits: bool) -> CliResult<Settings> {
        let path = format!("{}?defaultToGlobal={inherits}", scope_path("config", scope));
        let mut settings: Settings = self.find(&path).await?.unwrap_or_default();
        let level = settings.remove("compatibilityLevel");
        settings.extend(level.map(|level| (LEVEL.to_owned(), level)));
        settings.retain(|_, value| !value.is_null());
        Ok(settings)
    }

    /// Changes these settings, and keeps the others.
    pub async fn configure(&self, scope: &str, settings: &Settings) -> CliResult {
        self.change(Method::PUT, &scope_path("config", scope), json(settings)).await
    }

    pub async fn reset_settings(&self, scope: &str) -> CliResult {
        self.reset(&scope_path("config", scope)).await
    }

    /// As [`Self::settings`], for the mode. Some registries have none.
    pub async fn mode(&self, scope: &str, inherits: bool) -> CliResult<Option<Mode>> {
        let path = format!("{}?defaultToGlobal={inherits}", scope_path("mode", scope));
        let found: Option<Value> = self.find(&path).await?;
        Ok(found.and_then(|found| Mode::from_name(found.get("mode")?.as_str()?)))
    }

    /// Sets or removes the mode of a scope. `is_forced` permits IMPORT although it has schemas.
    pub async fn set_mode(&self, scope: &str, mode: Option<Mode>, is_forced: bool) -> CliResult {
        let path = scope_path("mode", scope);
        let Some(mode) = mode else { return self.reset(&path).await };
        let path = format!("{path}?force={is_forced}");
        self.change(Method::PUT, &path, json(&json!({ "mode": mode }))).await
    }

    /// Collects a schema and all that it references. The inner error says why that is impossible.
    pub async fn sources(
        &self,
        subject: &str,
        schema: &SchemaView,
        pending: &Pending,
    ) -> CliResult<Result<SchemaSources, String>> {
        let mut sources = SchemaSources::of(subject, 0);
        let mut added = sources.add(Some(&json(schema)[..]));
        while let Some(key) = sources.missing().filter(|_| added.is_ok()) {
            let path = format!("{}/versions/{}?deleted=true", subject_path(&key.0), key.1);
            let found = match pending.get(&key) {
                Some(schema) => Some(json(schema)),
                None => self.find::<SchemaView>(&path).await?.as_ref().map(json),
            };
            added = sources.add(found.as_deref());
        }
        Ok(added.map(|()| sources).map_err(|why| why.to_string()))
    }

    /// Parses a schema. The inner error says why it is not valid.
    pub async fn parse(
        &self,
        subject: &str,
        schema: &SchemaView,
        pending: &Pending,
    ) -> CliResult<Result<Definition, String>> {
        let sources = self.sources(subject, schema, pending).await?;
        Ok(sources.and_then(|it| Definition::parse(kind(schema), &it.sources).map_err(|why| why.0)))
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> CliResult<T> {
        self.call(Method::GET, path, Bytes::new()).await?.map_err(explain)
    }

    /// Sends a request about a subject that must exist.
    async fn call_subject<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        subject: &str,
    ) -> CliResult<T> {
        match self.call(method, path, Bytes::new()).await? {
            Err(error) if error.error_code == code::SUBJECT_NOT_FOUND => {
                Err(self.no_subject(subject).await)
            }
            result => result.map_err(explain),
        }
    }

    /// Returns `None` for status 404.
    pub async fn find<T: DeserializeOwned>(&self, path: &str) -> CliResult<Option<T>> {
        unless_missing(self.call(Method::GET, path, Bytes::new()).await?)
    }

    async fn change(&self, method: Method, path: &str, body: Bytes) -> CliResult {
        self.call::<IgnoredAny>(method, path, body).await?.map(drop).map_err(explain)
    }

    /// Removes what may not be set.
    async fn reset(&self, path: &str) -> CliResult {
        match self.call::<IgnoredAny>(Method::DELETE, path, Bytes::new()).await? {
            Err(error) if error.status() != 404 || error.error_code == code::NO_ROUTE => {
                Err(explain(error))
            }
            _ => Ok(()),
        }
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> CliResult<Result<T, RegistryError>> {
        let (status, body) = self.0.send(method, path, body).await?;
        if status == 200 {
            return serde_json::from_slice(&body).map(Ok).map_err(|_| malformed());
        }
        // A failed authentication may repeat the credentials.
        let error = serde_json::from_slice(&body).ok().filter(|error: &RegistryError| {
            error.status() == status && !matches!(error.error_code, 401 | 40100..=40199 | 403)
        });
        Ok(Err(error.unwrap_or_else(|| {
            RegistryError::new(
                status.into(),
                format!("the schema registry returns status {status}"),
            )
        })))
    }
}

impl Version {
    fn of(view: SchemaView) -> CliResult<Self> {
        let (Some(number), Some(id)) = (view.version, view.id) else { return Err(malformed()) };
        let SchemaView { schema_type, references, metadata, rule_set, schema, .. } = view;
        let schema = SchemaView {
            schema_type,
            references,
            metadata,
            rule_set,
            schema,
            ..Default::default()
        };
        Ok(Self { number, id, schema })
    }
}

pub fn kind(schema: &SchemaView) -> SchemaType {
    schema.schema_type.as_deref().map_or(SchemaType::Avro, SchemaType::from_name)
}

pub fn text(schema: &SchemaView) -> &str {
    schema.schema.as_deref().unwrap_or_default()
}

/// Names a scope for the user.
pub fn scope_name(scope: &str) -> String {
    match context::split(scope) {
        (context::DEFAULT, "") => "the schema registry".to_owned(),
        (context, "") => format!("context {context}"),
        _ => format!("subject {scope}"),
    }
}

fn subject_path(subject: &str) -> String {
    format!("subjects/{}", encode_subject(subject))
}

fn scope_path(kind: &str, scope: &str) -> String {
    if scope.is_empty() { kind.to_owned() } else { format!("{kind}/{}", encode_subject(scope)) }
}

/// Returns the parameter that selects a subject's context. Without it, that is the default one.
fn hint(subject: &str) -> String {
    match context::split(subject).0 {
        context::DEFAULT => String::new(),
        context => format!("&subject={}", encode_subject(&format!(":{context}:"))),
    }
}

fn json(value: &impl serde::Serialize) -> Bytes {
    serde_json::to_vec(value).unwrap_or_default().into()
}

fn unless_missing<T>(result: Result<T, RegistryError>) -> CliResult<Option<T>> {
    match result {
        Err(error) if error.status() == 404 => Ok(None),
        result => result.map(Some).map_err(explain),
    }
}

fn malformed() -> CliError {
    CliError::Cannot("the response is not that of a schema registry; check its URL".to_owned())
}

fn explain(error: RegistryError) -> CliError {
    let step = match (error.error_code, error.status()) {
        (code::SUBJECT_NOT_FOUND, _) => "`milena schema list --deleted` shows the subjects",
        (code::VERSION_NOT_FOUND, _) => "`milena schema describe SUBJECT` shows the versions",
        (code::NO_ROUTE | code::METHOD_NOT_ALLOWED, _) => {
            "check the registry's URL; it may also lack this feature"
        }
        (code::DENIED, _) => "an administrator can grant it with `milena acl add`",
        (code::REFERENCED, _) => "delete the schemas that reference it first",
        (code::NOT_PERMITTED, _) => "`milena schema mode [SUBJECT]` shows and changes the mode",
        (_, 300..=399) => "redirects are not followed, so use the final URL",
        (_, 401 | 403) => {
            "check schema.registry.url and basic.auth.user.info or bearer.auth.token in the client \
             properties"
        }
        (_, 409) => {
            "`milena schema check` lists the problems; `milena schema config` has the level"
        }
        (_, 500..) => "try again; `milena cluster health` shows what is wrong with the cluster",
        _ => "",
    };
    let separator = if step.is_empty() { "" } else { "\n        " };
    CliError::Cannot(format!("{}{separator}{step}", escape_controls(&error.message, "")))
}
