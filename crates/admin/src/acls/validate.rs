//! The dry run of a change of ACLs.

use milena_client::ClientError;
use milena_client::admin::{Acl, Admin};
use milena_reports::command::{self, AclFields, Command, ValidateAcls};

/// Keeps a command below its size limit, also with the longest names.
const VALIDATED_TOGETHER: usize = 100;

/// Fails as the creation or the deletion of these ACLs would. Brokers that cannot check it, such as
/// those of Apache Kafka, let it pass.
///
/// # Errors
/// If the caller may not change one of them, or a new one would be rejected.
pub async fn validate(admin: &Admin, acls: &[Acl], is_deletion: bool) -> Result<(), ClientError> {
    let fields = |acl: &Acl| AclFields {
        resource_type: acl.resource_type.code(),
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern.code(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    };
    for acls in acls.chunks(VALIDATED_TOGETHER) {
        let request = ValidateAcls { acls: acls.iter().map(fields).collect(), is_deletion };
        match command::execute(admin, &Command::ValidateAcls(request)).await {
            Ok(_) => {}
            Err(ClientError::Unsupported { .. }) => break,
            Err(error) if command::is_too_new(&error) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
