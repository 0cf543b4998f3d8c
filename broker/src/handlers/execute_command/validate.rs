//! The dry runs of changes whose requests have none. The controller decides as for the change, and
//! its records are dropped.

use milena_cluster::authorization::Acl;
use milena_cluster::controller::{ControllerDecision, ControllerError, MutationQuota};
use milena_cluster::tier::RestoreRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::metadata_record::AccessControlEntryRecord;
use milena_reports::command::{AclFields, Command, RestoreTopic, ValidateAcls};
use milena_runtime::request::RequestContext;
use milena_runtime::system::entropy::new_uuid;

use crate::broker::Broker;
use crate::request_steps::owner;

/// Checks an authorized command.
pub(super) async fn command(broker: &Broker, command: Command) -> Result<(), ControllerError> {
    let request = match command {
        Command::CopyTopic(request) => request,
        Command::RestoreTopic(RestoreTopic { name, id }) => {
            RestoreRequest { target: name.clone(), name, id, until_ms: None }
        }
        _ => return Ok(()),
    };
    let new_id = new_uuid();
    let decided = broker.controllers.local.call(move |controller, now| {
        let quota = &mut MutationQuota::unlimited();
        without_records(controller.restore_topic(&request, new_id, now, quota))
    });
    decided.await?.map(drop)
}

/// Authorizes and checks a change of ACLs.
pub(super) async fn acls(
    broker: &Broker,
    context: &RequestContext,
    request: ValidateAcls,
) -> Result<(), ControllerError> {
    let acls = Vec::from_iter(request.acls.into_iter().map(new_acl));
    let denied = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    let owner = owner::confinement_for_acls(broker, context, &acls).map_err(|why| {
        why.map_or_else(|| denied.into(), |why| ControllerError::new(denied, why))
    })?;
    if request.is_deletion {
        return Ok(());
    }
    let decided = broker.controllers.local.call(move |controller, _| {
        without_records(controller.create_acls_within(acls, owner.as_ref()))
    });
    decided.await?.into_iter().try_for_each(|result| result.map(drop))
}

fn without_records<T>(decision: ControllerDecision<T>) -> ControllerDecision<T> {
    ControllerDecision { records: Vec::new(), ..decision }
}

fn new_acl(fields: AclFields) -> Acl {
    Acl::from(&AccessControlEntryRecord {
        id: new_uuid(),
        resource_type: fields.resource_type,
        resource_name: fields.resource_name.into(),
        pattern_type: fields.pattern_type,
        principal: fields.principal.into(),
        host: fields.host.into(),
        operation: fields.operation,
        permission_type: fields.permission_type,
    })
}
