//! What an operator has to do about the key files of this node. The node also reports it to the
//! registry, because health checks query only brokers.

use milena_runtime::config::SecureFiles;

use super::identity::{IdentityFiles, damaged_versions};
use super::token_key;
use crate::broker::Broker;

/// The warnings, in sentences.
pub(super) fn file_warnings(broker: &Broker, files: &SecureFiles) -> Vec<String> {
    let node = broker.node_id;
    let mut warnings = Vec::new();
    if IdentityFiles(files).is_ca_key_damaged() {
        warnings.push(format!(
            "authority.key of node {node} is damaged or unreadable: start another voter that has \
             the key, restore the file from a backup, or run `milena cluster ca rotate`"
        ));
    }
    warnings.extend(damaged_versions(&files.authority_key()).iter().map(|name| {
        format!(
            "node {node} keeps a damaged CA key as {name}: delete that file once `milena cluster \
             ca status` shows a node with the CA's key"
        )
    }));
    if token_key::is_missing(broker) {
        warnings.push(format!(
            "node {node} rejects delegation tokens, because it has lost delegation-token.key and \
             no running node has sent it: start a node that has the file, or restore it from a \
             backup"
        ));
    }
    warnings
}
