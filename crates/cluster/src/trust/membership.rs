//! How nodes get, replace and lose their identity.

use std::collections::BTreeSet;

use super::registry::{JoinTokenEntry, NodeEntry, NodeReport, RotationStage, TrustRegistry};

/// The most join tokens that have not expired.
pub const MAX_JOIN_TOKENS: usize = 1000;

/// What the registry says about a certificate of the cluster's CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStanding {
    Member,
    /// Its key is not registered for the node that it names. This registry may be outdated.
    Unknown,
    /// Its node was removed, or it is the shared identity, which is no longer accepted.
    Revoked,
}

#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// The hash of the token's secret.
    pub token: String,
    /// The fingerprint of the node's key.
    pub key: String,
    /// Its `node.id`, if it has one.
    pub node_id: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinRejection {
    #[error(
        "the token is not valid in this cluster, or was revoked by a CA rotation or together with \
         the node or password that created it; create another one with `milena cluster token`"
    )]
    UnknownToken,
    /// The user that created the token could not create one now.
    #[error(
        "the user that created the token has lost Alter on the cluster; create another token with \
         `milena cluster token`"
    )]
    CreatorDenied,
    #[error("the token has expired; create another one with `milena cluster token`")]
    Expired,
    /// Another key was certified with the token.
    #[error(
        "the token has already been used, and each one is valid for one node; create another one \
         with `milena cluster token`"
    )]
    Used,
    /// The key is or was another node's.
    #[error(
        "this node's key has been registered before; delete next-node.key and restart the node"
    )]
    KeyInUse,
    /// A node with the requested id is running. The token is not used up.
    #[error(
        "another node with node.id={0} is running; stop it, or give this one a different node.id"
    )]
    NodeIsAlive(i32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyRejection {
    /// The node is not in the cluster.
    #[error("the node was removed from the cluster")]
    Removed,
    /// The caller is not that node.
    #[error("the certificate is not the one that the cluster has registered for this node")]
    NotOwner,
    /// The new key is or was another one's, or the node has to confirm its last one first.
    #[error("the new key cannot be registered")]
    Conflict,
}

impl NodeEntry {
    fn keys(&self) -> impl Iterator<Item = &String> {
        self.key.iter().chain(&self.previous_key)
    }

    /// Whether the node has reported that it uses its registered key.
    pub(super) fn has_confirmed_key(&self) -> bool {
        self.key.as_ref() == Some(&self.report.key)
    }
}

impl TrustRegistry {
    /// Checks a certificate. `node` is the id that it names, `None` for the shared identity.
    pub fn standing(&self, node: Option<i32>, key: &str) -> NodeStanding {
        let Some(node) = node else {
            let is_accepted = !self.has_unreadable_ca()
                && self.ca.as_ref().is_none_or(|ca| ca.accepts_shared_identity);
            return if is_accepted { NodeStanding::Member } else { NodeStanding::Revoked };
        };
        if self.revoked.contains_key(key) {
            NodeStanding::Revoked
        } else if self.nodes.get(&node).is_some_and(|entry| entry.keys().any(|own| own == key)) {
            NodeStanding::Member
        } else {
            NodeStanding::Unknown
        }
    }

    /// Adds a join token and removes expired ones. False if there are [`MAX_JOIN_TOKENS`].
    pub fn add_token(&mut self, hash: String, token: JoinTokenEntry, now_ms: i64) -> bool {
        self.tokens.retain(|_, token| token.expires_at_ms > now_ms);
        if self.tokens.len() >= MAX_JOIN_TOKENS {
            return false;
        }
        // A repeated request must not make a used token valid again.
        self.tokens.entry(hash).or_insert(token);
        true
    }

    pub fn revoke_tokens_of(&mut self, is_revoked: impl Fn(&str) -> bool) {
        self.tokens.retain(|_, token| {
            token.used_for.is_some()
                || token.created_by.as_ref().is_none_or(|it| !is_revoked(&it.principal))
        });
    }

    /// Uses up a token and registers the node's key. Returns the node's id. A node whose response
    /// was lost may repeat the request with the same key. One that takes the id of a node that is
    /// not `alive` replaces it, as after the loss of a disk.
    ///
    /// # Errors
    /// [`JoinRejection`]. Nothing is changed then.
    pub fn join(
        &mut self,
        request: &JoinRequest,
        alive: &BTreeSet<i32>,
        now_ms: i64,
    ) -> Result<i32, JoinRejection> {
        let token = self.tokens.get(&request.token).ok_or(JoinRejection::UnknownToken)?;
        if token.expires_at_ms <= now_ms {
            return Err(JoinRejection::Expired);
        }
        if let Some(key) = &token.used_for {
            return self.owner_of(key).filter(|_| *key == request.key).ok_or(JoinRejection::Used);
        }
        if let Some(id) = self.owner_of(&request.key) {
            // The node used another token before, and did not get the response.
            self.use_token(request);
            return Ok(id);
        }
        if self.revoked.contains_key(&request.key) {
            return Err(JoinRejection::KeyInUse);
        }
        let id = request.node_id.unwrap_or_else(|| self.free_id());
        if alive.contains(&id) {
            return Err(JoinRejection::NodeIsAlive(id));
        }
        self.use_token(request);
        self.revoke(id);
        let entry = NodeEntry {
            key: Some(request.key.clone()),
            key_generation: self.signer_generation(),
            joined_at_ms: now_ms,
            ..NodeEntry::default()
        };
        self.nodes.insert(id, entry);
        Ok(id)
    }

    fn use_token(&mut self, request: &JoinRequest) {
        if let Some(token) = self.tokens.get_mut(&request.token) {
            token.used_for = Some(request.key.clone());
        }
    }

    /// Registers a new key for a node. `caller` is the key with which it authenticated, `None` for
    /// the shared identity, which can only claim a node that has no key yet.
    ///
    /// # Errors
    /// [`KeyRejection`]. Nothing is changed then.
    pub fn replace_key(
        &mut self,
        node: i32,
        caller: Option<&str>,
        new_key: &str,
    ) -> Result<(), KeyRejection> {
        let is_taken = self.revoked.contains_key(new_key) || self.owner_of(new_key).is_some();
        let generation = self.signer_generation();
        let entry = self.nodes.get_mut(&node).ok_or(KeyRejection::Removed)?;
        if entry.key.as_deref() == Some(new_key) {
            return Ok(());
        }
        if entry.key.as_deref() != caller {
            return Err(KeyRejection::NotOwner);
        }
        if is_taken {
            return Err(KeyRejection::Conflict);
        }
        entry.previous_key = entry.key.replace(new_key.to_owned());
        entry.key_generation = generation;
        Ok(())
    }

    /// Registers the key that an operator has admitted for a node that lost its own, and revokes
    /// the lost one.
    ///
    /// # Errors
    /// [`KeyRejection`]. Nothing is changed then.
    pub fn replace_lost_key(&mut self, node: i32, new_key: &str) -> Result<(), KeyRejection> {
        match self.owner_of(new_key) {
            Some(owner) if owner == node => return Ok(()),
            None if !self.revoked.contains_key(new_key) => {}
            _ => return Err(KeyRejection::Conflict),
        }
        let generation = self.signer_generation();
        let entry = self.nodes.get_mut(&node).ok_or(KeyRejection::Removed)?;
        self.revoked.extend(entry.keys().map(|key| (key.clone(), node)));
        (entry.key, entry.previous_key) = (Some(new_key.to_owned()), None);
        entry.key_generation = generation;
        Ok(())
    }

    /// Stores what a node reports. Outside a rotation that retires the key that it has replaced.
    pub fn record_report(&mut self, node: i32, report: NodeReport) {
        let is_stable = self.ca.as_ref().is_some_and(|ca| ca.stage == RotationStage::Stable);
        let Some(entry) = self.nodes.get_mut(&node) else { return };
        entry.report = report;
        if is_stable && entry.has_confirmed_key() {
            entry.previous_key = None;
        }
    }

    /// Revokes a node's keys and its unused join tokens. False if there is no such node.
    pub fn revoke(&mut self, node: i32) -> bool {
        let Some(entry) = self.nodes.remove(&node) else { return false };
        self.revoked.extend(entry.keys().map(|key| (key.clone(), node)));
        self.tokens.retain(|_, token| token.used_for.is_some() || token.created_on != Some(node));
        if let Some(ca) = &mut self.ca
            && entry.granted_generation >= ca.oldest().generation
        {
            ca.exposed_by.insert(node, entry.granted_generation);
        }
        true
    }

    /// Revokes a node whose broker is unregistered, unless it is still a voter.
    pub fn on_broker_unregistered(&mut self, node: i32) {
        if self.nodes.get(&node).is_some_and(|entry| !entry.is_voter) {
            self.revoke(node);
        }
    }

    /// Revokes a node whose vote an operator has removed, unless it is still a broker. Returns
    /// whether it was revoked.
    pub fn on_voter_removed(&mut self, node: i32, is_broker: bool) -> bool {
        if let Some(entry) = self.nodes.get_mut(&node) {
            entry.is_voter = false;
        }
        !is_broker && self.revoke(node)
    }

    fn owner_of(&self, key: &str) -> Option<i32> {
        let mut nodes = self.nodes.iter();
        nodes.find(|(_, entry)| entry.keys().any(|own| own == key)).map(|(id, _)| *id)
    }

    /// An id that no node has or had, so that logs and ACL reviews do not confuse two machines.
    fn free_id(&self) -> i32 {
        let known = self.nodes.keys().chain(self.revoked.values()).copied();
        let highest = known.chain(self.unreadable_nodes()).max();
        let next = highest.map_or(Some(1), |id| id.checked_add(1));
        next.or_else(|| (1..i32::MAX).find(|id| !self.nodes.contains_key(id))).unwrap_or(1)
    }

    fn signer_generation(&self) -> u32 {
        self.ca.as_ref().map_or(0, |ca| ca.signer().generation)
    }
}
