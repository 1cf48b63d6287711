//! Permissions, users and quotas of a cluster.

use ottla_proto::v1;
use ottla_proto::v1::access_service_client::AccessServiceClient;

use crate::client::Client;
use crate::error::ClientError;
use crate::retry::{Call, call_service};

/// The permissions, users and quotas of a cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Access {
    client: Client,
}

/// Calls a method of the service at any broker.
macro_rules! call {
    ($access:expr, $what:literal, $method:ident, $request:expr) => {{
        let call = Call::new(&$access.client, $what);
        call_service!(call, AccessServiceClient::$method, $request)
    }};
}

impl Access {
    pub(crate) fn new(client: Client) -> Access {
        Access { client }
    }

    /// Makes all changes or none. A change that is made already is no error.
    ///
    /// ```no_run
    /// # async fn example(client: ottla_client::Client) -> Result<(), ottla_client::ClientError> {
    /// use ottla_client::v1::{AccessChange, AccessRule, access_change::Change};
    ///
    /// let rule = AccessRule {
    ///     principal: "User:bob".to_owned(),
    ///     permission: "allow".to_owned(),
    ///     operation: "read".to_owned(),
    ///     resource: "topic".to_owned(),
    ///     name: "orders".to_owned(),
    ///     ..AccessRule::default()
    /// };
    /// let change = Some(Change::AddRule(rule));
    /// client.access().alter(vec![AccessChange { change }], false).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `INVALID_REQUEST` names a change that is not valid. `POLICY_VIOLATION` if the caller could
    /// not change permissions any more afterwards, unless `force` is set.
    pub async fn alter(
        &self,
        changes: Vec<v1::AccessChange>,
        force: bool,
    ) -> Result<(), ClientError> {
        let request = v1::AlterAccessRequest { changes, force };
        let altered = call!(
            self,
            "changing ACLs, users or quotas",
            alter_access,
            request
        );
        altered.map(|v1::AlterAccessResponse {}| ())
    }

    /// All rules, ordered by resource.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED` if the caller may not see them.
    pub async fn rules(&self) -> Result<Vec<v1::AccessRule>, ClientError> {
        let request = v1::DescribeAccessRequest {
            rules: true,
            ..v1::DescribeAccessRequest::default()
        };
        let described = call!(self, "listing the ACLs", describe_access, request);
        Ok(described?.rules)
    }

    /// The users with a password, ordered by name.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED` if the caller may not see them.
    pub async fn users(&self) -> Result<Vec<v1::UserView>, ClientError> {
        let request = v1::DescribeAccessRequest {
            users: true,
            ..v1::DescribeAccessRequest::default()
        };
        let described = call!(self, "listing the users", describe_access, request);
        Ok(described?.users)
    }

    /// All quotas, ordered by whom they are for.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED` if the caller may not see them.
    pub async fn quotas(&self) -> Result<Vec<v1::QuotaChange>, ClientError> {
        let request = v1::DescribeAccessRequest {
            quotas: true,
            ..v1::DescribeAccessRequest::default()
        };
        let described = call!(self, "listing the quotas", describe_access, request);
        Ok(described?.quotas)
    }

    /// Whether somebody may do something, and which rule decides.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the resource has no such operation; `CLUSTER_AUTHORIZATION_FAILED` if
    /// the caller may not see rules.
    pub async fn explain(
        &self,
        question: v1::ExplainAccessRequest,
    ) -> Result<v1::ExplainAccessResponse, ClientError> {
        call!(self, "explaining a permission", explain_access, question)
    }
}
