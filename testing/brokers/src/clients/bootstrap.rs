//! Connects a client to the simulated cluster.

use std::ops::Range;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, LevelChange};
use milena_client::client::{Client, ClientOptions};
use tokio::time::sleep;

use crate::host::{PORT, name};
use crate::plan::NODES;
use crate::progress::REST;

pub(crate) fn options() -> ClientOptions {
    options_for(0..NODES)
}

pub(crate) fn options_for(hosts: Range<usize>) -> ClientOptions {
    let brokers: Vec<String> = hosts.map(|host| format!("{}:{PORT}", name(host))).collect();
    let mut options = ClientOptions::new(&brokers.join(","));
    options.patience = Duration::from_secs(10);
    options.connection.connect_timeout = Duration::from_secs(2);
    options.connection.request_timeout = Duration::from_secs(4);
    options
}

pub(crate) async fn connect() -> Client {
    connect_with(options).await
}

pub(crate) async fn connect_with(options: impl Fn() -> ClientOptions) -> Client {
    loop {
        match Client::connect(options()).await {
            Ok(client) => return client,
            Err(_) => sleep(REST).await,
        }
    }
}

/// Raises the level that a simulated cluster does not start with.
pub(crate) async fn allow_fast_writes(admin: &Admin) -> Result<(), ClientError> {
    let level = ("milena.storage.version".to_owned(), 1);
    admin.update_features(&[level], LevelChange::Upgrade, false).await
}
