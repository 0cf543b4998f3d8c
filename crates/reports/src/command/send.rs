//! Sends a command to the node that executes it.

use milena_client::admin::Admin;
use milena_client::{ClientError, Refused};
use milena_cluster::previous_password::PasswordRotation;
use milena_cluster::purge::PurgeRequest;
use milena_protocol::api::execute_command::ExecuteCommandResponse;
use milena_protocol::error_code::ErrorCode;

use super::kinds::Command;

/// Has the cluster execute a command. An error code in the response becomes
/// [`ClientError::Refused`].
pub async fn execute(
    admin: &Admin,
    command: &Command,
) -> Result<ExecuteCommandResponse, ClientError> {
    let request = command.to_request();
    let response = match command.broker() {
        Some(node) => admin.client().broker(node).await?.ask(&request).await?,
        None => admin.client().ask_controller(&request).await?,
    };
    Refused::check(response.error_code, response.error_message.as_deref())
        .map_err(|rejected| rejected.of(subject(command)))?;
    Ok(response)
}

/// Fails as [`execute`] would for a missing permission, and changes nothing. A broker that has no
/// dry runs of commands lets it pass.
pub async fn validate(admin: &Admin, command: Command) -> Result<(), ClientError> {
    match execute(admin, &Command::Validate(Box::new(command))).await {
        Err(error) if !is_too_new(&error) => Err(error),
        _ => Ok(()),
    }
}

/// Whether a broker does not know a command. Its error code alone has other causes too.
pub fn is_too_new(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::INVALID_REQUEST) && error.to_string().contains("later release")
}

fn subject(command: &Command) -> String {
    match command {
        Command::Validate(command) => subject(command),
        Command::ValidateAcls(_) => "the ACLs".to_owned(),
        Command::Balance(_) => "the balancer".to_owned(),
        Command::Ca(_) => "the cluster's CA".to_owned(),
        Command::SkipDamaged(skip) => format!("broker {}", skip.broker),
        Command::RestoreTopic(restore) => format!("topic {}", restore.name),
        Command::Purge(PurgeRequest { topic, .. }) | Command::EndPurge { topic, .. } => {
            format!("topic {topic}")
        }
        Command::CopyTopic(request) => format!("topic {}", request.target),
        Command::CancelRestore(target) => format!("topic {target}"),
        Command::AlterJobs(it) => format!("{}-{} of group {}", it.topic, it.partition, it.group),
        Command::StoreSettings(settings) => format!("broker {}", settings.broker),
        Command::StoreEndpoints(endpoints) => format!("broker {}", endpoints.broker),
        Command::CheckCertificate(check) => format!("node {}", check.node),
        Command::ReadSalts(user) | Command::RotatePassword(PasswordRotation { user, .. }) => {
            format!("user {user}")
        }
        Command::SignOut(sign_out) => format!("user {}", sign_out.user),
        Command::Teams(_) | Command::NoteFills(_) => "the cluster".to_owned(),
        Command::Mirror(_) | Command::LinkStep(_) => "mirroring".to_owned(),
    }
}
