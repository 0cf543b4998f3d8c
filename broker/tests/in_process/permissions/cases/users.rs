//! Users: authentication, ACLs, quotas and tokens.

use milena_broker::access::AclOperation::{
    Alter, AlterConfigs, CreateTokens, Describe, DescribeConfigs, DescribeTokens, Read,
};
use milena_broker::access::AclResourceType::{Cluster, DelegationToken, User};
use milena_protocol::acl::{ANY, AclPermission};
use milena_protocol::api::ApiKey;
use milena_protocol::api::alter_client_quotas::{AlterClientQuotasEntry, AlterClientQuotasRequest};
use milena_protocol::api::alter_user_scram_credentials::{
    AlterUserScramCredentialsDeletion, AlterUserScramCredentialsRequest,
};
use milena_protocol::api::create_acls::{CreateAclsCreation, CreateAclsRequest};
use milena_protocol::api::create_delegation_token::CreateDelegationTokenRequest;
use milena_protocol::api::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use milena_protocol::api::describe_acls::DescribeAclsRequest;
use milena_protocol::api::describe_client_quotas::DescribeClientQuotasRequest;
use milena_protocol::api::describe_delegation_token::DescribeDelegationTokenRequest;
use milena_protocol::api::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use milena_protocol::api::expire_delegation_token::ExpireDelegationTokenRequest;
use milena_protocol::api::renew_delegation_token::RenewDelegationTokenRequest;
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use milena_protocol::api::sasl_handshake::SaslHandshakeRequest;
use milena_protocol::error_code::ErrorCode;

use super::{CLUSTER, Case, Names, Rejection, administration};

pub fn cases(api: ApiKey) -> Vec<Case> {
    match api {
        // Both only start a session, and are rejected later.
        ApiKey::SaslHandshake => vec![Case::new(1, |_| SaslHandshakeRequest::default())],
        ApiKey::SaslAuthenticate => vec![Case::new(2, |_| SaslAuthenticateRequest::default())],
        ApiKey::DescribeAcls => {
            let request = DescribeAclsRequest {
                resource_type_filter: ANY,
                pattern_type_filter: ANY,
                operation: ANY,
                permission_type: ANY,
                ..Default::default()
            };
            administration((Describe, Cluster), move |_| request.clone())
        }
        ApiKey::CreateAcls => {
            // Not valid: an entry is for one type of resource.
            let creation = CreateAclsCreation {
                resource_type: ANY,
                resource_name: "any".into(),
                principal: "User:none".into(),
                host: "*".into(),
                operation: Read.code(),
                permission_type: AclPermission::Allow.code(),
                ..Default::default()
            };
            let request = CreateAclsRequest { creations: vec![creation] };
            let case = Case::new(3, move |_| request.clone());
            vec![case.needs(&[(Alter, Cluster)], "results.error_code", CLUSTER)]
        }
        ApiKey::DeleteAcls => {
            let filter = DeleteAclsFilter {
                resource_type_filter: ANY,
                pattern_type_filter: ANY,
                principal_filter: Some("User:none".into()),
                operation: ANY,
                permission_type: ANY,
                ..Default::default()
            };
            let request = DeleteAclsRequest { filters: vec![filter] };
            let case = Case::new(3, move |_| request.clone());
            vec![case.needs(&[(Alter, Cluster)], "filter_results.error_code", CLUSTER)]
        }
        ApiKey::CreateDelegationToken => {
            let request = |names: &Names| CreateDelegationTokenRequest {
                owner_principal_type: Some("User".into()),
                owner_principal_name: Some(names.name.clone()),
                ..Default::default()
            };
            let denied = ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED;
            vec![Case::new(3, request).when("for another user").needs(
                &[(CreateTokens, User)],
                "error_code",
                denied,
            )]
        }
        // Possession of the token authorizes these.
        ApiKey::RenewDelegationToken => {
            vec![Case::new(2, |_| RenewDelegationTokenRequest::default())]
        }
        ApiKey::ExpireDelegationToken => {
            vec![Case::new(2, |_| ExpireDelegationTokenRequest::default())]
        }
        ApiKey::DescribeDelegationToken => {
            let needs = [(Describe, DelegationToken), (DescribeTokens, User)];
            vec![
                Case::new(3, |_| DescribeDelegationTokenRequest::default())
                    .when("for tokens of others")
                    .or(&needs, Rejection::Hidden(|names| &names.name)),
            ]
        }
        ApiKey::DescribeClientQuotas => {
            let request = |_: &Names| DescribeClientQuotasRequest::default();
            administration((DescribeConfigs, Cluster), request)
        }
        ApiKey::AlterClientQuotas => {
            let request = |_: &Names| AlterClientQuotasRequest {
                entries: vec![AlterClientQuotasEntry::default()],
                validate_only: true,
            };
            let case = Case::new(1, request);
            vec![case.needs(&[(AlterConfigs, Cluster)], "entries.error_code", CLUSTER)]
        }
        ApiKey::DescribeUserScramCredentials => {
            let request = |_: &Names| DescribeUserScramCredentialsRequest::default();
            administration((Describe, Cluster), request)
        }
        ApiKey::AlterUserScramCredentials => {
            let request = |names: &Names| AlterUserScramCredentialsRequest {
                deletions: vec![AlterUserScramCredentialsDeletion {
                    name: names.name.clone(),
                    mechanism: 1,
                }],
                ..Default::default()
            };
            let case = Case::new(0, request);
            vec![case.needs(&[(Alter, Cluster)], "results.error_code", CLUSTER)]
        }
        _ => Vec::new(),
    }
}
