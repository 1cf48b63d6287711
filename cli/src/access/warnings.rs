//! Warns of new ACLs that do not have the effect that they seem to have.

use std::collections::{BTreeMap, BTreeSet};

use ottla_access::{Host, Pattern, PatternKind, Permission, Rule, Who};
use ottla_client::Client;
use ottla_client::v1::ExplainAccessRequest;

use crate::output;

/// Prints the warnings about ACLs that were just added.
pub async fn print(client: &Client, added: &[Rule]) {
    let warnings = added
        .iter()
        .flat_map(|it| [about_pattern(&it.pattern), about_principal(&it.who)]);
    let mut warnings: BTreeSet<String> = warnings.flatten().collect();
    let cluster = client.admin().describe_cluster().await;
    if cluster.is_ok_and(|it| it.is_open) {
        warnings.insert(
            "ACLs are stored but not enforced: the broker has no [security] section, or \
             security.mode is \"transition\""
                .to_owned(),
        );
    } else {
        let denials = added.iter().filter(|it| it.permission == Permission::Deny);
        let by_user: BTreeMap<_, _> = denials.map(|it| (it.who.to_string(), it)).collect();
        for denial in by_user.into_values() {
            warnings.extend(about_denial(client, denial).await);
        }
    }
    for warning in warnings {
        output::note(format_args!("warning: {warning}"));
    }
}

/// `*` is a wildcard only as a whole literal name.
fn about_pattern(pattern: &Pattern) -> Option<String> {
    let name = &pattern.name;
    (pattern.kind == PatternKind::Prefixed && name.contains('*')).then(|| {
        format!("the * in the prefix {name} is no wildcard; only the literal name * matches all")
    })
}

/// Warns of a distinguished name that no certificate has as its user by default.
fn about_principal(who: &Who) -> Option<String> {
    let Who::One(principal) = who else {
        return None;
    };
    let name = principal.name().replace(r"\,", "_");
    let attributes = name.split([',', '+']);
    let names = attributes.filter(|it| it.replace(' ', "").starts_with("CN="));
    match names.count() {
        1.. if name.contains(", ") || name.contains(" = ") => Some(format!(
            "{principal} matches no certificate: write the subject without spaces around ',' and \
             '=', and check security.principal_mapping_rules"
        )),
        1 => Some(format!(
            "by default the user of a certificate is its common name alone; {principal} matches \
             only if the brokers set security.principal_mapping_rules, such as \"DEFAULT\""
        )),
        _ => None,
    }
}

/// Asks whether the user is allowed without any ACL, as super users are.
async fn about_denial(client: &Client, denial: &Rule) -> Option<String> {
    let question = ExplainAccessRequest {
        principal: denial.who.to_string(),
        host: match denial.host {
            Host::One(address) => address.to_string(),
            _ => String::new(),
        },
        operation: "describe".to_owned(),
        resource: denial.pattern.resource.name().to_owned(),
        name: denial.pattern.name.clone(),
    };
    let answer = client.access().explain(question).await.ok()?;
    (answer.allowed && answer.rule.is_none())
        .then(|| format!("{} is not denied: {}", denial.who, answer.reason))
}

#[cfg(test)]
mod tests {
    use ottla_views::access::rules::parse_who;

    use super::*;

    #[test]
    fn subjects_as_keytool_and_openssl_print_them_get_a_warning() {
        let about = |name| about_principal(&parse_who(name).unwrap());
        for name in ["User:CN=a, CN=Users, DC=x", "User:CN = a"] {
            assert!(about(name).unwrap().contains("without spaces"), "{name}");
        }
        for name in [r"User:CN=a\, b,CN=Users,DC=x", "User:a, b", "User:*"] {
            assert_eq!(about(name), None, "{name}");
        }
    }
}
