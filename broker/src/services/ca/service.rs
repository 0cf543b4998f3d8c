//! The CA service. Any node with the CA's key renews the certificate of a registered key, also
//! without a quorum. Registering a key takes the active controller.

use std::net::IpAddr;
use std::time::SystemTime;

use milena_auth::authority::{Authority, NODE_PRINCIPAL, RequestedKey};
use milena_auth::join_token::JoinSecret;
use milena_auth::node_certificate::NodeCertificate;
use milena_cluster::configs::broker_keys;
use milena_cluster::trust::{
    CaState, JoinRejection, JoinRequest, JoinTokenCreator, KeyRejection, NodeStanding,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::config::{NODE_LISTENER, SecureFiles};
use milena_runtime::security::audit::AuditedChange;
use milena_runtime::security::{
    AclOperation, AclResource, Principal, RequestOrigin, RequestedApi, Requester,
};
use milena_runtime::system::blocking::run_blocking_in_place;

use super::controller::{catch_up, change_registry, cluster_nodes, trusted_cas};
use super::identity::protocol::{
    CaRequest, CaResponse, CertificateRequest, MAX_HOSTS, MemberRequest,
};
use super::identity::{IdentityFiles, admitted_key};
use crate::broker::Broker;
use crate::controller::active_controller::listener_address;

/// The client of a request.
#[derive(Clone, Debug)]
pub struct CaCaller {
    pub address: IpAddr,
    /// The certificate whose key it has. Nothing else about the certificate is verified.
    pub certificate: Option<NodeCertificate>,
}

/// `Err` is a response that ends the request early.
type Outcome<T = CaResponse> = Result<T, CaResponse>;

pub async fn handle(broker: &Broker, caller: &CaCaller, request: CaRequest) -> CaResponse {
    let Some(files) = &broker.config.secure else { return rejected("this node has no CA") };
    let service = Service { broker, files, caller };
    let outcome = match request {
        CaRequest::Join { secret, node_id, cluster_id, certificate } => {
            let secret = JoinSecret::from_bytes(&secret);
            let outcome = service.join(secret, node_id, cluster_id, &certificate).await;
            if let Err(CaResponse::Rejected(reason)) = &outcome {
                audit_join(broker, caller.address, secret.as_ref(), Err(reason));
            }
            outcome
        }
        CaRequest::Member { node_id, request } => service.serve_member(node_id, request).await,
    };
    outcome.unwrap_or_else(|response| response)
}

/// Logs and audits the use or the rejection of a join token.
fn audit_join(
    broker: &Broker,
    address: IpAddr,
    secret: Option<&JoinSecret>,
    outcome: Result<&String, &String>,
) {
    let mut token = secret.map_or_else(|| "malformed".to_owned(), JoinSecret::hash);
    token.truncate(16);
    match outcome {
        Ok(result) => {
            let requester = Requester::anonymous(address);
            let origin = RequestOrigin { requester: &requester, api: RequestedApi::Ca };
            let change =
                AuditedChange::new(format!("JOIN_TOKEN:{token}"), format!("used: {result}"));
            broker.security.audit.changed(origin, change);
        }
        Err(reason) => {
            // The audit log only counts repetitions. Someone has a copy of a real token here.
            if *reason == JoinRejection::Used.to_string() {
                warn!(%address, token, "a join token was presented a second time");
            }
            let reason = format!("token {token}: {reason}");
            broker.guard(NODE_LISTENER, address).failed("JOIN_TOKEN", None, &reason);
        }
    }
}

fn rejected(reason: impl ToString) -> CaResponse {
    CaResponse::Rejected(reason.to_string())
}

fn retry(reason: impl ToString) -> CaResponse {
    CaResponse::Retry(reason.to_string())
}

fn undecided(code: ErrorCode) -> CaResponse {
    retry(format!("the active controller cannot decide: {code}"))
}

fn requested_key(request: &CertificateRequest) -> Outcome<RequestedKey> {
    let key = RequestedKey::from_request(&request.csr).filter(|_| request.hosts.len() <= MAX_HOSTS);
    key.ok_or_else(|| rejected("the certificate signing request is not valid"))
}

struct Service<'a> {
    broker: &'a Broker,
    files: &'a SecureFiles,
    caller: &'a CaCaller,
}

impl Service<'_> {
    fn ca(&self) -> Outcome<CaState> {
        let state = trusted_cas(self.broker, self.files).map_err(|error| {
            debug!(%error, "the CA service is not available");
            retry("the node cannot use its files; see its log")
        })?;
        state.ok_or_else(|| retry("the nodes do not have their own identities yet"))
    }

    /// The CA that signs now, with its key.
    fn signer(&self) -> Outcome<(Authority, CaState)> {
        let state = self.ca()?;
        let signer = IdentityFiles(self.files).authority(state.signer());
        let missing = "the node does not have the CA's key; see `milena cluster ca status`";
        Ok((signer.ok_or_else(|| retry(missing))?, state))
    }

    /// Continues only on the active controller, with an up-to-date view.
    async fn as_controller(&self) -> Outcome<()> {
        let quorum = self.broker.controllers.local.quorum();
        if quorum.is_leading {
            return catch_up(self.broker).await.map_err(undecided);
        }
        let leader = listener_address(&quorum.leader_endpoints, NODE_LISTENER);
        Err(leader.map_or_else(|| retry("no controller is active"), CaResponse::Redirect))
    }

    fn issue(
        &self,
        node: (i32, &RequestedKey),
        request: &CertificateRequest,
        token_secret: Option<String>,
    ) -> Outcome {
        let (signer, ca) = self.signer()?;
        let lifetime = self.broker.config.get(broker_keys::MILENA_CERTIFICATE_LIFETIME_MS);
        let leaf = signer.certify_key(node, &request.hosts, SystemTime::now(), lifetime);
        let chain = leaf.map_err(retry)? + &ca.signer().chain.concat();
        Ok(CaResponse::Certificate { chain, ca: Box::new(ca), token_secret })
    }

    async fn join(
        &self,
        secret: Option<JoinSecret>,
        node_id: Option<i32>,
        cluster_id: Option<String>,
        certificate: &CertificateRequest,
    ) -> Outcome {
        let broker = self.broker;
        self.as_controller().await?;
        let secret = secret.ok_or_else(|| rejected(JoinRejection::UnknownToken))?;
        let token = secret.hash();
        // Checked here too, so that unauthenticated clients put no work on the controller's thread.
        let Some(entry) = broker.config.nodes.view().registry.tokens.get(&token).cloned() else {
            let has_expired = secret.expires_at <= broker.clock.now().0.unsigned_abs() / 1000;
            let why =
                if has_expired { JoinRejection::Expired } else { JoinRejection::UnknownToken };
            return Err(rejected(why));
        };
        if entry.used_for.is_none() && entry.created_by.is_some_and(|it| !self.may_invite(&it)) {
            return Err(rejected(JoinRejection::CreatorDenied));
        }
        if cluster_id.is_some_and(|id| *id != *broker.cluster_id) {
            return Err(rejected("its log.dirs belong to another cluster; use empty directories"));
        }
        if node_id.is_some_and(|id| id < 0) {
            return Err(rejected("its node.id is negative"));
        }
        let key = requested_key(certificate)?;
        // The token stays unused if no certificate can be issued.
        self.signer()?;
        let alive = cluster_nodes(broker).await.map_err(undecided)?.alive;
        let request = JoinRequest { token, key: key.fingerprint().to_hex(), node_id };
        let joined = change_registry(broker, move |it, now_ms| it.join(&request, &alive, now_ms));
        let address = self.caller.address;
        let id = match joined.await.map_err(undecided)? {
            Ok(id) => id,
            Err(alive @ JoinRejection::NodeIsAlive(_)) => {
                audit_join(broker, address, Some(&secret), Err(&alive.to_string()));
                return Err(retry(alive));
            }
            Err(rejection) => return Err(rejected(rejection)),
        };
        audit_join(broker, address, Some(&secret), Ok(&format!("it is node {id}")));
        self.issue((id, &key), certificate, Some(self.files.token_secret()))
    }

    /// Whether the creator of a join token still has the permission to create one.
    fn may_invite(&self, creator: &JoinTokenCreator) -> bool {
        Principal::parse(&creator.principal).is_some_and(|principal| {
            let requester = Requester { principal, address: creator.address };
            let authorizer = &self.broker.security.authorizer;
            authorizer.sees(&requester, AclOperation::Alter, AclResource::Cluster)
        })
    }

    async fn serve_member(&self, node: i32, request: MemberRequest) -> Outcome {
        let ca = self.ca()?;
        let caller = self.caller.certificate.as_ref();
        let caller = caller.filter(|it| it.node_id.is_none_or(|id| id == node));
        let caller = caller.ok_or_else(|| rejected("the certificate is not that of this node"))?;
        self.authenticate(node, caller, &ca).await?;
        match request {
            MemberRequest::State => Ok(CaResponse::State(Box::new(ca))),
            MemberRequest::Certify(request) => self.certify(node, caller, &request).await,
            _ if caller.node_id.is_none() => Err(rejected("the node needs its own certificate")),
            MemberRequest::CaKeys => self.ca_keys(node, &ca),
            MemberRequest::TokenSecret => self.token_secret(node),
            MemberRequest::Report(report) => {
                self.as_controller().await?;
                if report.key != caller.key.to_hex() {
                    return Err(rejected("the report is not about this certificate"));
                }
                let stored =
                    change_registry(self.broker, move |it, _| it.record_report(node, report));
                stored.await.map(|()| CaResponse::Done).map_err(undecided)
            }
        }
    }

    /// Checks the caller's key against the registry. The certificate may have expired, or be from
    /// an earlier CA: its node may have been down.
    async fn authenticate(&self, node: i32, caller: &NodeCertificate, ca: &CaState) -> Outcome<()> {
        let standing = || {
            let view = self.broker.config.nodes.view();
            let is_listed = view.registry.nodes.contains_key(&node);
            let first = Some(ca.oldest()).filter(|ca| ca.generation == 1);
            let is_shared = || first.is_some_and(|ca| caller.is_signed_by(&ca.certificate));
            let standing = match caller.node_id {
                Some(_) => view.standing(caller),
                None if is_listed && is_shared() => NodeStanding::Member,
                None => NodeStanding::Unknown,
            };
            (standing, is_listed)
        };
        if standing().0 == NodeStanding::Unknown {
            self.as_controller().await?;
            self.register_if_admitted(node, caller).await?;
        }
        match standing() {
            (NodeStanding::Member, _) => Ok(()),
            (NodeStanding::Unknown, true) => Err(CaResponse::NotRegistered),
            (NodeStanding::Unknown | NodeStanding::Revoked, _) => Err(CaResponse::Removed),
        }
    }

    /// Registers the caller's key if an operator has admitted it in place of a lost one.
    async fn register_if_admitted(&self, node: i32, caller: &NodeCertificate) -> Outcome<()> {
        let key = caller.key.to_hex();
        let is_admitted = caller.node_id.is_some()
            && run_blocking_in_place(|| admitted_key(self.files, node)).as_ref() == Some(&key);
        if !is_admitted {
            return Ok(());
        }
        let change =
            AuditedChange::new(format!("NODE:{node}"), format!("lost key replaced by {key}"));
        let replaced = change_registry(self.broker, move |it, _| it.replace_lost_key(node, &key));
        if replaced.await.map_err(undecided)?.is_ok() {
            self.audit(change);
        }
        Ok(())
    }

    async fn certify(
        &self,
        node: i32,
        caller: &NodeCertificate,
        request: &CertificateRequest,
    ) -> Outcome {
        let key = requested_key(request)?;
        let current = caller.node_id.map(|_| caller.key.to_hex());
        let new = key.fingerprint().to_hex();
        if current.as_ref() != Some(&new) {
            self.as_controller().await?;
            self.signer()?;
            let view = self.broker.config.nodes.view();
            let is_repeated = view.registry.standing(Some(node), &new) == NodeStanding::Member;
            let change =
                AuditedChange::new(format!("NODE:{node}"), format!("key {new} registered"));
            let replaced = change_registry(self.broker, move |registry, _| {
                registry.replace_key(node, current.as_deref(), &new)
            });
            replaced.await.map_err(undecided)?.map_err(|rejection| match rejection {
                KeyRejection::Removed => CaResponse::Removed,
                KeyRejection::NotOwner => CaResponse::NotRegistered,
                KeyRejection::Conflict => rejected(rejection),
            })?;
            if !is_repeated {
                self.audit(change);
            }
        }
        self.issue((node, &key), request, None)
    }

    fn ca_keys(&self, node: i32, ca: &CaState) -> Outcome {
        let view = self.broker.config.nodes.view();
        let entry = view.registry.nodes.get(&node).filter(|_| view.is_committed);
        // The metadata records who may have a key before anyone gets it.
        if !entry.is_some_and(|it| it.is_voter && it.granted_generation == ca.newest.generation) {
            return Err(retry("only voters get the CA's key"));
        }
        let files = IdentityFiles(self.files);
        files.authority(&ca.newest).ok_or_else(|| retry("the node does not have the CA's key"))?;
        self.audit(AuditedChange::new(format!("NODE:{node}"), "received the CA's key"));
        Ok(CaResponse::CaKeys(files.ca_keys(ca)))
    }

    fn token_secret(&self, node: i32) -> Outcome {
        let secret = self.files.token_secret();
        // Only a node in contact with the active controller knows that the caller was not removed.
        let is_current = self.broker.config.nodes.view().is_committed
            && self.broker.controllers.local.quorum().has_leader_contact;
        if secret.is_empty() || !is_current {
            return Err(retry("the node cannot provide the key for delegation tokens"));
        }
        let change = "received the key for delegation tokens";
        self.audit(AuditedChange::new(format!("NODE:{node}"), change));
        Ok(CaResponse::TokenSecret(secret))
    }

    fn audit(&self, change: AuditedChange) {
        let principal = Principal::parse(NODE_PRINCIPAL).unwrap_or_else(Principal::anonymous);
        let requester = Requester { principal, address: self.caller.address };
        let origin = RequestOrigin { requester: &requester, api: RequestedApi::Ca };
        self.broker.security.audit.changed(origin, change);
    }
}
