//! `AccessService`: permissions, users and quotas.

use ottla_access::{Access, Because, Operation, Principal, Resource, ResourceKind};
use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_base::{Caller, Listener};
use ottla_broker_grpc_data::call::caller;
use ottla_broker_grpc_data::call::deadline;
use ottla_broker_service::access::{self, Part, Question};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::access::{changes, named, quota_wire, rule_wire};
use ottla_proto::handlers::AccessService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tonic::{Request, Response, Status};

/// The service over one broker.
#[derive(Clone)]
pub struct AccessRpc(pub BrokerCell);

impl AccessRpc {
    fn broker(&self) -> Result<&Broker, Status> {
        let broker = self.0.get().map_err(|error| to_status(&error))?;
        Ok(broker)
    }
}

impl AccessService for AccessRpc {
    async fn alter_access(
        &self,
        request: Request<v1::AlterAccessRequest>,
    ) -> Result<Response<v1::AlterAccessResponse>, Status> {
        let broker = self.broker()?;
        let (caller, deadline) = (caller(&request, Listener::Client), deadline(&request));
        let v1::AlterAccessRequest {
            changes: all,
            force,
        } = request.into_inner();
        let altered = async {
            let changes = changes(all)?;
            // The controller also takes ACLs that never match, for Kafka's clients.
            for (index, change) in changes.iter().enumerate() {
                if let ottla_access::AccessChange::AddRule(acl) = change
                    && let Err(reason) = acl.check()
                {
                    let error = ApiError::new(ErrorCode::InvalidRequest, reason.to_string());
                    return Err(error.in_field(format!("changes[{index}]")));
                }
            }
            access::alter(broker, &caller, deadline, changes, force).await
        };
        altered.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::AlterAccessResponse {}))
    }

    async fn describe_access(
        &self,
        request: Request<v1::DescribeAccessRequest>,
    ) -> Result<Response<v1::DescribeAccessResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let parts = parts(&request.into_inner());
        let access = access::describe(broker, &caller, &parts);
        let access = access.map_err(|error| to_status(&error))?;
        Ok(Response::new(described(&access, &parts)))
    }

    async fn explain_access(
        &self,
        request: Request<v1::ExplainAccessRequest>,
    ) -> Result<Response<v1::ExplainAccessResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let explained = explain(broker, &caller, &request.into_inner());
        explained
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }
}

/// The parts that a request asks for.
fn parts(request: &v1::DescribeAccessRequest) -> Vec<Part> {
    let wanted = [
        (request.rules, Part::Rules),
        (request.users, Part::Credentials),
        (request.quotas, Part::Quotas),
    ];
    let named = wanted.iter().filter(|(is_wanted, _)| *is_wanted);
    let named: Vec<Part> = named.map(|(_, part)| *part).collect();
    match named.is_empty() {
        true => Part::ALL.to_vec(),
        false => named,
    }
}

fn described(access: &Access, parts: &[Part]) -> v1::DescribeAccessResponse {
    let mut response = v1::DescribeAccessResponse::default();
    if parts.contains(&Part::Rules) {
        response.rules = access.rules.iter().map(rule_wire).collect();
    }
    if parts.contains(&Part::Credentials) {
        let users = access.users().map(|(name, credentials)| v1::UserView {
            name: name.to_owned(),
            mechanisms: credentials
                .iter()
                .map(|(mechanism, credential)| v1::UserMechanism {
                    mechanism: mechanism.name().to_owned(),
                    iterations: credential.iterations,
                })
                .collect(),
        });
        response.users = users.collect();
    }
    if parts.contains(&Part::Quotas) {
        let quotas = access.quotas.iter();
        let quotas = quotas.map(|(entity, key, limit)| quota_wire(entity, key, Some(limit)));
        response.quotas = quotas.collect();
    }
    response
}

fn explain(
    broker: &Broker,
    caller: &Caller,
    wire: &v1::ExplainAccessRequest,
) -> Result<v1::ExplainAccessResponse, ApiError> {
    let invalid = |field: &str, message: String| {
        ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
    };
    let principal = match wire.principal.as_str() {
        "" => None,
        text => Some(Principal::parse(text).ok_or_else(|| {
            invalid(
                "principal",
                format!("'{text}' is no principal: write User:NAME"),
            )
        })?),
    };
    let address = match wire.host.as_str() {
        "" => None,
        text => {
            let address = text.parse();
            Some(address.map_err(|_| invalid("host", format!("'{text}' is not an IP address")))?)
        }
    };
    let kind = named(&wire.resource, "resource", ResourceKind::from_name)?;
    let resource = match kind {
        ResourceKind::Cluster => Resource::cluster(),
        kind => Resource {
            kind,
            name: &wire.name,
        },
    };
    let question = Question {
        principal,
        address,
        operation: named(&wire.operation, "operation", Operation::from_name)?,
        resource,
    };
    let explained = access::explain(broker, caller, &question)?;
    let decision = explained.decision;
    let mut reason = decision.because.to_string();
    if explained.only_reports && !decision.is_allowed {
        reason.push_str("; this broker only reports denials, and allows it");
    }
    Ok(v1::ExplainAccessResponse {
        allowed: decision.is_allowed,
        reason,
        rule: match &decision.because {
            Because::Rule(rule) => Some(rule_wire(rule)),
            _ => None,
        },
    })
}
