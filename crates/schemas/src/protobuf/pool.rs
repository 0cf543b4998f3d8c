//! The messages, enums and extensions of all files of a schema, and the lookup of their names.

use super::features::Features;
use super::files::ParsedFile;
use super::scalar::Scalar;
use super::scopes::{ScopeIndex, Scopes, Symbol};
use super::syntax::Fault;
use super::syntax::tree::{Enum, Field, Message, Name, Types};

/// The place from which a name is resolved.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    pub file: usize,
    pub scope: ScopeIndex,
}

/// The type of a field. A message or an enum is an index into the [`Pool`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    Scalar(Scalar),
    Message(usize),
    Enum(usize),
}

pub struct PooledMessage<'a> {
    pub tree: &'a Message,
    /// Its own scope.
    pub origin: Origin,
    /// The index of the enclosing message, which is lower than its own.
    pub parent: Option<usize>,
    pub is_map_entry: bool,
}

pub struct PooledEnum<'a> {
    pub tree: &'a Enum,
    /// Its own scope.
    pub origin: Origin,
    pub is_closed: bool,
}

pub struct PooledExtension<'a> {
    pub field: &'a Field,
    pub extendee: &'a Name,
    /// The enclosing scope.
    pub origin: Origin,
    /// The scope that has its full name.
    pub scope: ScopeIndex,
}

/// Each list is in the order of the files, so the declarations of the schema itself come first.
pub struct Pool<'a> {
    pub files: &'a [ParsedFile],
    pub scopes: Scopes<'a>,
    /// The top level of the first file.
    pub root: Origin,
    pub messages: Vec<PooledMessage<'a>>,
    pub enums: Vec<PooledEnum<'a>>,
    pub extensions: Vec<PooledExtension<'a>>,
}

impl<'a> Pool<'a> {
    /// Collects the declarations. Fails if a file has a name twice, or one that exceeds a limit.
    pub fn new(files: &'a [ParsedFile]) -> Result<Self, Fault> {
        let mut pool = Self {
            files,
            scopes: Scopes::new(),
            root: Origin { file: 0, scope: 0 },
            messages: Vec::new(),
            enums: Vec::new(),
            extensions: Vec::new(),
        };
        for (file, parsed) in files.iter().enumerate() {
            let package = &parsed.tree.package;
            let mut parts = package.text.split_terminator('.');
            let scope = parts.try_fold(0, |scope, part| pool.scopes.enter(scope, part));
            let scope =
                scope.map_err(|reason| Fault::at(package.position, reason).in_file(file))?;
            if file == 0 {
                pool.root.scope = scope;
            }
            pool.add_types(&parsed.tree.types, Origin { file, scope }, None)?;
        }
        Ok(pool)
    }

    fn add_types(
        &mut self,
        types: &'a Types,
        outer: Origin,
        parent: Option<usize>,
    ) -> Result<(), Fault> {
        for tree in &types.messages {
            let (index, is_map_entry) = (self.messages.len(), tree.is_map_entry());
            let origin = self.declare(outer, &tree.name, Symbol::Message(index))?;
            self.messages.push(PooledMessage { tree, origin, parent, is_map_entry });
            self.add_types(&tree.types, origin, Some(index))?;
        }
        for tree in &types.enums {
            let origin = self.declare(outer, &tree.name, Symbol::Enum(self.enums.len()))?;
            let is_closed = self.files[outer.file].features.with_options(&tree.options).is_closed;
            self.enums.push(PooledEnum { tree, origin, is_closed });
        }
        for extend in &types.extends {
            for field in &extend.fields {
                let (extendee, symbol) =
                    (&extend.extendee, Symbol::Extension(self.extensions.len()));
                let scope = self.declare(outer, &field.name, symbol)?.scope;
                self.extensions.push(PooledExtension { field, extendee, origin: outer, scope });
            }
        }
        Ok(())
    }

    fn declare(&mut self, outer: Origin, name: &'a Name, symbol: Symbol) -> Result<Origin, Fault> {
        let fault = |reason| Fault::at(name.position, reason).in_file(outer.file);
        let scope = self.scopes.enter(outer.scope, &name.text).map_err(fault)?;
        self.scopes.declare(scope, outer.file, symbol).map_err(fault)?;
        Ok(Origin { scope, ..outer })
    }

    /// Resolves the keyword of a scalar, or the name of a message or an enum.
    pub fn find_type(&self, name: &str, origin: Origin) -> Option<Type> {
        Scalar::from_keyword(name).map(Type::Scalar).or_else(|| {
            self.find(name, origin, |symbol| match symbol {
                Symbol::Message(index) => Some(Type::Message(index)),
                Symbol::Enum(index) => Some(Type::Enum(index)),
                Symbol::Extension(_) => None,
            })
        })
    }

    pub fn find_message(&self, name: &str, origin: Origin) -> Option<usize> {
        if let Type::Message(index) = self.find_type(name, origin)? { Some(index) } else { None }
    }

    /// Resolves a name among the symbols that `select` accepts.
    pub fn find<T>(
        &self,
        name: &str,
        origin: Origin,
        select: impl Fn(Symbol) -> Option<T>,
    ) -> Option<T> {
        self.scopes.resolve(origin.scope, name, &self.files[origin.file].is_visible, select)
    }

    pub fn field_type(&self, field: &Field, origin: Origin) -> Option<Type> {
        self.find_type(&field.type_name.text, origin)
    }

    pub fn field_features(&self, field: &Field, origin: Origin) -> Features {
        self.files[origin.file].features.of_field(field)
    }

    /// Returns the file and the own scope of a message or an enum.
    pub fn origin_of(&self, kind: Type) -> Option<Origin> {
        match kind {
            Type::Scalar(_) => None,
            Type::Message(index) => Some(self.messages[index].origin),
            Type::Enum(index) => Some(self.enums[index].origin),
        }
    }

    /// Returns the name of a scope, without a leading dot.
    pub fn full_name(&self, origin: Origin) -> &str {
        self.scopes.full_name(origin.scope)
    }

    /// Returns the scope of a message that is declared at `outer`.
    pub fn origin_within(&self, outer: Origin, message: &Message) -> Origin {
        let scope = self.scopes.child(outer.scope, &message.name.text);
        Origin { scope: scope.unwrap_or(outer.scope), ..outer }
    }
}
