//! Reverses a link, once its plan is confirmed.

use maud::{Html, html};
use milena_admin::mirror::options::LinkOptions;
use milena_admin::mirror::setup;

use super::display::link_path;
use crate::console::cluster::header::{MIRRORING, cluster_page};
use crate::console::ui::{
    ButtonStyle, Field, Form, FormError, FormInput, PageResult, redirect, user_text,
};
use crate::context::permissions::ALTER_CLUSTER;
use crate::context::request_context::HttpRequestContext;

const PATH: &str = "/console/cluster/reversal";

pub fn dialog(context: &HttpRequestContext) -> Html {
    form(context, &FormInput::default(), &[]).dialog("Reverse a link", ButtonStyle::Secondary)
}

fn form<'a>(context: &HttpRequestContext, input: &'a FormInput, plan: &[String]) -> Form<'a> {
    let form = Form::new("reverse", "Reverse a link", PATH, input)
        .text("Stop this cluster's clients first. It then follows the one that has taken over.")
        .field(Field::text("from", "Brokers of the promoted cluster").required())
        .field(Field::text("name", "Name of the new link").required())
        .field(Field::text("file", "Client properties file"))
        .command(&["milena mirror reverse", "{name}", "--from={from}", "--source-config={file}"])
        .done("The reversal has begun.")
        .requires(context, ALTER_CLUSTER);
    if plan.is_empty() {
        return form.submit("Show the plan");
    }
    form.text("Nothing has changed yet. For other options, use the command. The reversal will:")
        .markup(html! { ul { @for line in plan { li { (user_text(line)) } } } })
        .hidden("planned", &planned_values(input))
        .field(Field::text("confirmation", "Type the link's name to confirm").required())
        .submit("Reverse")
        .danger()
}

/// A confirmation holds only for the values whose plan was shown.
fn planned_values(input: &FormInput) -> String {
    ["from", "name", "file"].map(|field| input.text(field)).join("/")
}

pub async fn submit(context: HttpRequestContext, input: FormInput) -> PageResult {
    let (admin, name) = (context.link_admin()?, input.text("name"));
    let options = LinkOptions {
        bootstrap: Some(input.text("from").to_owned()),
        config_file: Some(input.text("file").to_owned()).filter(|it| !it.is_empty()),
        ..LinkOptions::default()
    };
    let is_planned = input.text("planned") == planned_values(&input);
    let is_dry_run = !is_planned || input.text("confirmation") != name;
    let result = setup::reverse(&admin, name, &options, is_dry_run, &mut |_| ()).await;
    let (input, plan) = match result {
        Err(error) => (input.rejected(context.link_failure(error).into()), Vec::new()),
        Ok(setup) if is_dry_run && setup.is_changed => {
            let skipped = setup.skipped_topics.iter().map(|(it, why)| format!("skip {it}: {why}"));
            let typo = FormError::invalid("confirmation", "this is not the link's name");
            let input = if is_planned { input.rejected(typo) } else { input };
            (input, [setup.plan, skipped.collect(), setup.warnings].concat())
        }
        Ok(_) => return Ok(redirect(&link_path(name))),
    };
    Ok(form(&context, &input, &plan).respond(&context, cluster_page(MIRRORING)))
}
