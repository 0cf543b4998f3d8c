//! The nodes of a schema while it is compiled, and what URIs and anchors lead to.

use std::collections::{BTreeMap, HashMap, VecDeque};

use percent_encoding::percent_decode_str;

use super::model::{Ignored, Node, NodeId, SchemaFile, Types};
use super::pattern::{PatternId, Patterns};
use super::uri;
use crate::decode_failure::DecodeFailure;
use crate::json::{Step, Value};
use crate::language::MAX_WARNINGS;

const MAX_NODES: usize = 50_000;
const MAX_URI_BYTES: usize = 2_000;
/// The maximum size of all resolved URIs, each of which repeats its base.
const MAX_TOTAL_URI_BYTES: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    /// Recognizes the URI of a meta-schema, with either scheme.
    pub fn from_uri(text: &str) -> Option<Self> {
        let (_, address) = uri::split_fragment(text).0.split_once("://")?;
        let path = address.strip_prefix("json-schema.org/")?;
        let (name, _) = path.split_once("/schema").or_else(|| path.split_once("/meta/"))?;
        Some(match name {
            "draft-04" => Self::V4,
            "draft-06" => Self::V6,
            "draft-07" => Self::V7,
            "draft/2019-09" => Self::V2019,
            "draft/2020-12" => Self::V2020,
            _ => return None,
        })
    }

    pub fn name(self) -> &'static str {
        ["4", "6", "7", "2019-09", "2020-12"][self as usize]
    }
}

/// A file, or a subschema with an `$id`.
pub struct Resource<'a> {
    pub uri: String,
    pub draft: Draft,
    pub root: NodeId,
    pub anchors: HashMap<&'a str, NodeId>,
    pub dynamic_anchors: BTreeMap<Box<str>, NodeId>,
}

/// A reference that has not been resolved yet.
pub struct Link<'a> {
    pub from: NodeId,
    pub target: &'a str,
    pub is_dynamic: bool,
}

#[derive(Default)]
pub struct Graph<'a> {
    pub files: &'a [SchemaFile],
    pub nodes: Vec<Node>,
    /// The nodes whose keywords have not been read yet.
    pub unread: VecDeque<NodeId>,
    pub links: VecDeque<Link<'a>>,
    pub resources: Vec<Resource<'a>>,
    pub patterns: Patterns,
    pub annotation_fault: Option<DecodeFailure>,
    pub ignored: Vec<(NodeId, Ignored)>,
    pattern_ids: HashMap<&'a str, PatternId>,
    /// By file and value.
    node_ids: HashMap<(usize, u32), NodeId>,
    /// The resource that a URI means in one file, or in any. Two files may reference different
    /// versions of a third.
    uris: HashMap<(Option<usize>, String), usize>,
    uri_bytes: usize,
    /// The children of the values that pointers have passed, by file and value.
    children: HashMap<(usize, u32), HashMap<Step<'a>, Value<'a>>>,
}

impl<'a> Graph<'a> {
    pub fn new(files: &'a [SchemaFile]) -> Self {
        Self { files, ..Self::default() }
    }

    pub fn value_of(&self, node: NodeId) -> Value<'a> {
        let Node { file, value, .. } = self.nodes[node];
        self.files[file].document.value(value)
    }

    pub fn path(&self, node: NodeId) -> String {
        let Node { file, value, .. } = self.nodes[node];
        self.files[file].path(value)
    }

    /// Adds the root of a file, and returns it.
    pub fn add_file(
        &mut self,
        file: usize,
        uri: String,
        draft: Draft,
    ) -> Result<NodeId, DecodeFailure> {
        let root = self.add(Node { file, ..Node::default() })?;
        self.node_ids.insert((file, 0), root);
        self.unread.push_back(root);
        self.start_resource(root, uri, draft)?;
        Ok(root)
    }

    /// Returns the node for a value that is inside `parent`.
    pub fn subschema(&mut self, parent: NodeId, value: Value<'_>) -> Result<NodeId, DecodeFailure> {
        let Node { file, resource, .. } = self.nodes[parent];
        if let Some(known) = self.node_ids.get(&(file, value.index)) {
            return Ok(*known);
        }
        let node = self.add(Node { file, value: value.index, resource, ..Node::default() })?;
        self.node_ids.insert((file, value.index), node);
        self.unread.push_back(node);
        Ok(node)
    }

    fn add(&mut self, node: Node) -> Result<NodeId, DecodeFailure> {
        if self.nodes.len() == MAX_NODES {
            return Err(format!("it has more than {MAX_NODES} subschemas").into());
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    pub fn start_resource(
        &mut self,
        root: NodeId,
        uri: String,
        draft: Draft,
    ) -> Result<(), DecodeFailure> {
        self.nodes[root].resource = self.resources.len();
        let (unnamed, anchors, dynamic_anchors) = Default::default();
        self.resources.push(Resource { uri: unnamed, draft, root, anchors, dynamic_anchors });
        self.set_uri(root, uri)
    }

    /// Sets the base of the resource with this root. An earlier URI still leads to it.
    pub fn set_uri(&mut self, root: NodeId, uri: String) -> Result<(), DecodeFailure> {
        if uri.len() > MAX_URI_BYTES {
            let path = self.path(root);
            return Err(format!("the URI of {path} has more than {MAX_URI_BYTES} bytes").into());
        }
        self.uri_bytes += uri.len();
        if self.uri_bytes > MAX_TOTAL_URI_BYTES {
            return Err(format!("its URIs have more than {MAX_TOTAL_URI_BYTES} bytes").into());
        }
        self.name(Some(self.nodes[root].file), uri.clone(), root);
        self.name(None, uri.clone(), root);
        self.resource(root).uri = uri;
        Ok(())
    }

    /// Lets a URI mean the resource of `node`. If it has a meaning, it keeps that.
    pub fn name(&mut self, file: Option<usize>, uri: String, node: NodeId) {
        self.uris.entry((file, uri)).or_insert(self.nodes[node].resource);
    }

    pub fn resource(&mut self, node: NodeId) -> &mut Resource<'a> {
        &mut self.resources[self.nodes[node].resource]
    }

    pub fn ignore(&mut self, node: NodeId, rule: Ignored) {
        if self.ignored.len() <= MAX_WARNINGS {
            self.ignored.push((node, rule));
        }
    }

    pub fn pattern(&mut self, text: &'a str) -> PatternId {
        *self.pattern_ids.entry(text).or_insert_with(|| {
            self.patterns.texts.push(text.into());
            self.patterns.texts.len() - 1
        })
    }

    /// Returns the target of a reference, or `None` if there is none.
    pub fn resolve(&mut self, from: NodeId, target: &str) -> Result<Option<NodeId>, DecodeFailure> {
        let (address, fragment) = uri::split_fragment(target);
        let Node { file, value, mut resource, .. } = self.nodes[from];
        if !address.is_empty() {
            let absolute = uri::resolve(&self.resources[resource].uri, address);
            let keys = [(Some(file), &*absolute), (Some(file), address), (None, &*absolute)];
            match keys.iter().find_map(|(file, uri)| self.uris.get(&(*file, (*uri).to_owned()))) {
                Some(found) => resource = *found,
                None if Draft::from_uri(&absolute).is_none() => return Ok(None),
                // A meta-schema only demands that the value looks like a schema.
                None => {
                    self.ignore(from, Ignored::MetaSchema);
                    let any_schema = Types::OBJECT | Types::BOOLEAN;
                    let types = if fragment.is_empty() { any_schema } else { Types::ALL };
                    let node = Node { file, value, resource, types, ..Node::default() };
                    return self.add(node).map(Some);
                }
            }
        }
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let Resource { root, anchors, .. } = &self.resources[resource];
        match fragment.strip_prefix('/') {
            Some(pointer) => self.follow(*root, pointer),
            None if fragment.is_empty() => Ok(Some(*root)),
            None => Ok(anchors.get(&*fragment).copied()),
        }
    }

    /// Follows a JSON Pointer. It may lead into an unknown keyword, such as `components`.
    fn follow(&mut self, root: NodeId, pointer: &str) -> Result<Option<NodeId>, DecodeFailure> {
        let (file, mut parent, mut value) = (self.nodes[root].file, root, self.value_of(root));
        for part in pointer.split('/') {
            let name = part.replace("~1", "/").replace("~0", "~");
            let entry = self.children.entry((file, value.index));
            let children: &HashMap<_, _> = entry.or_insert_with(|| value.children().collect());
            let by_index = || children.get(&Step::Index(name.parse().ok()?));
            let Some(child) = children.get(&Step::Name(&name)).or_else(by_index) else {
                return Ok(None);
            };
            value = *child;
            parent = self.node_ids.get(&(file, value.index)).copied().unwrap_or(parent);
        }
        self.subschema(parent, value).map(Some)
    }
}
