//! A parsed JSON text, as a flat list of tokens.
//!
//! Every record of a validated topic is parsed into one, so it allocates nothing for each value.
//! Numbers keep their digits and objects their order, and an object may repeat a name.

use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

/// A value or a name. The tokens of the items, or of names and values in turn, follow their parent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token {
    pub kind: Kind,
    /// Whether the text is in [`Document::unescaped`].
    pub is_escaped: bool,
    /// The position of the text. In an array or an object, the number of children.
    pub start: u32,
    /// The end of the text. In an array or an object, the index after the last token inside.
    pub end: u32,
}

#[derive(Debug)]
pub struct Document<'a> {
    pub(super) text: Cow<'a, str>,
    /// The contents of the strings that have escapes.
    pub(super) unescaped: String,
    pub(super) tokens: Vec<Token>,
}

impl Document<'_> {
    pub fn root(&self) -> Value<'_> {
        self.value(0)
    }

    /// Returns the value with this [`Value::index`].
    pub fn value(&self, index: u32) -> Value<'_> {
        Value { document: self, index }
    }

    /// Returns all values and names, in the order of the text.
    pub fn values(&self) -> impl ExactSizeIterator<Item = Value<'_>> {
        (0..self.tokens.len() as u32).map(|index| self.value(index))
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn into_owned(self) -> Document<'static> {
        let Self { text, unescaped, mut tokens } = self;
        tokens.shrink_to_fit();
        Document { text: Cow::Owned(text.into_owned()), unescaped, tokens }
    }

    pub fn memory_bytes(&self) -> usize {
        self.text.len() + self.unescaped.len() + self.tokens.len() * size_of::<Token>()
    }

    /// Returns the steps from the root to the value with this index.
    pub fn path(&self, index: u32) -> Vec<Step<'_>> {
        let (mut steps, mut parent) = (Vec::new(), self.root());
        while let Some((step, child)) = parent.children().find(|it| it.1.contains(index)) {
            steps.push(step);
            parent = child;
        }
        steps
    }
}

/// The way from an array or an object to one of its children.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Step<'a> {
    Index(usize),
    Name(&'a str),
}

#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    document: &'a Document<'a>,
    /// Identifies the value within its document.
    pub index: u32,
}

impl<'a> Value<'a> {
    fn token(self) -> Token {
        self.document.tokens[self.index as usize]
    }

    pub fn kind(self) -> Kind {
        self.token().kind
    }

    pub fn is_scalar(self) -> bool {
        !matches!(self.kind(), Kind::Array | Kind::Object)
    }

    /// Returns the content of a string, or the text of another scalar. Otherwise it is empty.
    pub fn text(self) -> &'a str {
        let Token { is_escaped, start, end, .. } = self.token();
        let text: &'a str = if is_escaped { &self.document.unescaped } else { &self.document.text };
        if self.is_scalar() { &text[start as usize..end as usize] } else { "" }
    }

    pub fn string(self) -> Option<&'a str> {
        (self.kind() == Kind::String).then(|| self.text())
    }

    pub fn boolean(self) -> Option<bool> {
        (self.kind() == Kind::Boolean).then(|| self.text() == "true")
    }

    /// Returns the number of items or members.
    pub fn count(self) -> usize {
        if self.is_scalar() { 0 } else { self.token().start as usize }
    }

    /// Returns the items of an array; nothing for another value.
    pub fn items(self) -> impl Iterator<Item = Self> {
        self.tokens_inside(Kind::Array)
    }

    /// Returns the members of an object; nothing for another value.
    pub fn members(self) -> impl Iterator<Item = (&'a str, Self)> {
        self.entries().map(|(name, value)| (name.text(), value))
    }

    /// Returns the members of an object, with their names as string values.
    pub fn entries(self) -> impl Iterator<Item = (Self, Self)> {
        let mut tokens = self.tokens_inside(Kind::Object);
        std::iter::from_fn(move || Some((tokens.next()?, tokens.next()?)))
    }

    pub fn children(self) -> impl Iterator<Item = (Step<'a>, Self)> {
        let items = self.items().enumerate().map(|(index, item)| (Step::Index(index), item));
        items.chain(self.members().map(|(name, value)| (Step::Name(name), value)))
    }

    /// Searches the members one by one.
    pub fn member(self, wanted: &str) -> Option<Self> {
        self.members().find_map(|(name, value)| (name == wanted).then_some(value))
    }

    /// Returns whether it has fewer than about this many bytes, in at most that many steps.
    pub fn is_smaller_than(self, bytes: usize) -> bool {
        let mut total = 0;
        (self.index..self.end()).all(|index| {
            total += self.document.value(index).text().len() + 2;
            total < bytes
        })
    }

    fn contains(self, index: u32) -> bool {
        (self.index..self.end()).contains(&index)
    }

    /// Returns the index after the last of its tokens.
    fn end(self) -> u32 {
        if self.is_scalar() { self.index + 1 } else { self.token().end }
    }

    fn tokens_inside(self, kind: Kind) -> impl Iterator<Item = Self> {
        let end = if self.kind() == kind { self.end() } else { 0 };
        let mut index = self.index + 1;
        std::iter::from_fn(move || {
            let child = (index < end).then(|| self.document.value(index))?;
            index = child.end();
            Some(child)
        })
    }
}
