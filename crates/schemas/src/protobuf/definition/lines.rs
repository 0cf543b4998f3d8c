//! The indentation and the blank lines of a printed file, and the text of its options.

use crate::protobuf::syntax::literals::quote;
use crate::protobuf::syntax::tree::{NamePart, Options, Setting, Syntax, Value};

/// Deeper lines are not indented further, which bounds the size of the text.
const MAX_INDENT_LEVELS: usize = 24;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    AsDeclared,
    /// Nested messages always follow the fields, as they do when Java's client prints a schema.
    Normalized,
}

/// Prints the fields of a message value without braces around them.
pub fn print_aggregate(entries: &[(NamePart, Value)]) -> String {
    let mut printer = Printer::new(Syntax::Unstated, Layout::AsDeclared);
    printer.separated(entries, Printer::entry);
    printer.out
}

pub struct Printer {
    pub out: String,
    pub syntax: Syntax,
    pub layout: Layout,
    depth: usize,
    /// Whether a blank line precedes the next statement, unless it is the first of its block.
    pub starts_section: bool,
}

impl Printer {
    pub fn new(syntax: Syntax, layout: Layout) -> Self {
        Self { out: String::new(), syntax, layout, depth: 0, starts_section: false }
    }

    pub fn option_statements(&mut self, options: &Options) {
        for setting in &options.settings {
            self.start(&["option "]);
            self.setting(setting);
            self.out += ";\n";
        }
    }

    pub fn bracketed_options(&mut self, options: &Options, special: &[Setting]) {
        let settings: Vec<&Setting> = options.settings.iter().chain(special).collect();
        match settings.as_slice() {
            [] => {}
            [only] => {
                self.out += " [";
                self.setting(only);
                self.out += "]";
            }
            all => self.enclosed([" [", "]"], all, |printer, setting| printer.setting(setting)),
        }
    }

    fn setting(&mut self, setting: &Setting) {
        for (index, part) in setting.name.iter().enumerate() {
            let [open, close] = if part.is_extension { ["(", ")"] } else { ["", ""] };
            self.write(&[if index == 0 { "" } else { "." }, open, &part.text, close]);
        }
        self.out += " = ";
        self.value(&setting.value);
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Word(word) => self.out += word,
            Value::Text(bytes) => self.out += &quote(bytes),
            Value::Message(entries) => self.enclosed(["{", "}"], entries, Self::entry),
            Value::List(items) => self.enclosed(["[", "]"], items, Self::value),
        }
    }

    fn entry(&mut self, (name, value): &(NamePart, Value)) {
        let [open, close] = if name.is_extension { ["[", "]"] } else { ["", ""] };
        self.write(&[open, &name.text, close, ": "]);
        self.value(value);
    }

    fn enclosed<T>(&mut self, [open, close]: [&str; 2], items: &[T], print: fn(&mut Self, &T)) {
        self.write(&[open, "\n"]);
        self.depth += 1;
        self.separated(items, print);
        self.depth -= 1;
        self.indent();
        self.out += close;
    }

    /// Prints each item on a line of its own, with commas between them.
    fn separated<T>(&mut self, items: &[T], print: fn(&mut Self, &T)) {
        for (index, item) in items.iter().enumerate() {
            self.indent();
            print(self, item);
            self.out += if index + 1 == items.len() { "\n" } else { ",\n" };
        }
    }

    pub fn section(&mut self) {
        self.starts_section = true;
    }

    /// Starts a statement.
    pub fn start(&mut self, parts: &[&str]) {
        let needs_blank_line = std::mem::take(&mut self.starts_section) && !self.out.is_empty();
        if needs_blank_line || self.out.ends_with('{') {
            self.out.push('\n');
        }
        self.indent();
        self.write(parts);
    }

    pub fn line(&mut self, parts: &[&str]) {
        self.start(parts);
        self.out.push('\n');
    }

    pub fn open(&mut self, parts: &[&str]) {
        self.start(parts);
        self.brace();
    }

    pub fn brace(&mut self) {
        self.out += " {";
        self.depth += 1;
    }

    pub fn close(&mut self, end: &str) {
        self.depth -= 1;
        self.starts_section = false;
        if !self.out.ends_with('{') {
            self.indent();
        }
        self.write(&["}", end]);
    }

    fn indent(&mut self) {
        self.out.extend(std::iter::repeat_n("  ", self.depth.min(MAX_INDENT_LEVELS)));
    }

    pub fn write(&mut self, parts: &[&str]) {
        self.out.extend(parts.iter().copied());
    }
}
