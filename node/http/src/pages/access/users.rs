//! Users that log in with a password. No page and no address has one.

use std::net::IpAddr;

use maud::{Markup, html};
use ottla_access::Mechanism;
use ottla_client::Client;
use ottla_shell::env::spawn_blocking;
use ottla_views::access::users::{
    self, ITERATIONS_DEFAULT, PASSWORD_BYTES_MAX, Secret, User, known_mechanisms, remove_password,
};
use ottla_views::text::counted;
use serde::Serialize;

use super::{ROWS, Wanted, is_open, tabs};
use crate::answer::{Failure, Page};
use crate::request::Fields;
use crate::visitor::Visitor;

/// The users that match a query.
#[derive(Debug, Serialize)]
pub struct Users {
    /// Whether clients need not log in.
    open: bool,
    /// How many match.
    total: usize,
    users: Vec<User>,
    /// Whether others may read what the visitor sends.
    #[serde(skip)]
    is_exposed: bool,
    #[serde(skip)]
    query: Fields,
}

pub async fn list(client: &Client, visitor: &Visitor, query: Fields) -> Result<Users, Failure> {
    let search = query.get("search").unwrap_or_default().to_lowercase();
    let (open, mut users) = futures::try_join!(is_open(client), users::all(client))?;
    users.retain(|user| user.name.to_lowercase().contains(&search));
    let total = users.len();
    users.truncate(ROWS);
    let connection = &visitor.connection;
    let is_here = connection.peer().as_ref().is_some_and(IpAddr::is_loopback);
    Ok(Users {
        open,
        total,
        users,
        is_exposed: !connection.is_encrypted() && !is_here,
        query,
    })
}

/// Sets a password for every mechanism, so that no older one still works.
pub async fn set_password(form: &Fields) -> Result<Wanted, Failure> {
    let user = form.need("user")?.to_owned();
    let password = Secret::new(form.need("password")?);
    if form
        .get("again")
        .is_some_and(|again| again != password.expose())
    {
        let message = "the passwords differ; nothing was changed";
        return Err(Failure::invalid(message.to_owned()));
    }
    if password.expose().len() > PASSWORD_BYTES_MAX {
        let message = format!("a password has at most {PASSWORD_BYTES_MAX} bytes");
        return Err(Failure::invalid(message));
    }
    // Takes milliseconds.
    let changes = spawn_blocking(move || {
        let mechanisms = Mechanism::ALL.iter();
        let change =
            |it: &Mechanism| users::set_password(&user, *it, &password, ITERATIONS_DEFAULT);
        mechanisms.map(change).collect::<Result<Vec<_>, _>>()
    });
    let changes = changes.await;
    let changes = changes.map_err(|_| Failure::unavailable("the password cannot be stored"))?;
    Ok(Wanted {
        changes: changes.map_err(|error| Failure::invalid(error.to_string()))?,
    })
}

/// Removes all passwords of a user.
pub async fn remove(client: &Client, form: &Fields) -> Result<Wanted, Failure> {
    let name = form.need("user")?;
    let known = known_mechanisms(&users::all(client).await?, name, Mechanism::ALL);
    let known = known.ok_or_else(|| Failure::not_found(&format!("password of user {name}")))?;
    Ok(Wanted {
        changes: known.iter().map(|it| remove_password(name, *it)).collect(),
    })
}

/// A query with one field.
fn query(name: &str, value: &str) -> String {
    Fields::of([(name, value)].into_iter()).text()
}

impl Users {
    fn form(&self) -> Markup {
        let changed = self.query.get("change");
        html! {
            details.action open[changed.is_some()] {
                summary { "Add a user, or change a password" }
                form.line method="post" action="/access/users" {
                    label { "User"
                        input name="user" value=[changed] required autocomplete="off"
                            placeholder="bob";
                    }
                    label { "New password"
                        input type="password" name="password" required autocomplete="new-password";
                    }
                    label { "The same again"
                        input type="password" name="again" required autocomplete="new-password";
                    }
                    button.main { "Set the password" }
                }
                @if self.is_exposed {
                    p.warn {
                        "This connection is not encrypted, so others may read the password. "
                        code { "ottla user add" } " does not send it."
                    }
                }
            }
        }
    }

    fn table(&self) -> Markup {
        html! {
            div.scroll { table {
                thead { tr {
                    th { "User" } th { "Logs in with" } th { "See" }
                    th { "Change" }
                } }
                tbody { @for user in &self.users { tr {
                    td { (user.name) }
                    td {
                        @for (index, it) in user.mechanisms.iter().enumerate() {
                            @if index > 0 { ", " }
                            span.whole { (it.mechanism) }
                        }
                    }
                    td {
                        a href={ "/access" (query("principal", &format!("User:{}", user.name))) }
                            aria-label={ "ACLs for " (user.name) } { "ACLs" }
                        " · "
                        a href={ "/access/quotas" (query("search", &user.name)) }
                            aria-label={ "Quotas of " (user.name) } { "Quotas" }
                    }
                    td {
                        a href={ "/access/users" (query("change", &user.name)) }
                            aria-label={ "Change the password of " (user.name) } { "New password" }
                        " · "
                        a href={ "/access/users/remove" (query("user", &user.name)) }
                            aria-label={ "Remove " (user.name) } { "Remove" }
                    }
                } } }
            } }
        }
    }
}

impl Page for Users {
    fn title(&self) -> String {
        "Access: users".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            (tabs(&["users"]))
            form.line role="search" {
                label { "Name contains"
                    input type="search" name="search" value=[self.query.get("search")];
                }
                button { "Show" }
            }
            (self.form())
            div #live data-live {
                @if self.open {
                    p.verdict.info { "The cluster is unsecured: clients need not log in." }
                }
                p.quiet {
                    (counted(self.total, "user")) " with a password"
                    @if self.total > self.users.len() { ", the first " (self.users.len()) }
                    ". Users with a certificate or a token need none."
                }
                @if !self.users.is_empty() { (self.table()) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_password_is_stored_for_every_mechanism_and_never_told() {
        let secret = "correct-horse";
        let set = async |form: String| set_password(&Fields::parse(form.as_bytes())).await;
        let wanted = set(format!("user=bob&password={secret}&again={secret}")).await;
        let wanted = wanted.expect("it can be stored");
        assert_eq!(wanted.changes.len(), Mechanism::ALL.len());
        assert!(!format!("{wanted:?}").contains(secret));
        for (form, said) in [
            (format!("password={secret}"), "user is missing"),
            ("user=bob".to_owned(), "password is missing"),
            (format!("user=bob&password={secret}&again=x"), "differ"),
            (format!("user=bob&password={secret}%00"), "NUL"),
            (
                format!("user=bob&password={}", secret.repeat(100)),
                "at most 1024 bytes",
            ),
        ] {
            let refused = set(form).await.expect_err(said).error;
            assert!(refused.contains(said), "{refused}");
            assert!(!refused.contains(secret), "{refused}");
        }
    }
}
