//! Extracts code blocks, commands and prose from the project's Markdown files.

use std::path::{Path, PathBuf};

/// The root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// A Markdown file.
pub struct Page {
    /// The path relative to the root.
    pub path: PathBuf,
    pub text: String,
}

/// A fenced code block.
pub struct Block {
    pub language: String,
    pub text: String,
}

/// A command from a `console` block, and the standard output that the page shows for it.
pub struct Example {
    pub command: String,
    pub output: Vec<String>,
}

impl Page {
    pub fn read(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        let text = std::fs::read_to_string(root().join(&path)).unwrap();
        Self { path, text }
    }

    pub fn all() -> Vec<Self> {
        let mut pages = Vec::new();
        let mut folders = ["", "benches", "docs"].map(PathBuf::from).to_vec();
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(root().join(&folder)).unwrap() {
                let path = folder.join(entry.unwrap().file_name());
                if path.extension().is_some_and(|extension| extension == "md") {
                    pages.push(Self::read(path));
                } else if folder.starts_with("docs") && root().join(&path).is_dir() {
                    folders.push(path);
                }
            }
        }
        pages
    }

    /// The text outside code blocks.
    pub fn prose(&self) -> String {
        self.text.split("```").step_by(2).collect()
    }

    pub fn blocks(&self) -> Vec<Block> {
        let fenced = self.text.split("```").skip(1).step_by(2);
        fenced
            .map(|block| {
                let (language, text) = block.split_once('\n').unwrap();
                Block { language: language.to_owned(), text: text.replace("\\\n", " ") }
            })
            .collect()
    }

    pub fn examples(&self) -> Vec<Example> {
        let mut examples: Vec<Example> = Vec::new();
        for block in self.blocks().iter().filter(|block| block.language == "console") {
            for line in block.text.lines() {
                match line.strip_prefix("$ ") {
                    Some(command) => {
                        examples.push(Example { command: command.to_owned(), output: Vec::new() });
                    }
                    None => examples.last_mut().unwrap().output.push(line.to_owned()),
                }
            }
        }
        examples
    }
}

/// The contents of the inline code spans in a text.
pub fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Splits a line of shell code into words, and removes quotes and a trailing comment.
pub fn shell_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    for character in line.chars() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (None, '\'' | '"') => quote = Some(character),
            (None, '#') if word.is_empty() => break,
            (None, ' ' | '\n') => words.push(std::mem::take(&mut word)),
            (None, ';' | ')') => words.extend([std::mem::take(&mut word), ";".to_owned()]),
            _ => word.push(character),
        }
    }
    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}
