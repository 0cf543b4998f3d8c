//! The note on the overview of a topic that is read-only because of a link.

use maud::{Html, html};
use milena_broker::access::AclResource;
use milena_cluster::metadata::image::TopicImage;
use milena_cluster::mirror::ledger::TopicLinkage;

use crate::console::cluster::header::MIRRORING;
use crate::console::ui::{Tone, alert, path_of, prose};
use crate::context::request_context::HttpRequestContext;

/// Renders what a producer's error would say; nothing for a writable topic.
pub fn mirror_note(context: &HttpRequestContext, topic: &TopicImage) -> Html {
    let linkage = TopicLinkage::of(&context.broker.metadata.image(), topic.id());
    let linkage = linkage.unwrap_or_default();
    let Some(rejection) = linkage.rejection(topic.name()) else { return html! {} };
    let (title, path) = match linkage.mirror.filter(|mirror| mirror.is_mirror()) {
        Some(mirror) => ("This topic is a mirror", path_of(MIRRORING, &mirror.link)),
        None => ("Another cluster has taken this topic over", MIRRORING.to_owned()),
    };
    let body = html! {
        p {
            (prose(&rejection))
            @if context.may_see(AclResource::Cluster) { " " a href=(path) { "Show the status" } }
        }
    };
    alert(Tone::Info, title, &body)
}
