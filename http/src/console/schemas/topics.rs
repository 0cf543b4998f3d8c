//! The topics that use a subject, and the subjects of a topic.

use maud::{Html, html};
use milena_broker::access::AclResource;
use milena_runtime::system::blocking::run_blocking_in_place;
use milena_schemas::registry::Deleted;

use super::header::{SubjectTab, availability_notice, subject_page, subject_path};
use super::registry::{self, Availability, Subject};
use super::usage::TopicPart;
use crate::console::fields::PathName;
use crate::console::topic_header::{TopicTab, topic_page, topic_path};
use crate::console::topic_lookup::find_topic;
use crate::console::ui::{
    ButtonStyle, PageResult, Table, TableQuery, command, link_button, prose, user_link,
};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::encode_path_segment;

const METHOD: &str = "This follows from names and topic settings. No record is read, so producers \
    that name their subjects differently are not found.";

struct Usage<'a> {
    subject: &'a str,
    part: TopicPart<'a>,
    reason: &'static str,
}

impl<'a> Usage<'a> {
    fn of(subject: &'a str, part: TopicPart<'a>) -> Option<Self> {
        Some(Self { subject, part, reason: part.reason(subject)? })
    }
}

/// Shows the topics that use a subject, among those that the caller may describe.
pub async fn of_subject(
    context: HttpRequestContext,
    name: PathName,
    query: TableQuery,
) -> PageResult {
    let subject = Subject::open(&context, &name).await?;
    let image = context.broker.metadata.image_owned();
    let content = run_blocking_in_place(|| {
        let topics = image.topics().map(|topic| topic.name().as_str());
        let visible = topics.filter(|topic| context.may_see(AclResource::Topic(topic)));
        let parts = visible.flat_map(|topic| TopicPart::of(&context, &image, topic));
        let rows: Vec<_> = parts.filter_map(|part| Usage::of(&subject.name, part)).collect();
        table(Table::new("Topics", &query, rows).empty("No topic uses this subject", ""))
    });
    let mut page = subject_page(&name, SubjectTab::Topics);
    if Availability::of(&context) == Availability::On {
        page = page.command(command::line("milena schema topics", &name, &[]));
    }
    Ok(page.render(&context, &content))
}

/// Shows the subjects of a topic, among those that the caller may see.
pub async fn of_topic(
    context: HttpRequestContext,
    name: PathName,
    query: TableQuery,
) -> PageResult {
    find_topic(&context, &name)?;
    let (page, notice) = (topic_page(&name, TopicTab::Schemas), availability_notice(&context));
    if Availability::of(&context) == Availability::Off {
        return Ok(page.render(&context, &notice));
    }
    let subjects = registry::subjects(&context, Deleted::Excluded).await?;
    let image = context.broker.metadata.image_owned();
    let parts = TopicPart::of(&context, &image, &name);
    let hint = format!("Serializers register `{0}-key` and `{0}-value`.", *name);
    let content = run_blocking_in_place(|| {
        let usages = subjects.iter().flat_map(|subject| parts.map(|part| Usage::of(subject, part)));
        let rows: Vec<_> = usages.flatten().collect();
        table(Table::new("Subjects", &query, rows).empty("No subjects", &hint))
    });
    Ok(page.render(&context, &html! { (notice) (content) }))
}

fn table(table: Table<Usage<'_>>) -> Html {
    let table = table.wide("Subject").wide("Topic").text("Part").wide("Why").text("Validation");
    let table = table.actions().render(|Usage { subject, part, reason }| {
        let (path, encoded) = (topic_path(part.topic), encode_path_segment(subject));
        let produce = format!("{path}/records/new?{}_subject={encoded}", part.part);
        vec![
            user_link(&subject_path(subject), subject),
            user_link(&path, part.topic),
            html! { (part.part) },
            prose(reason),
            html! { (part.validation(subject)) },
            link_button("Produce", &produce, ButtonStyle::Small),
        ]
    });
    html! { (table) p.quiet { (METHOD) } }
}
