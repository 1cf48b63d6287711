//! Keeps a secured broker from serving anybody on outdated users and ACLs
//! (`docs/adr/0047-access-is-decided-on-confirmed-metadata.md`).

use std::time::Duration;

use futures::future::BoxFuture;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::decisions::catch_up;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use tokio::time::{Instant, timeout};

use crate::BrokerContext;

/// Refusals this soon after the start are not logged.
const USUAL_CATCH_UP: Duration = Duration::from_secs(5);
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

impl BrokerContext {
    /// Fails while this broker's users and ACLs may be outdated.
    pub fn check_metadata_is_fresh(&self) -> Result<(), ApiError> {
        if !self.config.is_secured() || !self.image.fresh_for().is_zero() {
            return Ok(());
        }
        let message = "this broker serves no clients until the active controller confirms its users and \
                       ACLs (see metadata.max.staleness.ms); check that the broker reaches a \
                       majority of the controllers";
        let has_just_started = self.image.now().since(ottla_model::Instant::ZERO) < USUAL_CATCH_UP;
        if !has_just_started && self.is_new_problem(&Caller::this_broker(""), message) {
            tracing::warn!("{message}");
        }
        Err(ApiError::new(ErrorCode::NodeStarting, message))
    }

    /// Whether the metadata can take anything away from a caller. It cannot from a node, nor from a
    /// super user who needs no stored password.
    pub fn is_revocable(&self, caller: &Caller) -> bool {
        let is_ordinary = |it| !self.config.access.super_users.contains(it);
        caller.password_version.is_some()
            || self.config.is_secured() && caller.principal.as_ref().is_some_and(is_ordinary)
    }

    /// Fails if the caller's password is no longer valid, or if this broker cannot tell.
    pub fn check_not_revoked(&self, caller: &Caller) -> Result<(), ApiError> {
        if let (Some(user), shown @ Some(_)) = (&caller.principal, caller.password_version)
            && self.image.current().access.password_version(user.name()) != shown
        {
            // As after a closed connection, the outcome is unknown, and the client logs in again.
            let message = format!("{user} was removed, or has a new password");
            return Err(ApiError::new(ErrorCode::NetworkException, message));
        }
        match self.is_revocable(caller) {
            true => self.check_metadata_is_fresh(),
            false => Ok(()),
        }
    }

    /// Waits until `check` fails. It runs when users change, and when the metadata becomes stale.
    pub async fn wait_until_revoked(&self, check: impl Fn() -> Result<(), ApiError>) -> ApiError {
        let mut changes = self.image.access_changes();
        loop {
            let left = Some(self.image.fresh_for()).filter(|it| !it.is_zero());
            if let Err(error) = check() {
                return error;
            }
            drop(timeout(left.unwrap_or(Duration::from_secs(1)), changes.changed()).await);
        }
    }

    /// Checks a permitted change again, against all that the controllers have committed by now.
    pub fn confirm_access<'a>(
        &'a self,
        caller: &'a Caller,
        deadline: Instant,
        needs: &'a [(Operation, Resource<'a>)],
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            if needs.is_empty() || !self.config.is_secured() || !self.is_revocable(caller) {
                return Ok(());
            }
            catch_up(&self.controllers, &self.image, deadline).await?;
            self.check_not_revoked(caller)?;
            // The audit log has what was allowed already.
            let mut lost = needs.iter().filter(|it| !self.permits(caller, it.0, it.1));
            lost.try_for_each(|it| self.permit(caller, it.0, it.1))
        })
    }

    /// Like `permit`, for a change that the controllers do not decide.
    pub async fn permit_confirmed(
        &self,
        caller: &Caller,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ApiError> {
        self.permit(caller, operation, resource)?;
        let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
        self.confirm_access(caller, deadline, &[(operation, resource)])
            .await
    }
}
