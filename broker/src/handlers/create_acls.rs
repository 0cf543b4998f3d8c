//! CreateAcls (30), versions 1–3: creates ACLs. Creating an existing one is not an error.

use std::sync::Arc;

use milena_cluster::authorization::Acl;
use milena_cluster::controller::ControllerError;
use milena_cluster::controller::acls::AclCreation;
use milena_protocol::api::create_acls::{
    CreateAclsCreation, CreateAclsRequest, CreateAclsResponse, CreateAclsResult,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::metadata_record::AccessControlEntryRecord;
use milena_runtime::request::RequestContext;
use milena_runtime::security::NO_AUTHORIZER;
use milena_runtime::system::entropy::new_uuid;

use crate::broker::Broker;
use crate::request_steps::{client_change, owner};

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: CreateAclsRequest,
) -> CreateAclsResponse {
    let fault = |error_code, message: Option<String>| CreateAclsResult {
        error_code,
        error_message: message.map(Into::into),
    };
    let count = request.creations.len();
    let rejected = |error_code, message: Option<&str>| CreateAclsResponse {
        results: vec![fault(error_code, message.map(str::to_owned)); count],
        ..Default::default()
    };
    let acls: Vec<Acl> = request.creations.iter().map(new_acl).collect();
    let owner = match owner::confinement_for_acls(&broker, &context, &acls) {
        Ok(owner) => owner,
        Err(why) => return rejected(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, why),
    };
    if !broker.security.authorizer.is_enforced() {
        return rejected(ErrorCode::SECURITY_DISABLED, Some(NO_AUTHORIZER));
    }
    let decided = client_change::decide(&broker, &context, move |controller, _| {
        controller.create_acls_within(acls, owner.as_ref())
    });
    let results = match decided.await {
        Ok(results) => results,
        Err(error) => return rejected(error.code, client_change::message_of(&error).as_deref()),
    };
    let result = |result: Result<AclCreation, ControllerError>| match result {
        Ok(_) => CreateAclsResult::default(),
        Err(rejected) => fault(rejected.code, Some(rejected.message)),
    };
    CreateAclsResponse { results: results.into_iter().map(result).collect(), ..Default::default() }
}

fn new_acl(creation: &CreateAclsCreation) -> Acl {
    Acl::from(&AccessControlEntryRecord {
        id: new_uuid(),
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.clone(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.clone(),
        host: creation.host.clone(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    })
}
