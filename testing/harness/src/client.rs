//! Milena's own client, also for tests that are not asynchronous.

use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};

pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

pub async fn connect(address: &str) -> Client {
    Client::connect(ClientOptions::new(address)).await.expect("a broker")
}

/// Runs requests with a new admin client.
pub fn with_admin<T>(address: &str, work: impl AsyncFnOnce(Admin) -> T) -> T {
    block_on(async { work(Admin::new(connect(address).await)).await })
}

/// Writes each record in a batch of its own.
pub async fn write_each(client: &Client, records: impl IntoIterator<Item = NewRecord>) {
    let producer = Producer::new(client.clone(), ProducerOptions::default());
    for record in records {
        producer.send(record).await.unwrap().wait().await.unwrap();
    }
}

/// Creates a producer that is ready for its first transaction.
pub async fn transactional_producer(client: &Client, id: &str) -> Producer {
    let options = ProducerOptions { transactional_id: Some(id.to_owned()), ..Default::default() };
    let producer = Producer::new(client.clone(), options);
    producer.init_transactions().await.unwrap();
    producer
}
