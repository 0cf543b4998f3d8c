//! Users with SCRAM passwords. A password is accepted only in a request body, and never rendered.

use maud::html;
use milena_admin::users;
use milena_reports::format::duration::parse_duration;

use super::header::{USERS, form_id, page};
use crate::console::ui::{
    ButtonStyle, Field, Form, FormError, FormInput, PageResult, Table, TableQuery, format,
    redirect, user_text,
};
use crate::context::error::Failure;
use crate::context::permissions::{ALTER_CLUSTER, DESCRIBE_CLUSTER};
use crate::context::request_context::HttpRequestContext;
use crate::rest::users::{NewPassword, NewUser};

pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let users = users::list(&context.admin()).await;
    let users = users.map_err(|error| context.failure(error, DESCRIBE_CLUSTER))?;
    let input = FormInput::default();
    let hint = "Users that authenticate with a certificate, a token or PLAIN are not listed here.";
    let table = Table::new("Users", &query, users)
        .search("Filter by name", |user| vec![user.0.as_str()])
        .text("Name")
        .sort("name", |user| user.0.as_str().into())
        .text("Mechanisms")
        .text("Old password valid until (UTC)")
        .actions()
        .empty("No SCRAM users", hint)
        .render(|(name, credentials)| {
            let mechanisms: Vec<&str> =
                credentials.iter().map(|it| it.mechanism.as_str()).collect();
            let expiry = users::old_password_expiry(credentials);
            let change = password_form(&context, name, &input);
            let remove = remove_form(&context, name, &input);
            vec![
                user_text(name),
                html! { (mechanisms.join(", ")) },
                html! { (expiry.map(format::utc_time).unwrap_or_default()) },
                html! {
                    (change.dialog("Change password", ButtonStyle::Small)) " "
                    (remove.dialog("Remove", ButtonStyle::Small))
                },
            ]
        });
    Ok(page(USERS)
        .action(create_form(&context, &input).dialog("Create user", ButtonStyle::Primary))
        .command("milena user list")
        .live()
        .render(&context, &table))
}

fn password_fields() -> [Field; 2] {
    [
        Field::password("password", "Password").required(),
        Field::password("repeated", "Repeat the password").required(),
    ]
}

fn create_form<'a>(context: &HttpRequestContext, input: &'a FormInput) -> Form<'a> {
    Form::new("create-user", "Create user", USERS, input)
        .field(Field::text("name", "Name").required())
        .row(&password_fields())
        .text("The user can authenticate with SCRAM-SHA-256 and SCRAM-SHA-512.")
        .command(&["milena user add {name}"])
        .done("User created.")
        .requires(context, ALTER_CLUSTER)
}

fn password_form<'a>(context: &HttpRequestContext, name: &str, input: &'a FormInput) -> Form<'a> {
    let title = format!("Change the password of {name}");
    Form::new(&form_id("password", name), &title, &format!("{USERS}/password"), input)
        .hidden("name", name)
        .row(&password_fields())
        .field(Field::text("keep_old", "Keep the old password for"))
        .text("Connections that use the old password are closed, at once or after a time like 24h.")
        .submit("Change password")
        .command(&["milena user password {name}"])
        .done("Password changed.")
        .requires(context, ALTER_CLUSTER)
}

fn remove_form<'a>(context: &HttpRequestContext, name: &str, input: &'a FormInput) -> Form<'a> {
    let title = format!("Remove user {name}");
    Form::new(&form_id("remove", name), &title, &format!("{USERS}/remove"), input)
        .hidden("name", name)
        .text("The user loses its password and its permissions. DENYs and quotas remain.")
        .submit("Remove user")
        .danger()
        .command(&["milena user remove {name}"])
        .done("User removed.")
        .requires(context, ALTER_CLUSTER)
}

pub async fn create(context: HttpRequestContext, input: FormInput) -> PageResult {
    let result = match read_password(&input) {
        Ok(password) => {
            let user_name = input.text("name").to_owned();
            let user = NewUser { user_name, password, mechanism: None, iterations: None };
            context.create_user(user).await.map_err(|failure| FormError::at("name", failure))
        }
        Err(error) => Err(error),
    };
    Ok(match result {
        Ok(()) => redirect(USERS),
        Err(error) => create_form(&context, &input.rejected(error)).respond(&context, page(USERS)),
    })
}

pub async fn change_password(context: HttpRequestContext, input: FormInput) -> PageResult {
    let name = input.raw("name").unwrap_or_default().to_owned();
    let result = match read_new_password(&input) {
        Ok(password) => context.change_password(&name, password).await.map_err(FormError::from),
        Err(error) => Err(error),
    };
    let Err(error) = result else { return Ok(redirect(USERS)) };
    let input = input.rejected(error);
    Ok(password_form(&context, &name, &input).respond(&context, page(USERS)))
}

fn read_new_password(input: &FormInput) -> Result<NewPassword, FormError> {
    let keep_old_ms = match input.text("keep_old") {
        "" => None,
        text => {
            let malformed = || Failure::bad_request("enter a time such as 90m, 24h or 7d");
            let time =
                parse_duration(text).ok_or_else(|| FormError::at("keep_old", malformed()))?;
            Some(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
        }
    };
    Ok(NewPassword { password: read_password(input)?, iterations: None, keep_old_ms })
}

pub async fn remove(context: HttpRequestContext, input: FormInput) -> PageResult {
    let name = input.raw("name").unwrap_or_default().to_owned();
    let Err(failure) = context.delete_user(&name).await else { return Ok(redirect(USERS)) };
    let input = input.rejected(failure.into());
    Ok(remove_form(&context, &name, &input).respond(&context, page(USERS)))
}

fn read_password(input: &FormInput) -> Result<String, FormError> {
    match input.raw("password") {
        None | Some("") => Err(FormError::invalid("password", "enter a password")),
        Some(password) if input.raw("repeated") == Some(password) => Ok(password.to_owned()),
        Some(_) => Err(FormError::invalid("repeated", "the passwords do not match")),
    }
}
