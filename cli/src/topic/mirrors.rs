//! Finds out which topics are mirrors.

use std::collections::BTreeMap;

use milena_client::ClientError;
use milena_client::admin::{AclOperation, Admin};
use milena_cluster::metadata::image::{ConfigResource, MILENA_VERSION};
use milena_cluster::mirror::ledger::{LINKAGE_SETTING, TopicLinkage};
use milena_protocol::api::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic};

const DESCRIBED_TOGETHER: usize = 500;

/// Returns the link of each mirror among `names` whose settings the user may describe.
pub(super) async fn find_links(
    admin: &Admin,
    names: &[&str],
) -> Result<BTreeMap<String, String>, ClientError> {
    let (connection, mut links) = (admin.client().any().await?, BTreeMap::new());
    let is_milena = connection.features().iter().any(|feature| feature.name == MILENA_VERSION);
    for names in names.chunks(DESCRIBED_TOGETHER).filter(|_| is_milena) {
        let named =
            |name: &&str| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(names.iter().map(named).collect()),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        // A request for the others would fill the audit log with denials.
        let mut topics = connection.ask(&request).await?.topics;
        let permission = 1 << AclOperation::DescribeConfigs.code();
        topics.retain(|topic| topic.topic_authorized_operations & permission != 0);
        let resources = topics.into_iter().map(|topic| DescribeConfigsResource {
            resource_type: ConfigResource::TOPIC,
            resource_name: topic.name.unwrap_or_default(),
            configuration_keys: Some(vec![LINKAGE_SETTING.into()]),
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        links.extend(connection.ask(&request).await?.results.iter().filter_map(|result| {
            let json = result.configs.first()?.value.as_deref()?;
            let mirror = serde_json::from_str::<TopicLinkage>(json).ok()?.mirror?;
            mirror.is_mirror().then(|| (result.resource_name.to_string(), mirror.link))
        }));
    }
    Ok(links)
}
