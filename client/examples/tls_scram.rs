//! Produces a record to the topic `greetings` over TLS, as the SCRAM user `app`.
//!
//! `PASSWORD=… cargo run -p milena-client --example tls_scram -- HOST:PORT CA.pem`

use std::collections::BTreeMap;

use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Transport;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_client::security::Security;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let (bootstrap, ca) = arguments.next().zip(arguments.next()).ok_or("pass HOST:PORT CA.pem")?;
    let password = std::env::var("PASSWORD").map_err(|_| "set PASSWORD")?;
    let password = password.replace('\\', r"\\").replace('"', r#"\""#);
    let jaas = format!(
        "org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"app\" password=\"{password}\";"
    );
    let properties = BTreeMap::from([
        ("security.protocol".to_owned(), "SASL_SSL".to_owned()),
        ("ssl.truststore.location".to_owned(), ca),
        ("sasl.mechanism".to_owned(), "SCRAM-SHA-512".to_owned()),
        ("sasl.jaas.config".to_owned(), jaas),
    ]);
    let security = Security::from_properties(&properties)?;
    let transport = Transport { security, ..Transport::default() };
    let client = Client::connect_over(ClientOptions::new(&bootstrap), transport).await?;

    let producer = Producer::new(client, ProducerOptions::default());
    let delivered = producer.send(NewRecord::new("greetings").value("hello")).await?.await?;
    println!("partition {}, offset {}", delivered.partition, delivered.offset);
    Ok(())
}
