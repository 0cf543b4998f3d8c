//! Reverses a link, once its plan is confirmed.

use maud::{Markup, html};
use milena_admin::mirror::options::LinkOptions;
use milena_admin::mirror::setup;

use super::display::link_path;
use crate::console::cluster::header::{MIRRORING, cluster_page};
use crate::console::ui::{ButtonStyle, Field, Form, FormInput, PageResult, redirect, user_text};
use crate::context::permissions::ALTER_CLUSTER;
use crate::context::request_context::HttpRequestContext;

const PATH: &str = "/console/cluster/reversal";

pub fn dialog(context: &HttpRequestContext) -> Markup {
    form(context, &FormInput::default(), &[]).dialog("Reverse a link", ButtonStyle::Secondary)
}

fn form<'a>(context: &HttpRequestContext, input: &'a FormInput, plan: &[String]) -> Form<'a> {
    Form::new("reverse", "Reverse a link", PATH, input)
        .text("This cluster follows the one that has taken over. Stop its clients first.")
        .markup(html! {
            @if !plan.is_empty() { ul { @for line in plan { li { (user_text(line)) } } } }
        })
        .field(Field::text("from", "Brokers of the promoted cluster").required())
        .field(Field::text("name", "Name of the new link").required())
        .field(Field::text("file", "Client properties file"))
        .submit(if plan.is_empty() { "Show the plan" } else { "Reverse" })
        .command(&["milena mirror reverse", "{name}", "--from={from}", "--source-config={file}"])
        .done("The reversal has begun.")
        .requires(context, ALTER_CLUSTER)
}

pub async fn submit(context: HttpRequestContext, input: FormInput) -> PageResult {
    let (admin, name) = (context.link_admin()?, input.text("name"));
    let options = LinkOptions {
        bootstrap: Some(input.text("from").to_owned()),
        config_file: Some(input.text("file").to_owned()).filter(|it| !it.is_empty()),
        ..LinkOptions::default()
    };
    let unconfirmed = input.warn("from", "nothing has changed yet; confirm the plan above").err();
    let result = setup::reverse(&admin, name, &options, unconfirmed.is_some(), &mut |_| ()).await;
    let (error, plan) = match (result, unconfirmed) {
        (Err(error), _) => (context.link_failure(error).into(), Vec::new()),
        (Ok(setup), Some(warning)) if setup.is_changed => {
            let skipped = setup.skipped_topics.iter().map(|(it, why)| format!("skip {it}: {why}"));
            (warning, [setup.plan, skipped.collect(), setup.warnings].concat())
        }
        (Ok(_), _) => return Ok(redirect(&link_path(name))),
    };
    Ok(form(&context, &input.rejected(error), &plan).respond(&context, cluster_page(MIRRORING)))
}
