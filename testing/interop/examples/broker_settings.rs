//! Prints what a broker or controller reports of its settings (DescribeConfigs), one `KEY=VALUE`
//! per line. `cargo xtask interop configurations` compares them with how the node was started.
//!
//! `cargo run -p milena-interop --example broker_settings -- HOST:PORT NODE_ID`

use milena_client::connection::{Connection, ConnectionOptions};
use milena_protocol::api::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};

/// The resource type of a broker in configuration requests.
const BROKER: i8 = 4;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let (Some(address), Some(node_id)) = (arguments.next(), arguments.next()) else {
        return Err("say HOST:PORT NODE_ID".into());
    };
    let connection = Connection::open(&address, ConnectionOptions::default()).await?;
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: node_id.as_str().into(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    for result in connection.ask(&request).await?.results {
        if !result.error_code.is_none() {
            return Err(format!("{}: {:?}", result.error_code, result.error_message).into());
        }
        for config in result.configs {
            println!("{}={}", config.name, config.value.as_deref().unwrap_or_default());
        }
    }
    Ok(())
}
