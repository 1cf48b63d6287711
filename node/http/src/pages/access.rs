//! Who may do what, and how much: the page's parts, and changes that are asked about first.

mod quotas;
mod rules;
mod users;

use http::StatusCode;
use maud::{Markup, html};
use ottla_access::{AccessChange, Principal};
use ottla_client::{Client, ClientError};
use ottla_views::access::{alter, needs_force};
use serde::Serialize;

use crate::answer::{Answer, Failure, Page};
use crate::request::{Fields, Request};
use crate::visitor::Visitor;

/// How many rules, users or quotas are listed.
const ROWS: usize = 500;
/// The fields that describe changes, without passwords: they are sent again with a confirmation.
const FIELDS: [&str; 12] = [
    "permission",
    "principal",
    "operation",
    "resource",
    "name",
    "pattern",
    "host",
    "user",
    "client_id",
    "address",
    "key",
    "limit",
];

/// Changes that somebody asks for.
#[derive(Debug)]
struct Wanted {
    changes: Vec<AccessChange>,
}

impl From<AccessChange> for Wanted {
    fn from(change: AccessChange) -> Wanted {
        Wanted {
            changes: vec![change],
        }
    }
}

/// What came of changes that somebody asked for.
pub enum Outcome {
    /// They are made; the path of the page that shows it.
    Made(&'static str),
    /// The cluster makes them only if somebody insists.
    Refused(Answer),
}

/// Shows a part of the page. `part` is the rest of its path.
pub async fn show(
    client: &Client,
    visitor: &Visitor,
    part: &[&str],
    request: &Request,
) -> Result<Answer, Failure> {
    request.accept_only(match part {
        [] => &["principal", "resource", "name"],
        ["explain"] => &["principal", "host", "operation", "resource", "name"],
        ["users"] => &["search", "change"],
        ["quotas"] => &["search"],
        _ => &FIELDS,
    })?;
    let (query, json) = (request.query.clone(), request.wants_json);
    let shown = match part {
        [] => rules::list(client, query)
            .await
            .map(|it| Answer::page(&it, json)),
        ["explain"] if !json && query.get("operation").is_none() => {
            Ok(Answer::page(&rules::question(query), json))
        }
        ["explain"] => rules::explain(client, query)
            .await
            .map(|it| Answer::page(&it, json)),
        ["users"] => {
            let users = users::list(client, visitor, query).await;
            users.map(|it| Answer::page(&it, json))
        }
        ["quotas"] => quotas::list(client, query)
            .await
            .map(|it| Answer::page(&it, json)),
        [.., "remove"] => {
            let wanted = wanted(client, part, &query).await;
            wanted.map(|it| Answer::page(&Question::new(part, &it, &query), json))
        }
        _ => return Err(Failure::not_found("such page")),
    };
    match shown {
        // Whoever may not see one part may see another.
        Err(failure) if failure.status == StatusCode::FORBIDDEN && !json => {
            let content = html! { (tabs(part)) p.verdict.bad { (failure.error) } };
            Ok(Answer::html(failure.status, "Access", content))
        }
        shown => shown,
    }
}

/// Makes the changes that a form describes.
pub async fn change(client: &Client, part: &[&str], request: &Request) -> Result<Outcome, Failure> {
    let form = &request.form;
    let force = form.parsed("force")?.unwrap_or(false);
    let wanted = wanted(client, part, form).await?;
    // A page has no password, so it cannot send one again.
    let can_ask = !request.wants_json && form.get("password").is_none();
    match alter(client, &wanted.changes, force).await {
        Ok(()) => Ok(Outcome::Made(path_of(part))),
        Err(error) if needs_force(&error) && can_ask => {
            let question = Question {
                objection: Some(error.to_string()),
                ..Question::new(part, &wanted, form)
            };
            Ok(Outcome::Refused(Answer::html(
                Failure::from(error).status,
                &question.title(),
                question.html(),
            )))
        }
        Err(error) => Err(error.into()),
    }
}

/// Refuses names that are mistyped: no client would ever have them.
fn check_names(fields: &Fields) -> Result<(), Failure> {
    let is_name = |field| FIELDS.contains(&field) && field != "limit";
    let mut names = fields.iter().filter(|(field, _)| is_name(*field));
    if let Some((field, name)) = names.find(|(_, name)| name.trim() != *name) {
        let message = format!("{field} '{name}' begins or ends with a blank");
        return Err(Failure::invalid(message));
    }
    match fields.get("user") {
        Some(user) if user.starts_with(Principal::PREFIX) => {
            let message = format!("write the user '{user}' without {}", Principal::PREFIX);
            Err(Failure::invalid(message))
        }
        _ => Ok(()),
    }
}

/// A misspelt field would count as missing, and so make an ACL or a quota hold for more.
fn check_known(fields: &Fields) -> Result<(), Failure> {
    fields.refuse_unknown(&[&FIELDS[..], &["password", "again", "force"]].concat())
}

async fn wanted(client: &Client, part: &[&str], fields: &Fields) -> Result<Wanted, Failure> {
    if part.last() != Some(&"remove") {
        check_names(fields)?;
    }
    check_known(fields)?;
    let wanted = match part {
        [] => rules::add(fields)?,
        ["remove"] => rules::remove(client, fields).await?,
        ["users"] => users::set_password(fields).await?,
        ["users", "remove"] => users::remove(client, fields).await?,
        ["quotas"] => quotas::set(fields)?,
        ["quotas", "remove"] => quotas::remove(client, fields).await?,
        _ => return Err(Failure::not_found("such change")),
    };
    for change in &wanted.changes {
        let checked = change.check();
        checked.map_err(|error| Failure::invalid(error.to_string()))?;
    }
    Ok(wanted)
}

/// Whether clients need not log in.
async fn is_open(client: &Client) -> Result<bool, ClientError> {
    Ok(client.admin().describe_cluster().await?.is_open)
}

/// The path of the list that a part belongs to.
fn path_of(part: &[&str]) -> &'static str {
    match part.first() {
        Some(&"users") => "/access/users",
        Some(&"quotas") => "/access/quotas",
        Some(&"explain") => "/access/explain",
        _ => "/access",
    }
}

fn tabs(part: &[&str]) -> Markup {
    let tabs = [
        ("ACLs", path_of(&[])),
        ("Explain", path_of(&["explain"])),
        ("Users", path_of(&["users"])),
        ("Quotas", path_of(&["quotas"])),
    ];
    let here = path_of(part);
    html! {
        h1 { "Access" }
        nav.tabs aria-label="Access" {
            @for (tab, path) in tabs {
                a href=(path) aria-current=[(path == here).then_some("page")] { (tab) }
            }
        }
    }
}

/// Values to choose from, each with what people read.
fn choice<'a>(
    name: &str,
    values: impl IntoIterator<Item = (&'a str, &'a str)>,
    selected: Option<&str>,
) -> Markup {
    html! {
        select name=(name) {
            @for (value, text) in values {
                option value=(value) selected[selected == Some(value)] { (text) }
            }
        }
    }
}

/// Changes that wait for a confirmation.
#[derive(Debug, Serialize)]
struct Question {
    changes: Vec<String>,
    /// Why the cluster makes them only if somebody insists.
    objection: Option<String>,
    #[serde(skip)]
    part: Vec<String>,
    #[serde(skip)]
    fields: Fields,
}

impl Question {
    fn new(part: &[&str], wanted: &Wanted, fields: &Fields) -> Question {
        let fields = fields.iter().filter(|(name, _)| FIELDS.contains(name));
        Question {
            changes: wanted.changes.iter().map(ToString::to_string).collect(),
            objection: None,
            part: part.iter().map(|it| (*it).to_owned()).collect(),
            fields: Fields::of(fields),
        }
    }
}

impl Page for Question {
    fn title(&self) -> String {
        "Access: confirm a change".to_owned()
    }

    fn html(&self) -> Markup {
        let part: Vec<&str> = self.part.iter().map(String::as_str).collect();
        let path = ["/access"].into_iter().chain(part.iter().copied());
        html! {
            (tabs(&part))
            div.verdict.info[self.objection.is_none()].bad[self.objection.is_some()] {
                "Nothing has been changed yet. The change would:"
                ul { @for change in &self.changes { li { (change) } } }
            }
            @if let Some(objection) = &self.objection { p.bad { (objection) "." } }
            form.line method="post" action=(path.collect::<Vec<_>>().join("/")) {
                @for (name, value) in self.fields.iter() {
                    input type="hidden" name=(name) value=(value);
                }
                @if self.objection.is_some() {
                    input type="hidden" name="force" value="true";
                    button.danger { "Make the change anyway" }
                } @else {
                    button.danger { "Make the change" }
                }
            }
            p { a href=(path_of(&part)) { "Leave it as it is" } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistyped_names_are_refused() {
        let check = |form: &[u8]| check_names(&Fields::parse(form)).map_err(|it| it.error);
        assert_eq!(check(b"user=bob&limit=10+MB+&password=+secret"), Ok(()));
        let refused = check(b"principal=bob+").unwrap_err();
        assert_eq!(refused, "principal 'bob ' begins or ends with a blank");
        let refused = check(b"user=User:bob").unwrap_err();
        assert_eq!(refused, "write the user 'User:bob' without User:");
    }

    #[test]
    fn a_misspelt_field_is_refused() {
        assert!(check_known(&Fields::parse(b"principal=bob&host=::1&force=true")).is_ok());
        let refused = check_known(&Fields::parse(b"principal=bob&hots=::1"));
        let refused = refused.unwrap_err().error;
        assert!(refused.starts_with("there is no field 'hots'"), "{refused}");
    }

    #[test]
    fn a_confirmation_repeats_the_form_but_no_password() {
        let form = Fields::parse(b"user=%3Cb%3E&password=secret&force=false&other=x");
        let change = AccessChange::SetCredential {
            user: "<b>".to_owned(),
            mechanism: ottla_access::Mechanism::ScramSha256,
            credential: None,
        };
        let question = Question::new(&["users", "remove"], &change.into(), &form);
        let shown = question.html().into_string();
        assert!(
            shown.contains(r#"action="/access/users/remove""#),
            "{shown}"
        );
        assert!(
            shown.contains(r#"name="user" value="&lt;b&gt;""#),
            "{shown}"
        );
        for absent in ["secret", "other", "force", "<b>"] {
            assert!(!shown.contains(absent), "{absent}: {shown}");
        }
        let insists = Question {
            objection: Some("you could not log in".to_owned()),
            ..question
        };
        let shown = insists.html().into_string();
        assert!(shown.contains(r#"name="force" value="true""#), "{shown}");
        assert!(shown.contains("you could not log in."), "{shown}");
    }
}
