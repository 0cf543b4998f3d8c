//! The registry's data, and how it is stored in the metadata.
//!
//! It is the private resource [`TRUST`]. Values are JSON.
//!
//! | key | value |
//! | --- | --- |
//! | `ca` | [`CaState`] |
//! | `node.ID` | [`NodeEntry`] |
//! | `token.HASH` | [`JoinTokenEntry`] |
//! | `revoked.KEY` | the id of the node that had the key |

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use milena_protocol::metadata_record::MetadataRecord;
use serde::{Deserialize, Serialize};

use crate::metadata::image::{ConfigOverrides, MetadataImage};
use crate::metadata::private::{TRUST, UnreadableEntry, to_json};

/// The CA, the nodes and the join tokens of a secure cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustRegistry {
    /// `None` while the cluster admits Apache Kafka, and in clusters without `--secure`.
    pub ca: Option<CaState>,
    /// The nodes by id.
    pub nodes: BTreeMap<i32, NodeEntry>,
    /// Join tokens by the hash of their secret. Used ones are kept until they expire.
    pub tokens: BTreeMap<String, JoinTokenEntry>,
    /// The key fingerprints of removed nodes, with their node ids.
    pub revoked: BTreeMap<String, i32>,
    /// The keys of the entries that cannot be read. Such a node or token is not accepted.
    unreadable: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaCertificate {
    /// 1 for the cluster's first CA; each later one has a higher number.
    pub generation: u32,
    /// The self-signed certificate, in PEM.
    pub certificate: String,
    /// What follows a node's certificate in a TLS handshake, in PEM: this CA as signed by its
    /// predecessor, and so on.
    pub chain: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RotationStage {
    /// One CA is trusted.
    Stable,
    /// Nodes learn to trust the new CA, and voters fetch its key. The previous CA signs.
    Distributing,
    /// Nodes replace their keys, and the new CA signs. Both CAs are trusted.
    Reissuing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaState {
    /// Increases with every change.
    pub revision: u64,
    pub newest: CaCertificate,
    /// The CA that a rotation in progress replaces.
    pub previous: Option<CaCertificate>,
    pub stage: RotationStage,
    /// Whether the rotation waits until an operator confirms that clients trust the newest CA.
    pub waits_for_clients: bool,
    /// Whether the certificate that all nodes shared before they had their own is accepted.
    pub accepts_shared_identity: bool,
    /// Removed nodes that had the key of a trusted CA, with the newest generation that they had.
    pub exposed_by: BTreeMap<i32, u32>,
    /// The fingerprints by which join tokens have named the CAs of this cluster.
    pub fingerprints: BTreeSet<String>,
}

impl CaState {
    pub fn signer(&self) -> &CaCertificate {
        if self.stage == RotationStage::Distributing { self.oldest() } else { &self.newest }
    }

    pub fn oldest(&self) -> &CaCertificate {
        self.previous.as_ref().unwrap_or(&self.newest)
    }

    /// The trusted CAs, newest first.
    pub fn trusted(&self) -> impl Iterator<Item = &CaCertificate> {
        [&self.newest].into_iter().chain(&self.previous)
    }

    /// The certificates of the trusted CAs, as a truststore in PEM.
    pub fn truststore(&self) -> String {
        self.trusted().map(|ca| ca.certificate.as_str()).collect()
    }
}

/// A node that may be part of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeEntry {
    /// The fingerprint of its public key; `None` while it still uses the shared identity.
    pub key: Option<String>,
    /// The key that it is replacing, which is valid until the node confirms the new one.
    pub previous_key: Option<String>,
    /// The generation of the CA that signed when the key was registered.
    pub key_generation: u32,
    pub is_voter: bool,
    /// The newest generation whose CA key it may have received; 0 if none.
    pub granted_generation: u32,
    /// When it joined with a token, in milliseconds since 1970.
    pub joined_at_ms: i64,
    /// What it last reported about its files.
    pub report: NodeReport,
}

/// What a node has on its disk and in use. Generations are 0 for none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// The newest CA that it trusts.
    pub trusted_generation: u32,
    /// The CA that signed its certificate.
    pub certificate_generation: u32,
    /// The newest CA whose key it has.
    pub ca_key_generation: u32,
    /// The fingerprint of its certificate's key.
    pub key: String,
    /// What an operator has to do about its files, in sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JoinTokenEntry {
    /// When it expires, in milliseconds since 1970.
    pub expires_at_ms: i64,
    /// The node through which it was created. Removing that node invalidates it.
    pub created_on: Option<i32>,
    /// The fingerprint of the key that it was used for.
    pub used_for: Option<String>,
    /// The user that created it; `None` if a node did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_by: Option<JoinTokenCreator>,
}

/// The user that created a join token, as ACLs see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenCreator {
    /// Its principal, such as `User:alice`.
    pub principal: String,
    /// The address from which it sent the request.
    pub address: IpAddr,
}

impl TrustRegistry {
    /// The stored form in an image. Images share it for as long as the registry is unchanged.
    pub fn stored(image: &MetadataImage) -> Option<&Arc<ConfigOverrides>> {
        TRUST.stored(image)
    }

    pub fn read(image: &MetadataImage) -> Self {
        let mut registry = Self::default();
        for (key, value) in TRUST.entries(image) {
            if registry.read_entry(key, value).is_none() {
                registry.unreadable.insert(key.to_owned());
            }
        }
        registry
    }

    /// Whether the metadata has a CA that cannot be read.
    pub fn has_unreadable_ca(&self) -> bool {
        self.unreadable.iter().any(|key| key == "ca")
    }

    /// The nodes whose entries cannot be read.
    pub(super) fn unreadable_nodes(&self) -> impl Iterator<Item = i32> {
        self.unreadable.iter().filter_map(|key| key.strip_prefix("node.")?.parse().ok())
    }

    pub(crate) fn list_unreadable(&self, found: &mut Vec<UnreadableEntry>) {
        found.extend(self.unreadable.iter().map(|key| match key.split_once('.') {
            Some(("node", id)) => UnreadableEntry::new(&format!("the identity of node {id}")),
            Some(("token", _)) => UnreadableEntry::new("a join token"),
            Some(("revoked", _)) => UnreadableEntry::new("a revoked key"),
            _ => UnreadableEntry::new("the CA"),
        }));
    }

    fn read_entry(&mut self, key: &str, value: &str) -> Option<()> {
        match key.split_once('.').unwrap_or((key, "")) {
            ("ca", _) => self.ca = Some(serde_json::from_str(value).ok()?),
            ("node", id) => {
                self.nodes.insert(id.parse().ok()?, serde_json::from_str(value).ok()?);
            }
            ("token", hash) => {
                self.tokens.insert(hash.to_owned(), serde_json::from_str(value).ok()?);
            }
            ("revoked", key) => {
                // The key is revoked whichever node had it.
                let node: Option<i32> = value.parse().ok();
                self.revoked.insert(key.to_owned(), node.unwrap_or(0));
                node?;
            }
            _ => {}
        }
        Some(())
    }

    /// Applies `change` to the registry in an image. Returns the records that store the result, and
    /// what `change` returned.
    pub fn decide<A>(
        image: &MetadataImage,
        change: impl FnOnce(&mut Self) -> A,
    ) -> (Vec<MetadataRecord>, A) {
        let before = Self::read(image);
        let mut after = before.clone();
        let outcome = change(&mut after);
        if after.ca != before.ca
            && let Some(ca) = &mut after.ca
        {
            ca.revision += 1;
        }
        let (before, after) = (before.entries(), after.entries());
        let removed = before.keys().filter(|key| !after.contains_key(*key)).map(|key| (key, None));
        let changed = after.iter().filter(|(key, value)| before.get(*key) != Some(*value));
        let changes = removed.chain(changed.map(|(key, value)| (key, Some(value))));
        let records = changes.map(|(key, value)| TRUST.text_record(key, value.map(String::as_str)));
        (records.collect(), outcome)
    }

    fn entries(&self) -> BTreeMap<String, String> {
        let ca = self.ca.iter().map(|ca| ("ca".to_owned(), to_json(ca)));
        let nodes = self.nodes.iter().map(|(id, node)| (format!("node.{id}"), to_json(node)));
        let tokens =
            self.tokens.iter().map(|(hash, token)| (format!("token.{hash}"), to_json(token)));
        let revoked = self.revoked.iter().map(|(key, id)| (format!("revoked.{key}"), to_json(id)));
        ca.chain(nodes).chain(tokens).chain(revoked).collect()
    }
}
