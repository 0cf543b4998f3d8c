//! Reads and changes the items of one cluster, as its clients do.

use std::collections::BTreeMap;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use milena_client::admin::{
    AclFilter, Admin, ConfigChange, NewTopic, OffsetSpec, QuotaEntity, QuotaSubject, Resource,
};
use milena_client::consumer::{Consumer, ConsumerOptions, Isolation, Reset, Start};
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_schemas::registry::{RegistryError, Response};
use tokio::time::{Instant, sleep, timeout_at};

use super::super::observer::CLUSTER_NAMES;
use super::super::site::{CLIENT_TIMEOUT, Site};
use super::model::{
    GROUPS, Item, Items, Model, OWN, PRESENT, QUEUES, QUOTA_USERS, REPARTITION, SCHEMAS, SELECTED,
};
use crate::clients::connect_with;
use crate::progress::REST;
use crate::registry_workload::call_registry;

pub(super) const PARTITION: PartitionIndex = PartitionIndex(0);
/// The time within which an operation must succeed, whatever the faults.
pub(super) const OPERATION_TIMEOUT: Duration = Duration::from_secs(50);
const QUOTA: &str = "producer_byte_rate";

/// Its error is a violation, unless the caller retries.
pub(super) type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// Repeats an operation until it succeeds. `what` begins the violation if it never does.
pub(super) async fn retry<T>(what: &str, operation: impl AsyncFn() -> Outcome<T>) -> Outcome<T> {
    let (deadline, mut last) = (Instant::now() + OPERATION_TIMEOUT, "it hangs".into());
    while Instant::now() < deadline {
        match timeout_at(deadline, Box::pin(operation())).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => last = error,
            Err(_) => break,
        }
        sleep(REST * 2).await;
    }
    Err(format!("{what} fails: {last}").into())
}

/// Writes a number, and returns its offset.
pub(super) async fn send(producer: &Producer, topic: &str, number: i64) -> Outcome<i64> {
    let record = NewRecord::new(topic).partition(PARTITION).value(number.to_string().into_bytes());
    Ok(producer.send(record).await?.wait().await?.offset.0)
}

pub(super) struct Region {
    site: Rc<Site>,
    pub(super) index: usize,
    pub(super) name: &'static str,
    pub(super) admin: Admin,
}

impl Region {
    pub(super) async fn connect(site: &Rc<Site>, index: usize) -> Self {
        let options = || {
            let mut options = site.client_options(index);
            // A broker checks a reversal with many round trips, within one request.
            options.connection.request_timeout = CLIENT_TIMEOUT * 3;
            options
        };
        let admin = Admin::new(connect_with(options).await);
        Self { site: Rc::clone(site), index, name: CLUSTER_NAMES[index], admin }
    }

    /// Sets or removes any item but a record or a schema.
    pub(super) async fn change(&self, item: &Item, value: Option<i64>) -> Outcome {
        let what = format!("{item} := {value:?} in {}", self.name);
        retry(&what, async || self.try_change(item, value).await).await?;
        self.site.note(what);
        Ok(())
    }

    /// Takes the step that the rejected deletion of [`SCHEMAS`] names, if that topic exists.
    pub(super) async fn unprotect_schemas(&self) -> Outcome {
        let change = ConfigChange::Set("milena.deletion.protection".to_owned(), "false".to_owned());
        let topic = Resource::Topic(SCHEMAS.to_owned());
        match self.admin.alter_configs(&topic, &[change], false).await {
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(()),
            result => Ok(result?),
        }
    }

    async fn try_change(&self, item: &Item, value: Option<i64>) -> Outcome {
        let admin = &self.admin;
        let rejection = match (item, value) {
            (Item::Topic(topic), Some(_)) => {
                let topics = [NewTopic::new(topic).partitions(1)];
                let error = admin.create_topics(&topics, false).await?.remove(0).1.err();
                error.filter(|it| it.code != ErrorCode::TOPIC_ALREADY_EXISTS)
            }
            (Item::Topic(topic), None) => {
                if topic == SCHEMAS {
                    self.unprotect_schemas().await?;
                }
                let error = admin.delete_topics(&[topic]).await?.remove(0).1.err();
                error.filter(|it| it.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
            }
            (Item::Offset(group, topic), Some(offset)) => {
                let offsets = BTreeMap::from([((topic.clone(), PARTITION), Offset(offset))]);
                admin.set_group_offsets(group, &offsets).await?.remove(0).1.err()
            }
            (Item::Offset(group, topic), None) => {
                let offsets = admin.group_offsets(group).await?;
                match (offsets.contains_key(&(topic.clone(), PARTITION)), offsets.len()) {
                    (false, _) => {}
                    (true, 1) => admin.delete_group(group).await?,
                    (true, _) => admin.delete_group_offsets(group, topic, &[PARTITION]).await?,
                }
                None
            }
            (Item::Acl(acl), Some(_)) => {
                admin.create_acls(std::slice::from_ref(acl)).await?.remove(0).err()
            }
            (Item::Acl(acl), None) => {
                admin.delete_acls(&[AclFilter::only(acl)]).await?.remove(0).err()
            }
            (Item::Quota(user), _) => {
                let changes = [(QUOTA.to_owned(), value.map(|it| it as f64))];
                return Ok(admin.alter_quotas(&quota_entity(user), &changes, false).await?);
            }
            (Item::Setting(topic, key), _) => {
                let change = match value {
                    Some(value) => ConfigChange::Set((*key).to_owned(), value.to_string()),
                    None => ConfigChange::Delete((*key).to_owned()),
                };
                let topic = Resource::Topic(topic.clone());
                return Ok(admin.alter_configs(&topic, &[change], false).await?);
            }
            (Item::Record(..) | Item::Schema(_), _) => unreachable!("the cluster numbers {item}"),
        };
        rejection.map_or(Ok(()), |it| Err(format!("{it:?}").into()))
    }

    fn producer(&self, transactional_id: Option<String>) -> Producer {
        let options = ProducerOptions {
            transactional_id,
            transaction_timeout: OPERATION_TIMEOUT * 4,
            request_timeout: CLIENT_TIMEOUT,
            ..ProducerOptions::default()
        };
        Producer::new(self.admin.client().clone(), options)
    }

    /// Returns the offset of the record.
    pub(super) async fn write(&self, topic: &str, number: i64) -> Outcome<i64> {
        let what = format!("records: writing {number} to {topic} in {}", self.name);
        let offset = retry(&what, async || send(&self.producer(None), topic, number).await).await?;
        self.site.note(format_args!("{what}: offset {offset}"));
        Ok(offset)
    }

    /// Writes a record in a transaction that stays open. Returns its producer and offset.
    pub(super) async fn begin(&self, topic: &str, number: i64) -> Outcome<(Producer, i64)> {
        retry("transactions: the first write", async || {
            let producer = self.producer(Some("transactions".to_owned()));
            producer.init_transactions().await?;
            producer.begin_transaction()?;
            let offset = send(&producer, topic, number).await?;
            Ok((producer, offset))
        })
        .await
    }

    /// Deletes the records before an offset, or all.
    pub(super) async fn trim(&self, topic: &str, before: Option<i64>) -> Outcome {
        let before = before.map(Offset);
        let deletion = async || Ok(self.admin.delete_records(topic, PARTITION, before).await?);
        let start = retry("records: a deletion", deletion).await?;
        self.site.note(format_args!("{topic} starts at {start} in {}", self.name));
        Ok(())
    }

    pub(super) async fn offset(&self, topic: &str, spec: OffsetSpec) -> Outcome<i64> {
        let found = self.admin.list_offsets(topic, spec, Isolation::ReadUncommitted).await?;
        Ok(found.first().ok_or("no partition")?.offset.0)
    }

    /// Registers a schema whose only digits are a number, and returns its id.
    pub(super) async fn register(&self, number: i64) -> Outcome<u32> {
        let text = format!(r#"{{"type":"record","name":"R{number}","fields":[]}}"#);
        retry("schemas: a registration", async || {
            let path = format!("/subjects/s{number}/versions");
            match self.call("POST", path, format!(r#"{{"schema":{text:?}}}"#)).await?? {
                Response::Schema(view) => Ok(view.id.ok_or("no id")?),
                _ => Err("no schema".into()),
            }
        })
        .await
    }

    async fn schema(&self, id: u32) -> Outcome<Option<i64>> {
        match self.call("GET", format!("/schemas/ids/{id}"), String::new()).await? {
            Ok(Response::Schema(view)) => {
                let text = view.schema.unwrap_or_default();
                Ok(Some(text.trim_matches(|it: char| !it.is_ascii_digit()).parse()?))
            }
            Err(error) if error.status() != 404 => Err(error.into()),
            _ => Ok(None),
        }
    }

    /// Calls the registry within a node, because the simulation has no HTTP.
    async fn call(
        &self,
        method: &'static str,
        path: String,
        body: String,
    ) -> Outcome<Result<Response, RegistryError>> {
        let process = self.site.processes.borrow()[self.index].clone();
        let (broker, runtime) = process.ok_or("no node serves")?;
        let broker = broker.upgrade().ok_or("the node has stopped")?;
        let call = async move { call_registry(&broker, method, &path, "", &body).await };
        Ok(runtime.spawn(call).await?)
    }

    pub(super) async fn topics(&self) -> Outcome<Vec<String>> {
        Ok(self.admin.list_topics().await?.iter().map(|it| it.name.to_string()).collect())
    }

    /// Reads all items of the applications.
    pub(super) async fn read(&self, model: &Model) -> Outcome<Items> {
        let what = format!("liveness: reading {}", self.name);
        retry(&what, async || self.try_read(model).await).await
    }

    async fn try_read(&self, model: &Model) -> Outcome<Items> {
        let (mut items, topics) = (Items::new(), self.topics().await?);
        let selected = topics.iter().filter(|it| it.starts_with(SELECTED));
        for topic in selected.filter(|it| *it != REPARTITION && !it.starts_with(QUEUES)) {
            items.insert(Item::Topic(topic.clone()), PRESENT);
            self.read_records(topic, model.start(topic), &mut items).await?;
            let values = self.settings(topic).await?;
            for (key, _) in model.settings() {
                items.extend(values.get(key).map(|it| (Item::Setting(topic.clone(), key), *it)));
            }
        }
        for group in GROUPS {
            // A group at offset 0 reads the same records as one without an offset.
            let offsets = self.admin.group_offsets(group).await?.into_iter();
            let offsets = offsets.filter(|(_, offset)| offset.0 > 0);
            items.extend(offsets.map(|((topic, _), at)| (Item::Offset(group, topic), at.0)));
        }
        let acls = self.admin.describe_acls(&AclFilter::default()).await?.into_iter();
        let acls = acls.filter(|acl| acl.resource_name != OWN[self.index]);
        items.extend(acls.map(|acl| (Item::Acl(acl), PRESENT)));
        for user in QUOTA_USERS {
            let quotas = self.admin.quotas_of(&quota_entity(user)).await?;
            items.extend(quotas.get(QUOTA).map(|it| (Item::Quota(user), *it as i64)));
        }
        if topics.iter().any(|it| it == SCHEMAS) {
            for &id in model.schemas.keys() {
                items.extend(self.schema(id).await?.map(|number| (Item::Schema(id), number)));
            }
        }
        Ok(items)
    }

    /// The effective values of a topic's numeric settings.
    pub(super) async fn settings(&self, topic: &str) -> Outcome<BTreeMap<String, i64>> {
        let all = self.admin.describe_configs(&Resource::Topic(topic.to_owned()), false).await?;
        Ok(all.into_iter().filter_map(|it| Some((it.name, it.value?.parse().ok()?))).collect())
    }

    async fn read_records(&self, topic: &str, from: i64, items: &mut Items) -> Outcome {
        let options = ConsumerOptions {
            reset: Reset::Beginning,
            isolation: Isolation::ReadCommitted,
            max_wait: Duration::ZERO,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(self.admin.client(), options);
        consumer.assign(topic, PARTITION, Start::Offset(Offset(from)));
        while !consumer.is_at_end() {
            for record in consumer.poll(REST / 2).await? {
                let number = String::from_utf8_lossy(&record.value.unwrap_or_default()).parse()?;
                items.insert(Item::Record(topic.to_owned(), record.offset.0), number);
            }
        }
        Ok(())
    }
}

fn quota_entity(user: &str) -> QuotaEntity {
    QuotaEntity(BTreeMap::from([(QuotaSubject::User, Some(user.to_owned()))]))
}
