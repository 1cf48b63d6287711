//! Rules: which apply to a user or a resource, and which of them decides.

use maud::{Markup, html};
use ottla_access::{
    AccessChange, CLUSTER, Host, Operation, Permission, ResourceKind, Rule, RuleFilter, Who,
};
use ottla_client::{Client, v1};
use ottla_proto::access::rule;
use ottla_views::access::rules::{self, Explained, Listed, RESOURCES, is_about, parse_who};
use ottla_views::text::counted;
use serde::Serialize;

use super::{ROWS, Wanted, choice, is_open, tabs};
use crate::answer::{Failure, Page};
use crate::request::Fields;

/// The rules that match a query.
#[derive(Debug, Serialize)]
pub struct Rules {
    /// Whether clients need not log in.
    open: bool,
    /// How many rules match, and how many there are.
    total: usize,
    total_rules: usize,
    rules: Vec<Row>,
    #[serde(skip)]
    query: Fields,
}

#[derive(Debug, Serialize)]
struct Row {
    #[serde(flatten)]
    listed: Listed,
    #[serde(skip)]
    rule: Rule,
}

pub async fn list(client: &Client, query: Fields) -> Result<Rules, Failure> {
    let filter = Filter::read(&query)?;
    let (open, all) = futures::try_join!(is_open(client), rules::all(client))?;
    Ok(select(open, &all, &filter, query))
}

fn select(open: bool, all: &[Rule], filter: &Filter, query: Fields) -> Rules {
    let matching = || all.iter().filter(|rule| filter.matches(rule));
    let rows = matching().take(ROWS).map(|rule| Row {
        listed: Listed::from(rule),
        rule: rule.clone(),
    });
    Rules {
        open,
        total: matching().count(),
        total_rules: all.len(),
        rules: rows.collect(),
        query,
    }
}

/// Rules that apply to a user, and to a resource.
struct Filter {
    who: Option<Who>,
    what: RuleFilter,
}

impl Filter {
    fn read(query: &Fields) -> Result<Filter, Failure> {
        let resource = query.get("resource").map(kind).transpose()?;
        let name = match resource {
            Some(ResourceKind::Cluster) => Some(CLUSTER),
            _ => query.get("name").map(str::trim),
        };
        Ok(Filter {
            who: query.get("principal").map(str::trim).map(who).transpose()?,
            what: RuleFilter {
                resource,
                name: name.map(str::to_owned),
                matching: true,
                ..RuleFilter::default()
            },
        })
    }

    fn matches(&self, rule: &Rule) -> bool {
        self.who.as_ref().is_none_or(|who| is_about(rule, who)) && self.what.matches(rule)
    }
}

fn who(text: &str) -> Result<Who, Failure> {
    parse_who(text).map_err(|advice| {
        let message = format!("'{text}' is no user: {advice}");
        Failure::invalid(message)
    })
}

fn kind(text: &str) -> Result<ResourceKind, Failure> {
    let kind = ResourceKind::from_name(text);
    kind.ok_or_else(|| Failure::invalid(format!("there is no resource '{text}'")))
}

/// The rule that a form describes.
fn described(form: &Fields) -> Result<Rule, Failure> {
    let text = |name: &str| form.get(name).unwrap_or_default().to_owned();
    let resource = kind(form.need("resource")?)?;
    let name = match (resource, form.get("name")) {
        (ResourceKind::Cluster, None) => CLUSTER,
        _ => form.need("name")?,
    };
    let described = v1::AccessRule {
        permission: form.need("permission")?.to_owned(),
        principal: who(form.need("principal")?)?.to_string(),
        operation: form.need("operation")?.to_owned(),
        resource: resource.name().to_owned(),
        name: name.to_owned(),
        pattern: text("pattern"),
        host: text("host"),
    };
    rule(described).map_err(|error| Failure::invalid(error.message))
}

/// Adds a rule.
pub fn add(form: &Fields) -> Result<Wanted, Failure> {
    Ok(AccessChange::AddRule(described(form)?).into())
}

/// Removes a rule that is there.
pub async fn remove(client: &Client, form: &Fields) -> Result<Wanted, Failure> {
    let rule = described(form)?;
    let all = rules::all(client).await?;
    if !all.contains(&rule) {
        return Err(Failure::not_found("such ACL"));
    }
    Ok(AccessChange::RemoveRule(rule).into())
}

fn resources() -> impl Iterator<Item = (&'static str, &'static str)> {
    RESOURCES.iter().map(|it| (it.name(), it.name()))
}

fn operations() -> impl Iterator<Item = (&'static str, &'static str)> {
    let all = RESOURCES.iter().flat_map(|kind| kind.operations());
    let is_known = |it: &&Operation| all.clone().any(|known| known == *it);
    let known: Vec<_> = Operation::ALL.iter().filter(is_known).collect();
    known.into_iter().map(|it| (it.name(), it.name()))
}

impl Rules {
    fn filters(&self) -> Markup {
        let value = |name| self.query.get(name);
        let any = [("", "anything")].into_iter();
        html! {
            form.line role="search" {
                label { "ACLs for the user"
                    input type="search" name="principal" value=[value("principal")]
                        placeholder="User:bob";
                }
                label { "On" (choice("resource", any.chain(resources()), value("resource"))) }
                label { "Named" input name="name" value=[value("name")]; }
                button { "Show" }
            }
        }
    }

    fn form(&self) -> Markup {
        let operations = [("all", "all")].into_iter().chain(operations());
        let names = [("literal", "exactly"), ("prefixed", "as a prefix")];
        html! {
            details.action {
                summary { "Add an ACL" }
                form.line method="post" action="/access" {
                    label { "Permission"
                        (choice("permission", [("allow", "allow"), ("deny", "deny")], None))
                    }
                    label { "User (User:* for everybody)"
                        input name="principal" placeholder="User:bob" required;
                    }
                    label { "Operation" (choice("operation", operations, Some("read"))) }
                    label { "Resource" (choice("resource", resources(), None)) }
                    label { "Name (* for all)" input name="name"; }
                    label { "Matches" (choice("pattern", names, None)) }
                    label { "From the IP address" input name="host" placeholder="any"; }
                    button.main { "Add" }
                }
                p.quiet {
                    "An ACL that denies wins over those that allow. Members of a group need to "
                    code { "read" } " the group and its topics."
                }
            }
        }
    }

    fn table(&self) -> Markup {
        html! {
            div.scroll { table {
                thead { tr {
                    th { "Permission" } th { "User" } th { "Operation" } th { "On" } th { "From" }
                    th { "Change" }
                } }
                tbody { @for Row { listed, rule } in &self.rules { tr {
                    td.bad[rule.permission == Permission::Deny] { (rule.permission) }
                    td {
                        a href=(self.query.with("principal", Some(&listed.principal))) {
                            (rule.who)
                        }
                    }
                    td { (rule.operation) }
                    td { (rule.pattern) }
                    td { @if rule.host == Host::Any { "any" } @else { (rule.host) } }
                    td {
                        a href={ "/access/remove" (fields(listed).text()) }
                            aria-label={ "Remove the ACL: " (rule) } { "Remove" }
                    }
                } } }
            } }
        }
    }
}

/// The fields that describe a rule.
fn fields(rule: &Listed) -> Fields {
    let fields = [
        ("permission", rule.permission),
        ("principal", &rule.principal),
        ("operation", rule.operation),
        ("resource", rule.resource),
        ("name", &rule.name),
        ("pattern", rule.pattern),
        ("host", &rule.host),
    ];
    Fields::of(fields.into_iter())
}

impl Page for Rules {
    fn title(&self) -> String {
        "Access".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            (tabs(&[]))
            (self.filters())
            (self.form())
            div #live data-live {
                @if self.open {
                    p.verdict.info {
                        "The cluster is unsecured: clients need not log in, \
                         and ACLs have no effect."
                    }
                }
                p.quiet {
                    (counted(self.total, "ACL"))
                    @if self.total < self.total_rules { " of " (self.total_rules) }
                    @if self.total > self.rules.len() { ", the first " (self.rules.len()) }
                }
                @if !self.rules.is_empty() { (self.table()) }
            }
        }
    }
}

/// A question about a permission, and its answer.
#[derive(Debug, Serialize)]
pub struct Explanation {
    #[serde(flatten)]
    answer: Option<Explained>,
    #[serde(skip)]
    query: Fields,
}

/// The form for a question.
pub fn question(query: Fields) -> Explanation {
    Explanation {
        answer: None,
        query,
    }
}

/// Whether somebody may do something, and which rule decides.
pub async fn explain(client: &Client, query: Fields) -> Result<Explanation, Failure> {
    let resource = kind(query.need("resource")?)?;
    let name = match resource {
        ResourceKind::Cluster => CLUSTER,
        _ => query.need("name")?,
    };
    let principal = query.get("principal").map(who).transpose()?;
    let question = v1::ExplainAccessRequest {
        principal: principal.map_or_else(String::new, |it| it.to_string()),
        host: query.get("host").unwrap_or_default().to_owned(),
        operation: query.need("operation")?.to_owned(),
        resource: resource.name().to_owned(),
        name: name.to_owned(),
    };
    let answer = Some(rules::explain(client, question).await?);
    Ok(Explanation { answer, query })
}

impl Explanation {
    fn answer(&self, answer: &Explained) -> Markup {
        let value = |name| self.query.get(name).unwrap_or_default();
        let of = ["resource", "name"].map(|name| (name, value(name)));
        html! {
            p.verdict.bad[!answer.allowed] {
                b { @if answer.allowed { "Allowed" } @else { "Denied" } } ": " (answer.reason) "."
            }
            p {
                a href={ "/access" (Fields::of(of.into_iter()).text()) } {
                    "All ACLs that apply to this " (value("resource"))
                }
            }
        }
    }
}

impl Page for Explanation {
    fn title(&self) -> String {
        "Access: explain".to_owned()
    }

    fn html(&self) -> Markup {
        let value = |name| self.query.get(name);
        html! {
            (tabs(&["explain"]))
            p { "May somebody do this, and which ACL decides?" }
            form.line {
                label { "User"
                    input name="principal" value=[value("principal")] placeholder="you";
                }
                label { "Operation" (choice("operation", operations(), value("operation"))) }
                label { "Resource" (choice("resource", resources(), value("resource"))) }
                label { "Name" input name="name" value=[value("name")]; }
                label { "From the IP address"
                    input name="host" value=[value("host")] placeholder="any";
                }
                button.main { "Explain" }
            }
            @if let Some(answer) = &self.answer { (self.answer(answer)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> Vec<Rule> {
        let forms = [
            "permission=allow&principal=bob&operation=read&resource=topic&name=orders",
            "permission=allow&principal=*&operation=read&resource=topic&name=ord&pattern=prefixed",
            "permission=deny&principal=ann&operation=all&resource=group&name=*&host=192.0.2.1",
            "permission=allow&principal=User:ann&operation=alter&resource=cluster&name=",
        ];
        let each = forms.iter();
        let each = each.map(|form| described(&Fields::parse(form.as_bytes())).expect("a rule"));
        each.collect()
    }

    fn page(open: bool, all: &[Rule], query: &str) -> Rules {
        let query = Fields::parse(query.as_bytes());
        select(open, all, &Filter::read(&query).expect("a filter"), query)
    }

    #[test]
    fn a_form_describes_a_rule() {
        let texts: Vec<String> = rules().iter().map(ToString::to_string).collect();
        let expected = [
            "allow User:bob read on topic orders",
            "allow User:* read on every topic that begins with ord",
            "deny User:ann all on every group from 192.0.2.1",
            "allow User:ann alter on the cluster",
        ];
        assert_eq!(texts, expected);
        for (form, said) in [
            ("permission=allow", "resource is missing"),
            ("resource=topic", "name is missing"),
            ("resource=disk&name=x", "no resource 'disk'"),
            (
                "resource=topic&name=x&permission=allow&principal=Team:x",
                "write User:NAME",
            ),
            (
                "resource=topic&name=x&permission=allow&principal=x&operation=eat",
                "no operation 'eat'",
            ),
        ] {
            let refused = described(&Fields::parse(form.as_bytes()))
                .expect_err(form)
                .error;
            assert!(refused.contains(said), "{form}: {refused}");
        }
    }

    #[test]
    fn the_address_selects_the_rules_that_apply() {
        let all = rules();
        let count = |query| page(false, &all, query).total;
        assert_eq!(count(""), 4);
        assert_eq!(count("principal=User:bob"), 2);
        assert_eq!(count("principal=*"), 1);
        assert_eq!(count("resource=topic&name=orders"), 2);
        assert_eq!(count("resource=topic&name=order"), 1);
        assert_eq!(count("resource=cluster&name=orders"), 1);
        assert_eq!(count("principal=ann&resource=group"), 1);
        assert!(Filter::read(&Fields::parse(b"resource=disk")).is_err());
    }

    #[test]
    fn a_rule_leads_to_its_removal() {
        for rule in rules() {
            let query = fields(&Listed::from(&rule)).text();
            let again = described(&Fields::parse(query.trim_start_matches('?').as_bytes()));
            assert_eq!(again.expect("a rule"), rule);
        }
    }

    #[test]
    fn an_open_cluster_says_so() {
        let shown = |open, rules: &[Rule]| page(open, rules, "").html().into_string();
        assert!(shown(true, &rules()).contains("ACLs have no effect"));
        assert!(!shown(false, &rules()).contains("cluster is unsecured"));
    }
}
