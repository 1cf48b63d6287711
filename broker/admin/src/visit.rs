//! People and programs that visit the node itself over HTTP.

use std::sync::Arc;

use ottla_access::{Host, Operation, Principal, Resource};
use ottla_auth::Secret;
use ottla_broker_base::{Caller, Listener, certified};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::Connection;

use super::Broker;
use super::identify::Proof;

impl Broker {
    /// Finds out who a visitor is, by the header `authorization` or by its certificate.
    pub async fn visitor(
        self: &Arc<Self>,
        connection: Connection,
        authorization: Option<&str>,
    ) -> Result<Caller, ApiError> {
        let principal = certified(Some(&connection));
        let mut caller = Caller {
            address: connection.peer(),
            principal: Some(principal.unwrap_or_else(Principal::anonymous)),
            connection: Some(connection),
            client_id: Arc::from("http"),
            listener: Listener::Client,
            password_version: None,
        };
        let policy = self.config.login_of(&caller);
        if let Some(text) = authorization.filter(|_| policy.checks_credentials) {
            self.identify(&mut caller, Proof::parse(text)?).await?;
        }
        let is_anonymous = caller
            .principal
            .as_ref()
            .is_some_and(Principal::is_anonymous);
        if is_anonymous && policy.is_required {
            let message = "log in first";
            return Err(ApiError::new(ErrorCode::SaslAuthenticationFailed, message));
        }
        self.check_not_revoked(&caller)?;
        Ok(caller)
    }

    /// Refuses a visitor that may not see the node's state, or change it.
    pub fn admit(&self, caller: &Caller, changes: bool) -> Result<(), ApiError> {
        let operation = match changes {
            true => Operation::Alter,
            false => Operation::Describe,
        };
        self.permit(caller, operation, Resource::cluster())
    }

    /// Whether the console's calls name the address of a visitor, which takes the node's
    /// certificate. If they cannot, a visitor with host ACLs is refused. `user` is whom the calls
    /// have credentials of.
    pub fn forwards_address(
        &self,
        connection: &Connection,
        user: Option<&str>,
    ) -> Result<bool, ApiError> {
        let (image, policy) = (self.image.current(), &self.config.access);
        let obstacle = match user {
            _ if !policy.is_closed => return Ok(false),
            _ if !self.config.login_at(Some(connection)).identifies_nodes => {
                match connection.listener() {
                    None if self.config.login.mechanisms.is_none() => {
                        "while security.client_tls is \"refused\""
                    }
                    _ => "on a listener that does not verify the certificates of nodes",
                }
            }
            _ => return Ok(true),
        };
        let principal = user.map_or_else(Principal::anonymous, Principal::user);
        let mut acls = image.access.rules.iter();
        if policy.only_reports
            || policy.super_users.contains(&principal)
            || acls.all(|acl| acl.host == Host::Any || !acl.who.includes(&principal))
        {
            return Ok(false);
        }
        let message = format!("the console cannot apply the host ACLs of {principal} {obstacle}");
        Err(ApiError::new(
            ErrorCode::ClusterAuthorizationFailed,
            message,
        ))
    }

    /// Opens a session for a visitor that has shown a password, and says how long it lasts, in
    /// seconds.
    pub fn session(&self, caller: &Caller) -> Result<(Secret, i64), ApiError> {
        let (session, until_ms) = self.open_session(caller)?;
        Ok((session, (until_ms - self.clock.wall().0) / 1_000))
    }
}
