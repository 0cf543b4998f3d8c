//! Creates and deletes topics continuously, so that some faults hit these operations.

use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, ClientOptions};
use tokio::runtime::Handle;

/// The pause between deleting a topic and creating the next.
const PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(5);
const PARTITIONS: i32 = 3;

/// Creates and deletes topics, as long as the runtime lives.
pub fn begin(runtime: &Handle, bootstrap: &str) {
    let options = ClientOptions::new(bootstrap);
    runtime.spawn(async move {
        for number in 0_u64.. {
            let name = format!("nemesis-passing-{number}");
            // It may fail when a node is killed. The next topic has another name.
            let _ = tokio::time::timeout(TIMEOUT, pass(&options, &name)).await;
            tokio::time::sleep(PAUSE).await;
        }
    });
}

async fn pass(options: &ClientOptions, name: &str) -> Result<(), ClientError> {
    let admin = Admin::new(Client::connect(options.clone()).await?);
    admin.create_topics(&[NewTopic::new(name).partitions(PARTITIONS)], false).await?;
    admin.delete_topics(&[name]).await?;
    Ok(())
}
