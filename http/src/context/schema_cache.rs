//! The schemas of records that a node has read.

use milena_schemas::remote::RemoteRegistry;
use milena_schemas::topic::CurrentTopic;

/// One cache for each kind of registry. A node uses only one of them.
#[derive(Debug, Default)]
pub struct SchemaCache {
    pub topic: CurrentTopic,
    pub remote: RemoteRegistry,
}
