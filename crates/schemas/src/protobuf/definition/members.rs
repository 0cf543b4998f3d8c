//! Finds the fields of a message and the values of an enum, by name or by number. Each index is
//! built when it is first needed.

use std::cell::OnceCell;
use std::collections::HashMap;

use crate::protobuf::features::Presence;
use crate::protobuf::pool::{Origin, Pool, Type};
use crate::protobuf::scopes::{ScopeIndex, Symbol};
use crate::protobuf::syntax::tree::{Field, FieldForm, Label, NamePart};

/// The field `uninterpreted_option`, which the options of every declaration have.
pub const UNINTERPRETED: u32 = 999;

/// What an option applies to.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

/// A field or an extension of a message.
pub struct Member<'a> {
    /// For an extension, its full name.
    pub name: &'a str,
    pub number: u32,
    pub kind: Type,
    /// Its index among the extensions of the pool.
    pub extension: Option<usize>,
    pub is_repeated: bool,
    pub is_delimited: bool,
    pub presence: Presence,
    /// Whether compilers leave it out of descriptors.
    pub is_source_only: bool,
}

#[derive(Default)]
struct MessageIndex<'a> {
    members: HashMap<u32, Member<'a>>,
    numbers: HashMap<&'a str, u32>,
}

#[derive(Default)]
pub struct EnumIndex<'a> {
    pub numbers: HashMap<&'a str, i32>,
    pub names: HashMap<i32, &'a str>,
}

pub struct Members<'a> {
    pub pool: &'a Pool<'a>,
    /// The extensions of each message, by its scope: files may import different versions of it.
    extensions: HashMap<ScopeIndex, Vec<usize>>,
    messages: Vec<OnceCell<MessageIndex<'a>>>,
    enums: Vec<OnceCell<EnumIndex<'a>>>,
}

impl<'a> Members<'a> {
    pub fn new(pool: &'a Pool<'a>) -> Self {
        let mut extensions: HashMap<_, Vec<_>> = HashMap::new();
        // Of two extensions with one number, that of an imported file wins.
        for is_visible in [true, false] {
            for (index, extension) in pool.extensions.iter().enumerate() {
                if pool.files[0].is_visible[extension.origin.file] == is_visible
                    && let Some(found) =
                        pool.find_message(&extension.extendee.text, extension.origin)
                {
                    extensions.entry(pool.messages[found].origin.scope).or_default().push(index);
                }
            }
        }
        let messages = pool.messages.iter().map(|_| OnceCell::new()).collect();
        let enums = pool.enums.iter().map(|_| OnceCell::new()).collect();
        Self { pool, extensions, messages, enums }
    }

    /// Returns the message that declares the options of a target.
    pub fn options_of(&self, target: Target) -> Option<usize> {
        self.pool.find_message(&format!(".google.protobuf.{target:?}Options"), self.pool.root)
    }

    pub fn by_number(&self, message: usize, number: u32) -> Option<&Member<'a>> {
        self.message(message).members.get(&number)
    }

    /// Finds a member. The name of an extension is resolved from `origin`.
    pub fn by_name(&self, message: usize, name: &NamePart, origin: Origin) -> Option<&Member<'a>> {
        if !name.is_extension {
            return self.by_number(message, *self.message(message).numbers.get(&*name.text)?);
        }
        self.pool.find(&name.text, origin, |symbol| {
            let Symbol::Extension(index) = symbol else { return None };
            let number = self.pool.extensions[index].field.number.cast_unsigned();
            self.by_number(message, number).filter(|member| member.extension == Some(index))
        })
    }

    pub fn enumeration(&self, index: usize) -> &EnumIndex<'a> {
        self.enums[index].get_or_init(|| {
            let mut values = EnumIndex::default();
            for value in &self.pool.enums[index].tree.values {
                values.numbers.insert(&value.name.text, value.number);
                values.names.entry(value.number).or_insert(&value.name.text);
            }
            values
        })
    }

    fn message(&self, message: usize) -> &MessageIndex<'a> {
        self.messages[message].get_or_init(|| {
            let (pool, mut index) = (self.pool, MessageIndex::default());
            let (tree, origin) = (pool.messages[message].tree, pool.messages[message].origin);
            for field in &tree.fields {
                let Some(member) = member(pool, field, origin) else { continue };
                index.numbers.insert(member.name, member.number);
                if let FieldForm::Group(group) = field.form {
                    index.numbers.insert(&tree.types.messages[group].name.text, member.number);
                }
                index.members.entry(member.number).or_insert(member);
            }
            for position in self.extensions.get(&origin.scope).into_iter().flatten() {
                let declared = &pool.extensions[*position];
                if let Some(member) = member(pool, declared.field, declared.origin) {
                    let (name, extension) =
                        (pool.scopes.full_name(declared.scope), Some(*position));
                    let member = Member { name, extension, presence: Presence::Explicit, ..member };
                    index.members.entry(member.number).or_insert(member);
                }
            }
            index
        })
    }
}

fn member<'a>(pool: &Pool<'_>, field: &'a Field, origin: Origin) -> Option<Member<'a>> {
    let (kind, features) = (pool.field_type(field, origin)?, pool.field_features(field, origin));
    let is_plain_message = matches!(kind, Type::Message(it) if !pool.messages[it].is_map_entry);
    let mut settings = field.options.settings.iter();
    Some(Member {
        name: &field.name.text,
        number: u32::try_from(field.number).ok().filter(|number| *number > 0)?,
        kind,
        extension: None,
        is_repeated: field.label == Label::Repeated,
        is_delimited: features.is_delimited && is_plain_message,
        presence: features.presence,
        is_source_only: settings
            .any(|it| it.is("retention") && it.value.word() == Some("RETENTION_SOURCE")),
    })
}
