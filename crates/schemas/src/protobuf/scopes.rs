//! The tree of packages and messages, in which the names of types are resolved.

use std::collections::HashMap;

use super::syntax::MAX_DEPTH;
use crate::decode_failure::DecodeFailure;
use crate::names::full_name;

/// The maximum number of files that declare the same name.
const MAX_DECLARATIONS: usize = 16;

/// The index of a scope. The root is 0.
pub type ScopeIndex = usize;

/// What a name stands for, by its index among the declarations of that kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symbol {
    Message(usize),
    Enum(usize),
    Extension(usize),
}

#[derive(Debug, Default)]
struct Scope {
    full_name: String,
    parent: Option<ScopeIndex>,
    /// The declarations with this name, each with the index of its file.
    symbols: Vec<(usize, Symbol)>,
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
        self.scopes.push(Scope { full_name, parent: Some(parent), symbols: Vec::new() });
        Ok(self.scopes.len() - 1)
    }

    /// Records that a file declares something with the name of a scope.
    pub fn declare(
        &mut self,
        scope: ScopeIndex,
        file: usize,
        symbol: Symbol,
    ) -> Result<(), DecodeFailure> {
        let Scope { full_name, symbols, .. } = &mut self.scopes[scope];
        if symbols.len() == MAX_DECLARATIONS || symbols.iter().any(|(other, _)| *other == file) {
            return Err(format!("the schema declares {full_name:?} more than once").into());
        }
        symbols.push((file, symbol));
        Ok(())
    }

    /// Returns the declarations with the name of a scope, each with the index of its file.
    pub fn symbols(&self, scope: ScopeIndex) -> &[(usize, Symbol)] {
        &self.scopes[scope].symbols
    }

    /// Resolves a name from the innermost scope outwards, among the symbols that `select` accepts.
    /// One in a file that is not visible is the last resort, because registries are more lenient
    /// about imports than `protoc`.
    pub fn resolve<T>(
        &self,
        scope: ScopeIndex,
        name: &str,
        is_visible: &[bool],
        select: impl Fn(Symbol) -> Option<T>,
    ) -> Option<T> {
        let (name, scope) = name.strip_prefix('.').map_or((name, scope), |name| (name, 0));
        let mut parts = name.split('.');
        let first = self.names.get(parts.next()?)?;
        let found = self.outwards(scope).filter_map(|scope| {
            parts.clone().try_fold(*first.get(&scope)?, |scope, part| self.child(scope, part))
        });
        let mut last_resort = None;
        for (file, symbol) in found.flat_map(|scope| self.symbols(scope)) {
            match select(*symbol) {
                Some(selected) if is_visible[*file] => return Some(selected),
                selected => last_resort = last_resort.or(selected),
            }
        }
        last_resort
    }

    /// Whether `protoc` would look for a full name elsewhere, unless it has a leading dot.
    pub fn is_shadowed(&self, scope: ScopeIndex, full_name: &str) -> bool {
        let first = full_name.split('.').next().unwrap_or_default();
        self.outwards(scope).any(|scope| scope != 0 && self.child(scope, first).is_some())
    }

    pub fn child(&self, parent: ScopeIndex, name: &str) -> Option<ScopeIndex> {
        self.names.get(name)?.get(&parent).copied()
    }

    fn outwards(&self, scope: ScopeIndex) -> impl Iterator<Item = ScopeIndex> {
        std::iter::successors(Some(scope), |scope| self.scopes[*scope].parent)
    }
}
