//! Compiles the texts of a schema and its references.

use super::graph::{Draft, Graph, Link};
use super::keywords::read_node;
use super::model::{JsonSchema, Node, NodeId, SchemaFile};
use super::uri;
use crate::decode_failure::DecodeFailure;
use crate::json::{Document, Style, Value, abbreviate};
use crate::sources::{MAX_BYTES, Source};

/// The maximum number of JSON values and names in a schema including its references.
const MAX_TOKENS: usize = 400_000;

impl JsonSchema {
    /// Compiles the first of `sources`. It has draft 7 unless `$schema` names another known draft,
    /// and a referenced schema has the draft of the one that references it.
    pub fn parse(sources: &[Source]) -> Result<Self, DecodeFailure> {
        let files = parse_files(sources)?;
        let mut graph = Graph::new(&files);
        add_files(&mut graph, sources)?;
        while let Some(link) = graph.links.pop_front() {
            resolve(&mut graph, &link)?;
        }
        let Graph { mut nodes, resources, patterns, annotation_fault, ignored, .. } = graph;
        nodes.shrink_to_fit();
        let has_dynamic_anchors = resources.iter().any(|it| !it.dynamic_anchors.is_empty());
        let dynamic_anchors = resources.into_iter().map(|it| it.dynamic_anchors).collect();
        let has_unevaluated = nodes.iter().any(Node::has_unevaluated);
        Ok(Self {
            files,
            nodes,
            patterns,
            annotation_fault,
            ignored,
            dynamic_anchors,
            has_dynamic_anchors,
            has_unevaluated,
        })
    }
}

fn parse_files(sources: &[Source]) -> Result<Vec<SchemaFile>, DecodeFailure> {
    if sources.is_empty() {
        return Err("there is no schema".into());
    }
    if sources.iter().map(|source| source.text.len()).sum::<usize>() > MAX_BYTES {
        return Err(format!("it has more than {MAX_BYTES} bytes").into());
    }
    let (mut files, mut tokens) = (Vec::new(), 0);
    for (index, source) in sources.iter().enumerate() {
        let mut references = sources.iter().flat_map(|source| &source.references);
        let name = references.find(|it| it.1 == index && index > 0).map_or("", |it| &it.0);
        let given = Document::parse(source.text.trim_start_matches('\u{feff}'));
        let given = given.map_err(|error| match index {
            0 => error,
            _ => format!("in the reference {:?}, {error}", abbreviate(name)).into(),
        })?;
        tokens += given.values().len();
        if tokens > MAX_TOKENS {
            return Err(format!("it has more than {MAX_TOKENS} values and names").into());
        }
        let document = Document::parse(&given.root().to_json(Style::AsGiven))?.into_owned();
        files.push(SchemaFile { name: name.to_owned(), document });
    }
    Ok(files)
}

/// Reads the schema and all that it references, and names those as their references do.
fn add_files(graph: &mut Graph<'_>, sources: &[Source]) -> Result<(), DecodeFailure> {
    let mut roots = vec![None; sources.len()];
    let first = add_file(graph, 0, String::new(), Draft::V7)?;
    roots[0] = Some(first);
    let mut pending = vec![(0, first)];
    while let Some((file, root)) = pending.pop() {
        for (name, index) in &sources[file].references {
            let (name, _) = uri::split_fragment(name);
            let referring = graph.resource(root);
            let (absolute, draft) = (uri::resolve(&referring.uri, name), referring.draft);
            let slot = roots.get_mut(*index).ok_or("a referenced schema is missing")?;
            let target = match *slot {
                Some(target) => target,
                None => {
                    let target = add_file(graph, *index, absolute.clone(), draft)?;
                    pending.push((*index, target));
                    *slot.insert(target)
                }
            };
            graph.name(Some(file), absolute, target);
            graph.name(Some(file), name.to_owned(), target);
        }
    }
    Ok(())
}

fn add_file(
    graph: &mut Graph<'_>,
    file: usize,
    uri: String,
    default: Draft,
) -> Result<NodeId, DecodeFailure> {
    let declared = graph.files[file].document.root().member("$schema").and_then(Value::string);
    let root = graph.add_file(file, uri, declared.and_then(Draft::from_uri).unwrap_or(default))?;
    read_new_nodes(graph)?;
    Ok(root)
}

fn read_new_nodes(graph: &mut Graph<'_>) -> Result<(), DecodeFailure> {
    while let Some(node) = graph.unread.pop_front() {
        read_node(graph, node)?;
    }
    Ok(())
}

fn resolve(graph: &mut Graph<'_>, link: &Link<'_>) -> Result<(), DecodeFailure> {
    let (address, anchor) = uri::split_fragment(link.target);
    let Some(target) = graph.resolve(link.from, link.target)? else {
        let (target, path) = (abbreviate(link.target), graph.path(link.from));
        let hint = if address.is_empty() { "" } else { " (URLs are not fetched: add a reference)" };
        return Err(format!("the target {target:?} of the $ref at {path} is missing{hint}").into());
    };
    read_new_nodes(graph)?;
    if link.is_dynamic {
        let has_anchor = graph.resource(target).dynamic_anchors.get(anchor) == Some(&target);
        let logic = graph.nodes[link.from].logic.get_or_insert_default();
        logic.dynamic_reference = Some((target, has_anchor.then(|| anchor.into())));
    } else {
        graph.nodes[link.from].reference = Some(target);
    }
    Ok(())
}
