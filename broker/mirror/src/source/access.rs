//! The source's ACLs and quotas. Each comes as the change that would add it, or as the reason why
//! this cluster cannot have it.

use ottla_access::AccessChange;
use ottla_broker_base::kafka_access::{entity, limit, limit_key, rule};
use ottla_kafka::messages::acls::{CreatableAcl, DescribeAclsRequest, DescribeAclsResponse};
use ottla_kafka::messages::quotas::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use ottla_model::error::ApiError;

use super::{Source, SourceError, check_code};

/// Kafka's number for every value of a filter's field.
const ANY: i8 = 1;
/// The source has no authorizer.
const SECURITY_DISABLED: i16 = 54;

type Read = Result<Vec<Result<AccessChange, String>>, SourceError>;

fn checked(change: Result<AccessChange, ApiError>) -> Result<AccessChange, String> {
    let change = change.map_err(|error| error.message)?;
    change.check().map_err(|error| error.to_string())?;
    Ok(change)
}

impl Source {
    pub async fn acls(&self) -> Read {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..DescribeAclsRequest::default()
        };
        let response: DescribeAclsResponse = self.call_any(1..=3, &request).await?;
        if response.error_code == SECURITY_DISABLED {
            return Ok(Vec::new());
        }
        check_code("DescribeAcls", response.error_code)?;
        let acls = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| {
                let rule = rule(&CreatableAcl {
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name.clone(),
                    resource_pattern_type: resource.pattern_type,
                    principal: acl.principal.clone(),
                    host: acl.host.clone(),
                    operation: acl.operation,
                    permission_type: acl.permission_type,
                });
                checked(rule.map(AccessChange::AddRule)).map_err(|why| {
                    let (who, what) = (&acl.principal, &resource.resource_name);
                    format!("an ACL of {who} on '{what}' is not copied: {why}")
                })
            })
        });
        Ok(acls.collect())
    }

    pub async fn quotas(&self) -> Read {
        let request = DescribeClientQuotasRequest::default();
        let response: DescribeClientQuotasResponse = self.call_any(0..=1, &request).await?;
        check_code("DescribeClientQuotas", response.error_code)?;
        let quotas = response.entries.iter().flatten().flat_map(|quota| {
            quota.values.iter().map(|it| {
                let change = limit_key(&it.key).and_then(|key| {
                    let (entity, limit) = (entity(&quota.entity)?, Some(limit(key, it.value)?));
                    Ok(AccessChange::SetLimit { entity, key, limit })
                });
                checked(change).map_err(|why| format!("a quota is not copied: {why}"))
            })
        });
        Ok(quotas.collect())
    }
}
