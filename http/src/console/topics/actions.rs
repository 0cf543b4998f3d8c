//! The actions in the header of a topic's pages: add partitions and delete.

use milena_broker::access::{AclOperation, AclResource};
use milena_broker::monitoring::undo_report;
use milena_cluster::metadata::image::TopicImage;
use milena_protocol::api::ApiKey;

use super::protection::{disabled_delete, protection_badge};
use super::replication::TopicReplication;
use super::trim;
use crate::console::fields::{PathName, read_count};
use crate::console::topic_header::{TopicTab, topic_page, topic_path};
use crate::console::topic_lookup::{find_topic, reject_internal};
use crate::console::ui::format::count;
use crate::console::ui::{
    ButtonStyle, Field, Form, FormError, FormInput, Page, PageResult, Section, Tone, badge,
    command, link_button, redirect,
};
use crate::context::request_context::HttpRequestContext;
use crate::rest::topics::Growth;

/// Returns a page of a topic with the topic's state and actions in its header.
pub fn page_with_actions(context: &HttpRequestContext, topic: &TopicImage, tab: TopicTab) -> Page {
    let (name, input) = (topic.name().as_str(), FormInput::default());
    let image = context.broker.metadata.image_owned();
    let replication = TopicReplication::of(topic, &context.broker.resolver(&image));
    let page =
        topic_page(name, tab).badge(replication.badge()).badge(protection_badge(&image, name));
    let page = if topic.is_listed_as_internal() {
        page.badge(badge(Tone::Neutral, "Internal"))
    } else {
        let delete = || delete_form(context, topic, &input).dialog("Delete", ButtonStyle::Danger);
        page.action(disabled_delete(&image, name).unwrap_or_else(delete))
            .action(trim::form(context, name, &input).dialog("Trim", ButtonStyle::Secondary))
            .action(
                grow_form(context, topic, &input).dialog("Add partitions", ButtonStyle::Secondary),
            )
    };
    let records = format!("{}/records", topic_path(name));
    page.action(link_button("Browse records", &records, ButtonStyle::Primary))
}

fn grow_form<'a>(
    context: &HttpRequestContext,
    topic: &TopicImage,
    input: &'a FormInput,
) -> Form<'a> {
    let name = topic.name().as_str();
    let current = count(topic.partition_count(), "partition");
    Form::new("grow", "Add partitions", &format!("{}/partitions", topic_path(name)), input)
        .text(
            "New records may go to a different partition than earlier records with the same key. \
             Partitions cannot be removed later.",
        )
        .field(
            Field::text("count", "Total number of partitions")
                .help(&format!("The topic has {current} now."))
                .required(),
        )
        .previews((topic.id(), topic.partition_count()))
        .command(&[&command::line("milena topic alter --partitions={count}", name, &[])])
        .done("Partitions added.")
        .requires(context, (AclOperation::Alter, AclResource::Topic(name)))
}

/// Increases the number of partitions.
pub async fn add_partitions(
    context: HttpRequestContext,
    name: PathName,
    input: FormInput,
) -> PageResult {
    let topic = find_topic(&context, &name)?;
    Ok(match grow(&context, &topic, &input).await {
        Ok(()) => redirect(&format!("{}/partitions", topic_path(&name))),
        Err(error) => grow_form(&context, &topic, &input.rejected(error))
            .respond(&context, topic_page(&name, TopicTab::Partitions)),
    })
}

async fn grow(
    context: &HttpRequestContext,
    topic: &TopicImage,
    input: &FormInput,
) -> Result<(), FormError> {
    let name = topic.name().as_str();
    context.check(ApiKey::CreatePartitions, (AclOperation::Alter, AclResource::Topic(name)))?;
    input.confirm((topic.id(), topic.partition_count()))?;
    let partitions_count = input
        .parse("count", |text| read_count(text, i32::MAX))?
        .ok_or_else(|| FormError::invalid("count", "enter the new number of partitions"))?;
    if let Some(harm) = context.harm_of_growth(name, partitions_count).await {
        input.warn("count", harm)?;
    }
    let grown = context.grow_topic(name, &Growth { partitions_count, validate_only: false }).await;
    grown.map_err(|failure| FormError::at("count", failure))
}

fn delete_form<'a>(
    context: &HttpRequestContext,
    topic: &TopicImage,
    input: &'a FormInput,
) -> Form<'a> {
    let name = topic.name().as_str();
    let undo = undo_report(&context.broker, name).deletion.predicate();
    Form::new("delete", "Delete topic", &format!("{}/delete", topic_path(name)), input)
        .text(&format!("This deletes `{name}` with all its records. It {undo}."))
        .field(Field::text("name", "Type the topic's name to confirm").required())
        .previews((topic.id(), undo))
        .danger()
        .command(&[&command::line("milena topic delete", name, &[])])
        .done("Topic deleted.")
        .requires(context, (AclOperation::Delete, AclResource::Topic(name)))
}

/// Deletes a topic, if the user has typed its name.
pub async fn delete(context: HttpRequestContext, name: PathName, input: FormInput) -> PageResult {
    context.check(ApiKey::DeleteTopics, (AclOperation::Delete, AclResource::Topic(&name)))?;
    let topic = find_topic(&context, &name)?;
    Ok(match delete_confirmed(&context, &topic, &input).await {
        Ok(()) => redirect(Section::Topics.path()),
        Err(error) => delete_form(&context, &topic, &input.rejected(error))
            .respond(&context, topic_page(&name, TopicTab::Overview)),
    })
}

async fn delete_confirmed(
    context: &HttpRequestContext,
    topic: &TopicImage,
    input: &FormInput,
) -> Result<(), FormError> {
    let name = topic.name().as_str();
    reject_internal(topic)?;
    input.confirm((topic.id(), undo_report(&context.broker, name).deletion.predicate()))?;
    if input.text("name") != name {
        return Err(FormError::invalid("name", format!("type `{name}` to delete this topic")));
    }
    Ok(context.delete_topic(name, topic.id()).await?)
}
