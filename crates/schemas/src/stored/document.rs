//! The metadata and the rules of a schema, which a registry keeps and only clients interpret.

use std::sync::OnceLock;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

/// A JSON object. Two are equal if they differ only in the order of keys and in default values,
/// which some clients write and others omit.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Document {
    json: Box<RawValue>,
    /// Set by the first comparison, so that further ones parse nothing.
    #[serde(skip)]
    digest: OnceLock<[u8; 16]>,
}

impl Document {
    /// Creates a document without the members that are null.
    pub fn new(mut value: Value) -> Self {
        remove_members(&mut value, &Value::is_null);
        Self { json: to_raw_value(&value).unwrap_or_default(), digest: OnceLock::new() }
    }

    pub fn json(&self) -> &str {
        self.json.get()
    }

    /// Returns `None` if it does not have the form of `T`.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(self.json()).ok()
    }

    /// Returns a property of metadata.
    pub fn property(&self, name: &str) -> Option<String> {
        Some(self.read::<Value>()?.get("properties")?.get(name)?.as_str()?.to_owned())
    }

    /// Whether metadata has all these properties, by name and value.
    pub(crate) fn has_properties(&self, wanted: &[(String, String)]) -> bool {
        let value: Value = self.read().unwrap_or_default();
        wanted.iter().all(|(name, text)| value["properties"][name] == *text)
    }

    /// Returns a hash that equal documents share.
    pub(crate) fn digest(&self) -> &[u8; 16] {
        self.digest.get_or_init(|| {
            let plain = self.without_defaults().map(|value| value.to_string());
            md5::compute(plain.as_deref().unwrap_or(self.json()).as_bytes()).0
        })
    }

    /// Combines documents. A later one replaces the properties and rules of the same name.
    pub(crate) fn merged(layers: [Option<&Self>; 3]) -> Option<Self> {
        layers.into_iter().flatten().cloned().reduce(|below, above| {
            let mut value: Value = below.read().unwrap_or_default();
            merge(&mut value, above.read().unwrap_or_default());
            Self::new(value)
        })
    }

    fn without_defaults(&self) -> Option<Value> {
        let mut value: Value = self.read()?;
        remove_members(&mut value, &|member| match member {
            Value::Null | Value::Bool(false) => true,
            Value::Array(items) => items.is_empty(),
            Value::Object(members) => members.is_empty(),
            _ => false,
        });
        value.sort_all_objects();
        Some(value)
    }
}

impl PartialEq for Document {
    fn eq(&self, other: &Self) -> bool {
        self.json() == other.json() || self.digest() == other.digest()
    }
}

/// The JSON parser limits the depth of this recursion, and of the next.
fn remove_members(value: &mut Value, is_removed: &dyn Fn(&Value) -> bool) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| remove_members(item, is_removed)),
        Value::Object(members) => members.retain(|_, member| {
            remove_members(member, is_removed);
            !is_removed(member)
        }),
        _ => {}
    }
}

fn merge(below: &mut Value, above: Value) {
    match (below, above) {
        (_, Value::Null) => {}
        (Value::Object(below), Value::Object(above)) => {
            for (name, member) in above {
                merge(below.entry(name).or_insert(Value::Null), member);
            }
        }
        (Value::Array(below), Value::Array(above)) => {
            let name = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced: std::collections::HashSet<String> = above.iter().map(name).collect();
            below.retain(|item| !replaced.contains(&name(item)));
            below.extend(above);
        }
        (below, above) => *below = above,
    }
}
