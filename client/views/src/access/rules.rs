//! Rules, and whether somebody may do something.

use ottla_access::{ResourceKind, Rule, Who};
use ottla_client::v1::ExplainAccessRequest;
use ottla_client::{Client, ClientError};
use ottla_proto::access::rule;
use serde::Serialize;

/// The resources that people make rules about.
pub const RESOURCES: [ResourceKind; 5] = [
    ResourceKind::Topic,
    ResourceKind::Group,
    ResourceKind::TransactionalId,
    ResourceKind::Subject,
    ResourceKind::Cluster,
];

/// A rule in text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Listed {
    pub principal: String,
    pub permission: &'static str,
    pub operation: &'static str,
    pub resource: &'static str,
    pub name: String,
    pub pattern: &'static str,
    pub host: String,
}

impl From<&Rule> for Listed {
    fn from(rule: &Rule) -> Listed {
        Listed {
            principal: rule.who.to_string(),
            permission: rule.permission.name(),
            operation: rule.operation.name(),
            resource: rule.pattern.resource.name(),
            name: rule.pattern.name.clone(),
            pattern: rule.pattern.kind.name(),
            host: rule.host.to_string(),
        }
    }
}

/// All rules of the cluster.
pub async fn all(client: &Client) -> Result<Vec<Rule>, ClientError> {
    let rules = client.access().rules().await?;
    let rules: Result<_, _> = rules.into_iter().map(rule).collect();
    Ok(rules?)
}

/// Reads `User:NAME` or `User:*`; `User:` may be left out.
pub fn parse_who(text: &str) -> Result<Who, &'static str> {
    let known = match text.contains(':') {
        true => Who::parse(text),
        false => Who::parse(&format!("User:{text}")),
    };
    known.ok_or("write User:NAME, or User:* for everybody")
}

/// Whether a rule applies to a user. `User:*` selects the rules for everybody.
pub fn is_about(rule: &Rule, who: &Who) -> bool {
    match who {
        Who::One(principal) => rule.who.includes(principal),
        _ => rule.who == *who,
    }
}

/// Whether somebody may do something, and what decides.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Explained {
    pub allowed: bool,
    pub reason: String,
    /// Absent if no rule decides.
    pub rule: Option<Listed>,
}

/// Asks the cluster whether somebody may do something.
pub async fn explain(
    client: &Client,
    question: ExplainAccessRequest,
) -> Result<Explained, ClientError> {
    let answer = client.access().explain(question).await?;
    let rule = answer.rule.map(rule).transpose()?;
    Ok(Explained {
        allowed: answer.allowed,
        reason: answer.reason,
        rule: rule.as_ref().map(Listed::from),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_named_with_or_without_its_type() {
        let who = |text| parse_who(text).map(|who| who.to_string());
        assert_eq!(who("bob").unwrap(), "User:bob");
        assert_eq!(who("User:bob").unwrap(), "User:bob");
        assert_eq!(who("*").unwrap(), "User:*");
        assert!(who("").is_err() && who("Group:x").is_err());
    }
}
