//! The tree of packages and messages, in which the names of types are resolved.

use std::collections::HashMap;

use super::types::Kind;
use crate::decode_failure::DecodeFailure;
use crate::names::full_name;

/// The maximum depth of packages and messages together. A lookup visits every level.
const MAX_DEPTH: usize = 48;
/// The maximum number of files that declare the same name.
const MAX_DECLARATIONS: usize = 16;

/// The index of a scope. The root is 0.
pub type ScopeIndex = usize;

#[derive(Debug, Default)]
struct Scope {
    full_name: String,
    parent: Option<ScopeIndex>,
    /// The types with this name, each with the index of its file.
    types: Vec<(usize, Kind)>,
}

#[derive(Debug)]
pub struct Scopes<'a> {
    scopes: Vec<Scope>,
    /// For each simple name, its scope within each parent that has it.
    names: HashMap<&'a str, HashMap<ScopeIndex, ScopeIndex>>,
}

impl<'a> Scopes<'a> {
    pub fn new() -> Self {
        Self { scopes: vec![Scope::default()], names: HashMap::new() }
    }

    pub fn full_name(&self, scope: ScopeIndex) -> &str {
        &self.scopes[scope].full_name
    }

    /// Returns the scope `name` within `parent`, and creates it if necessary.
    pub fn enter(
        &mut self,
        parent: ScopeIndex,
        name: &'a str,
    ) -> Result<ScopeIndex, DecodeFailure> {
        if let Some(scope) = self.child(parent, name) {
            return Ok(scope);
        }
        if self.outwards(parent).count() > MAX_DEPTH {
            return Err("the packages and messages of the schema are nested too deeply".into());
        }
        let full_name = full_name(self.full_name(parent), name)?;
        self.names.entry(name).or_default().insert(parent, self.scopes.len());
        self.scopes.push(Scope { full_name, parent: Some(parent), types: Vec::new() });
        Ok(self.scopes.len() - 1)
    }

    /// Records that a file declares a type with the name of a scope.
    pub fn declare(
        &mut self,
        scope: ScopeIndex,
        file: usize,
        kind: Kind,
    ) -> Result<(), DecodeFailure> {
        let Scope { full_name, types, .. } = &mut self.scopes[scope];
        if types.len() == MAX_DECLARATIONS || types.iter().any(|(other, _)| *other == file) {
            return Err(format!("the schema declares {full_name:?} more than once").into());
        }
        types.push((file, kind));
        Ok(())
    }

    /// Resolves a name from the innermost scope outwards. A type in a file that is not visible is
    /// the last resort, because registries are more lenient about imports than `protoc`.
    pub fn resolve(&self, scope: ScopeIndex, name: &str, is_visible: &[bool]) -> Option<Kind> {
        let (name, scope) = name.strip_prefix('.').map_or((name, scope), |name| (name, 0));
        let mut parts = name.split('.');
        let first = self.names.get(parts.next()?)?;
        let found = self.outwards(scope).filter_map(|scope| {
            parts.clone().try_fold(*first.get(&scope)?, |scope, part| self.child(scope, part))
        });
        let types = found.flat_map(|scope| &self.scopes[scope].types);
        types.min_by_key(|(file, _)| !is_visible[*file]).map(|(_, kind)| *kind)
    }

    fn child(&self, parent: ScopeIndex, name: &str) -> Option<ScopeIndex> {
        self.names.get(name)?.get(&parent).copied()
    }

    fn outwards(&self, scope: ScopeIndex) -> impl Iterator<Item = ScopeIndex> {
        std::iter::successors(Some(scope), |scope| self.scopes[*scope].parent)
    }
}
