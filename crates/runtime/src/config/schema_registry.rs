//! Reads the settings of an external schema registry.

use std::sync::Arc;

use milena_client::schema_registry::RegistryClient;

use super::reading::ConfigReader;

const PREFIX: &str = "milena.schema.registry.";

/// Returns the client for the registry, if one is configured. An error is added to `reading`.
pub(super) fn read(reading: &mut ConfigReader<'_>) -> Option<Arc<RegistryClient>> {
    let keys = reading.keys_from(PREFIX);
    let properties = keys.filter_map(|key| Some((key.to_owned(), reading.text(key)?))).collect();
    match RegistryClient::from_properties(PREFIX, &properties) {
        Ok(client) => client.map(Arc::new),
        Err(error) => {
            reading.reject(&error.key, error.expected);
            None
        }
    }
}
