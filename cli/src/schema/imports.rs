//! Turns the local files that a schema imports into references. As with Confluent's serializers,
//! the subject of a file is its import path.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use milena_schemas::context;
use milena_schemas::inspection;
use milena_schemas::registry::SchemaView;
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::{MAX_REFERENCES, SchemaReference};

use super::registry::{Pending, Registry, kind, text};
use crate::output::{CliError, CliResult, print_stderr};
use crate::text_file::read_text;

/// A local file that a schema needs.
pub struct Import {
    pub file: PathBuf,
    /// With the context of the importing schema.
    pub subject: String,
    /// If it is new, the number that it is expected to get.
    pub version: i32,
    pub is_new: bool,
    pub schema: SchemaView,
}

/// Returns the versions that the registry lacks.
pub fn pending(imports: &[Import]) -> Pending {
    let new = imports.iter().filter(|it| it.is_new);
    new.map(|it| ((it.subject.clone(), it.version), it.schema.clone())).collect()
}

/// Adds references to a schema for the imports that it has none for and that are in one of the
/// `directories`. Returns those files, each after its own imports. Nothing is registered.
pub async fn resolve(
    registry: &Registry,
    subject: &str,
    (file, schema): (&Path, &mut SchemaView),
    directories: &[&Path],
) -> CliResult<Vec<Import>> {
    let (given, found, versions) = (schema.references.clone(), Vec::new(), BTreeMap::new());
    let mut search = Search { registry, subject, directories, given, found, versions };
    let own_path = directories.iter().find_map(|directory| path_within(directory, file));
    let own_path = own_path.filter(|_| kind(schema) == SchemaType::Json).unwrap_or_default();
    search.add_references(schema, &own_path).await?;
    Ok(search.found)
}

/// Names the options for an import that has no reference, which the registry's error cannot do.
pub fn warn_of_missing(schema: &SchemaView) {
    let is_missing =
        |name: &&String| !schema.references.iter().any(|it| it.name.ends_with(name.as_str()));
    if let Some(name) = inspection::imports(kind(schema), text(schema)).iter().find(is_missing) {
        print_stderr(format_args!(
            "warning: the import {name:?} is not found; set --import-path to the directory above \
             all schema files, or add --reference"
        ));
    }
}

fn path_within(directory: &Path, file: &Path) -> Option<String> {
    // An empty path is the current directory.
    let real = |path: &Path| path.join(".").canonicalize().ok();
    let file = real(file.parent()?)?.join(file.file_name()?);
    Some(file.strip_prefix(real(directory)?).ok()?.to_str()?.to_owned())
}

struct Search<'a> {
    registry: &'a Registry,
    subject: &'a str,
    directories: &'a [&'a Path],
    /// The references that the user has named, which also hold for the imported files.
    given: Vec<SchemaReference>,
    found: Vec<Import>,
    /// By import path; `None` while the file's own imports are resolved.
    versions: BTreeMap<String, Option<i32>>,
}

impl Search<'_> {
    async fn add_references(&mut self, schema: &mut SchemaView, own_path: &str) -> CliResult {
        // A `$ref` is relative to its file.
        let base = if kind(schema) == SchemaType::Json { own_path } else { "" };
        for name in inspection::imports(kind(schema), text(schema)) {
            if schema.references.iter().any(|it| it.name == name) {
                continue;
            }
            if let Some(given) = self.given.iter().find(|it| it.name == name) {
                schema.references.push(given.clone());
            } else if let Some(path) = import_path(base, &name).filter(|it| it != own_path)
                && let Some(version) = Box::pin(self.version_of(&path, kind(schema))).await?
            {
                schema.references.push(SchemaReference { name, subject: path, version });
            }
        }
        Ok(())
    }

    /// Returns `None` if there is no such file.
    async fn version_of(&mut self, path: &str, kind: SchemaType) -> CliResult<Option<i32>> {
        if let Some(known) = self.versions.get(path) {
            let cycle = || format!("the imports of {path:?} lead back to it; merge those files");
            return known.map(Some).ok_or_else(|| CliError::Usage(cycle()));
        }
        let mut files = self.directories.iter().map(|directory| directory.join(path));
        let Some(file) = files.find(|it| it.is_file()) else { return Ok(None) };
        if self.versions.len() == MAX_REFERENCES {
            return Err(CliError::Usage(format!("a schema may import {MAX_REFERENCES} files")));
        }
        self.versions.insert(path.to_owned(), None);
        let (schema_type, schema) = (Some(kind.api_name().to_owned()), Some(read_text(&file)?));
        let mut schema = SchemaView { schema_type, schema, ..SchemaView::default() };
        self.add_references(&mut schema, path).await?;
        let (registry, subject) = (self.registry, context::resolve(path, self.subject));
        let pending = pending(&self.found);
        if let Err(cause) = registry.parse(&subject, &schema, &pending).await? {
            return Err(CliError::Cannot(format!("the import {file:?} is not valid: {cause}")));
        }
        let is_pending = |it: &SchemaReference| {
            pending.contains_key(&(context::resolve(&it.subject, &subject), it.version))
        };
        let known = match schema.references.iter().any(is_pending) {
            true => None,
            false => registry.look_up(&subject, &schema).await?.map(|it| it.number),
        };
        let version = match known {
            Some(number) => number,
            None => registry.numbers(&subject).await?.last().map_or(1, |it| it.0.saturating_add(1)),
        };
        self.versions.insert(path.to_owned(), Some(version));
        self.found.push(Import { file, subject, version, is_new: known.is_none(), schema });
        Ok(Some(version))
    }
}

/// Resolves a name against the path of a file. `None` if it leaves the searched directory, so that
/// a schema cannot have arbitrary files uploaded.
fn import_path(base: &str, name: &str) -> Option<String> {
    let mut path = Path::new(base).parent().map(Path::to_owned).unwrap_or_default();
    for component in Path::new(name).components() {
        match component {
            Component::Normal(part) => path.push(part),
            Component::CurDir => {}
            Component::ParentDir if path.pop() => {}
            _ => return None,
        }
    }
    path.into_os_string().into_string().ok()
}
