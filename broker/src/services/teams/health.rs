//! The namespaces that near or have reached a limit, and the topics that break a rule. They follow
//! from the metadata, so only one broker reports them.

use milena_cluster::metadata::image::{ConfigOverrides, ConfigResource, MetadataImage};
use milena_cluster::teams::{FillLevel, Namespace, Rules, TopicShape};
use milena_reports::format::size::format_bytes;
use milena_reports::health::{Problem, ProblemKind, ProblemResource};

use crate::broker::Broker;

/// The most topics that a report lists for breaking a rule.
const MAX_VIOLATIONS: usize = 100;

/// The problems of all namespaces.
pub fn namespace_problems(broker: &Broker) -> Vec<Problem> {
    let image = broker.metadata.image_owned();
    if image.namespaces().is_empty() || !broker.is_cluster_reporter(&image) {
        return Vec::new();
    }
    // Peers request the observations often, and this visits every topic.
    let mut cached = broker.metrics.observed.namespace_problems.lock();
    if cached.as_ref().is_none_or(|(offset, _)| *offset != image.offset()) {
        let all = || image.namespaces().all();
        let violations = all().flat_map(|it| violations(broker, &image, it)).take(MAX_VIOLATIONS);
        let problems = all().flat_map(|it| reached_limits(&image, it)).chain(violations);
        *cached = Some((image.offset(), problems.collect()));
    }
    cached.iter().flat_map(|(_, problems)| problems).cloned().collect()
}

/// The problems of one namespace.
pub(super) fn problems_of(
    broker: &Broker,
    image: &MetadataImage,
    namespace: &Namespace,
) -> Vec<Problem> {
    let violations = violations(broker, image, namespace).take(MAX_VIOLATIONS);
    let problems = reached_limits(image, namespace).into_iter().chain(violations);
    if broker.is_cluster_reporter(image) { problems.collect() } else { Vec::new() }
}

fn problem(kind: ProblemKind, namespace: &Namespace, cause: String) -> Problem {
    Problem { kind, source: format!("namespace {}", namespace.name), resource: None, cause }
}

fn reached_limits(image: &MetadataImage, namespace: &Namespace) -> Vec<Problem> {
    let (fill, limits) = (image.namespaces().fill(&namespace.name), namespace.limits);
    let mut problems = Vec::new();
    for (what, level, limit) in
        [("disk", fill.disk, limits.disk), ("bucket", fill.bucket, limits.bucket)]
    {
        let kind = match level {
            FillLevel::Normal => continue,
            FillLevel::High => ProblemKind::NearlyFullNamespace,
            FillLevel::Full | FillLevel::Exceeded => ProblemKind::FullNamespace,
        };
        let limit = format_bytes(limit.and_then(|it| it.try_into().ok()).unwrap_or(-1));
        problems.push(problem(kind, namespace, format!("its {what} limit is {limit}")));
    }
    if let Some(limit) = limits.partitions
        && let count = namespace.partition_count(image)
        && count > limit
    {
        let cause = format!("it has {count} partitions, above its limit of {limit}");
        problems.push(problem(ProblemKind::BrokenNamespaceRule, namespace, cause));
    }
    problems
}

fn violations<'a>(
    broker: &'a Broker,
    image: &'a MetadataImage,
    namespace: &'a Namespace,
) -> impl Iterator<Item = Problem> + 'a {
    let (resolver, none) = (broker.resolver(image), ConfigOverrides::new());
    let topics = (namespace.rules != Rules::default()).then(|| namespace.topics(image));
    topics.into_iter().flatten().filter_map(move |topic| {
        let overrides = image.config(&ConfigResource::topic(topic.name().clone()));
        let overrides = overrides.map_or(&none, |it| &**it);
        let factors = topic.partitions().map(|(_, it)| it.target_replicas().count());
        let shape = TopicShape { resolver, replication_factor: factors.min()?, overrides };
        let broken = namespace.rules.violations(shape, topic.partitions().len());
        let resource = Some(ProblemResource { topic: topic.name().to_string(), partition: None });
        let found = problem(ProblemKind::BrokenNamespaceRule, namespace, broken.join(", and "));
        (!broken.is_empty()).then_some(Problem { resource, ..found })
    })
}
