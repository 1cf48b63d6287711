//! Whether a caller may do something. Every service asks here before it does anything.

use ottla_access::{Because, Decision, Operation, Resource, ResourceKind};
use ottla_broker_base::Caller;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::lookup::{TopicRef, no_topic_with};
use crate::BrokerContext;

impl BrokerContext {
    /// Whether a caller may do something, and what decides.
    pub fn decide(
        &self,
        caller: &Caller,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Decision {
        let Some(asker) = caller.asker() else {
            return Decision {
                is_allowed: true,
                because: Because::SuperUser,
            };
        };
        let rules = &self.image.current().access.rules;
        rules.decide(&self.config.access, asker, operation, resource)
    }

    /// Whether a caller may do something. For lists, which leave out what it may not see.
    pub fn permits(&self, caller: &Caller, operation: Operation, resource: Resource<'_>) -> bool {
        self.decide(caller, operation, resource).is_allowed || self.config.access.only_reports
    }

    /// All that a caller may do with a resource.
    pub fn allowed(
        &self,
        caller: &Caller,
        resource: Resource<'_>,
    ) -> impl Iterator<Item = Operation> {
        let operations = resource.kind.operations().iter().copied();
        operations.filter(move |operation| self.permits(caller, *operation, resource))
    }

    /// Refuses a caller that may not do something. The error does not tell whether the resource
    /// exists, nor which rule decides.
    pub fn permit(
        &self,
        caller: &Caller,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ApiError> {
        let decision = self.decide(caller, operation, resource);
        self.audit(caller, operation, resource, &decision);
        match decision.is_allowed || self.config.access.only_reports {
            true => Ok(()),
            false => Err(denied(caller, operation, resource)),
        }
    }

    /// Refuses a caller that may not do something with a topic. Whoever knows only the id of a
    /// topic, and may not describe it, does not learn whether it exists.
    pub fn permit_topic(
        &self,
        caller: &Caller,
        operation: Operation,
        named: TopicRef<'_>,
    ) -> Result<(), ApiError> {
        match named {
            TopicRef::Name(name) => self.permit(caller, operation, Resource::topic(name)),
            TopicRef::Id(id) => {
                let image = self.image.current();
                let Some(topic) = image.topic(id) else {
                    return Ok(());
                };
                let topic = Resource::topic(topic.name.as_str());
                self.permit(caller, operation, topic).map_err(|denied| {
                    match self.permits(caller, Operation::Describe, topic) {
                        true => denied,
                        false => no_topic_with(id),
                    }
                })
            }
        }
    }

    /// Whether a caller sees every topic.
    pub fn sees_all_topics(&self, caller: &Caller) -> bool {
        let Some(asker) = caller.asker().filter(|_| !self.config.access.only_reports) else {
            return true;
        };
        let rules = &self.image.current().access.rules;
        let (operation, kind) = (Operation::Describe, ResourceKind::Topic);
        rules.decides_for_all(&self.config.access, asker, operation, kind)
    }

    /// Refuses a caller that may not use an operation on any resource of a kind.
    pub fn permit_any(
        &self,
        caller: &Caller,
        operation: Operation,
        kind: ResourceKind,
    ) -> Result<(), ApiError> {
        let Some(asker) = caller.asker() else {
            return Ok(());
        };
        let rules = &self.image.current().access.rules;
        match rules.decides_for_any(&self.config.access, asker, operation, kind) {
            true => Ok(()),
            false => {
                let resource = Resource { kind, name: "" };
                self.permit(caller, operation, resource).map_err(|_| {
                    let message = format!("{} may not {operation} any {kind}", who(caller));
                    ApiError::new(ErrorCode::ClusterAuthorizationFailed, message)
                })
            }
        }
    }
}

fn denied(caller: &Caller, operation: Operation, resource: Resource<'_>) -> ApiError {
    let code = match resource.kind {
        ResourceKind::Topic => ErrorCode::TopicAuthorizationFailed,
        ResourceKind::Group => ErrorCode::GroupAuthorizationFailed,
        ResourceKind::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        ResourceKind::Cluster
        | ResourceKind::Subject
        | ResourceKind::DelegationToken
        | ResourceKind::User => ErrorCode::ClusterAuthorizationFailed,
    };
    let name = match resource.kind {
        ResourceKind::Cluster => "the cluster".to_owned(),
        kind => format!("{kind} '{}'", resource.name),
    };
    let message = format!("{} may not {operation} {name}", who(caller));
    ApiError::new(code, message)
}

fn who(caller: &Caller) -> String {
    let principal = caller.principal.as_ref();
    principal.map_or_else(String::new, ToString::to_string)
}
