//! Parses the files of a schema with `protox`, and resolves their imports.

use std::collections::HashMap;

use prost_types::FileDescriptorProto;

use super::built_in;
use super::outline::{MAX_TOKENS, Outline};
use crate::decode_failure::DecodeFailure;
use crate::sources::Source;

#[derive(Debug)]
pub struct ParsedFile {
    pub descriptor: FileDescriptorProto,
    pub is_edition: bool,
    /// The indexes of the files that it imports, and whether it does so publicly.
    imports: Vec<(usize, bool)>,
}

/// Parses the sources, and then the built-in files that they import. An unknown import is no error:
/// most declare only options, as protovalidate's file does.
pub fn parse(sources: &[Source]) -> Result<Vec<ParsedFile>, DecodeFailure> {
    let mut texts: Vec<&str> = sources.iter().map(|source| source.text.as_str()).collect();
    let mut paths: HashMap<&str, usize> = sources.iter().rev().flat_map(references).collect();
    let (mut files, mut tokens_left) = (Vec::new(), MAX_TOKENS);
    while let Some(text) = texts.get(files.len()).copied() {
        let outline = Outline::of(text, &mut tokens_left)?;
        // Two files may import different versions under one path.
        let own: HashMap<_, _> =
            sources.get(files.len()).into_iter().flat_map(references).collect();
        let mut find = |path: &str| {
            if let Some(index) = own.get(path).or_else(|| paths.get(path)) {
                return Some(*index);
            }
            let (path, text) = built_in::find(path)?;
            Some(*paths.entry(path).or_insert_with(|| {
                texts.push(text);
                texts.len() - 1
            }))
        };
        let mut imports = Vec::new();
        for import in &outline.imports {
            imports.extend(find(import.path).map(|index| (index, import.is_public)));
            if import.path == built_in::ANY {
                for path in built_in::KNOWN_TO_ANY {
                    find(path);
                }
            }
        }
        imports.sort_unstable();
        imports.dedup();
        let descriptor = parse_outline(&outline.text)?;
        files.push(ParsedFile { descriptor, is_edition: outline.is_edition, imports });
    }
    Ok(files)
}

fn references(source: &Source) -> impl Iterator<Item = (&str, usize)> {
    source.references.iter().map(|(name, index)| (name.as_str(), *index))
}

fn parse_outline(text: &str) -> Result<FileDescriptorProto, DecodeFailure> {
    match protox_parse::parse("", text) {
        Ok(file) => Ok(FileDescriptorProto { source_code_info: None, ..file }),
        Err(error) => {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or(text);
            let line = before.matches('\n').count() + 1;
            Err(format!("line {line} of the schema is not valid Protobuf: {error}").into())
        }
    }
}

/// Returns, for each file, whether the file at `index` may use its types.
pub fn visible_from(files: &[ParsedFile], index: usize) -> Vec<bool> {
    let mut is_visible = vec![false; files.len()];
    let mut pending = vec![index];
    while let Some(next) = pending.pop() {
        if !std::mem::replace(&mut is_visible[next], true) {
            let imports = files[next].imports.iter();
            let passed_on = imports.filter(|(_, is_public)| *is_public || next == index);
            pending.extend(passed_on.map(|(file, _)| *file));
        }
    }
    is_visible
}
