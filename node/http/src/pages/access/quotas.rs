//! Quotas: how much users, clients and addresses may do.

use maud::{Markup, html};
use ottla_access::{AccessChange, Entity, EntityName, LimitKey};
use ottla_client::v1::access_change::Change;
use ottla_client::{Client, v1};
use ottla_proto::access::changes;
use ottla_views::access::quotas::{self, Listed, Quota, parse_limit, show_limit};
use ottla_views::text::counted;
use serde::Serialize;

use super::{ROWS, Wanted, choice, is_open, tabs};
use crate::answer::{Failure, Page};
use crate::request::Fields;

/// What stands for all without a quota of their own.
const OTHERS: &str = "*";

/// The quotas that match a query.
#[derive(Debug, Serialize)]
pub struct Quotas {
    /// Whether clients need not log in.
    open: bool,
    /// How many match.
    total: usize,
    quotas: Vec<Listed>,
    #[serde(skip)]
    rows: Vec<Quota>,
    #[serde(skip)]
    query: Fields,
}

pub async fn list(client: &Client, query: Fields) -> Result<Quotas, Failure> {
    let (open, all) = futures::try_join!(is_open(client), quotas::all(client))?;
    Ok(select(open, all, query))
}

fn select(open: bool, mut rows: Vec<Quota>, query: Fields) -> Quotas {
    let search = query.get("search").unwrap_or_default().to_lowercase();
    rows.retain(|(entity, ..)| entity.to_string().to_lowercase().contains(&search));
    let total = rows.len();
    rows.truncate(ROWS);
    Quotas {
        open,
        total,
        quotas: Listed::each(&rows),
        rows,
        query,
    }
}

/// The quota that a form describes.
fn described(form: &Fields) -> Result<AccessChange, Failure> {
    let name = |field: &str| {
        let name = form.get(field)?;
        let name = (name != OTHERS).then(|| name.to_owned());
        Some(v1::QuotaName { name })
    };
    let key = form.need("key")?;
    let key = LimitKey::from_name(key)
        .ok_or_else(|| Failure::invalid(format!("there is no quota '{key}'")))?;
    let limit = form.get("limit").map(|text| parse_limit(key, text));
    let quota = v1::QuotaChange {
        entity: Some(v1::QuotaEntity {
            user: name("user"),
            client_id: name("client_id"),
            address: name("address"),
        }),
        key: key.name().to_owned(),
        limit: limit
            .transpose()
            .map_err(Failure::invalid)?
            .map(|it| it.value()),
    };
    let change = Some(Change::Quota(quota));
    let read = changes(vec![v1::AccessChange { change }]);
    let mut read = read.map_err(|error| Failure::invalid(error.message))?;
    read.pop().ok_or_else(|| Failure::not_found("such quota"))
}

/// Sets a quota.
pub fn set(form: &Fields) -> Result<Wanted, Failure> {
    form.need("limit")?;
    Ok(described(form)?.into())
}

/// Removes a quota that is there.
pub async fn remove(client: &Client, form: &Fields) -> Result<Wanted, Failure> {
    let mut change = described(form)?;
    if let AccessChange::SetLimit { entity, key, limit } = &mut change {
        *limit = None;
        let all = quotas::all(client).await?;
        if !all
            .iter()
            .any(|(of, known, _)| of == entity && known == key)
        {
            return Err(Failure::not_found(&format!("{key} of {entity}")));
        }
    }
    Ok(change.into())
}

/// What a quota limits, in words.
const fn meaning(key: LimitKey) -> &'static str {
    match key {
        LimitKey::ProducerByteRate => "bytes written",
        LimitKey::ConsumerByteRate => "bytes read",
        LimitKey::RequestPercentage => "time of a broker's threads, 100% for one",
        LimitKey::ControllerMutationRate => "partitions created and deleted",
        LimitKey::ConnectionCreationRate => "connections opened by an address",
    }
}

/// The fields that describe a quota. `None` for a name that means something else in a form.
fn fields(entity: &Entity, key: LimitKey) -> Option<Fields> {
    if entity.names().any(|name| name == OTHERS) {
        return None;
    }
    let text = |name: &'_ EntityName| match name {
        EntityName::Default => OTHERS.to_owned(),
        EntityName::Named(name) => name.clone(),
    };
    let names = match entity {
        Entity::User(user) => vec![("user", text(user))],
        Entity::ClientId(client) => vec![("client_id", text(client))],
        Entity::UserAndClientId(user, client) => {
            vec![("user", text(user)), ("client_id", text(client))]
        }
        Entity::Address(address) => vec![("address", text(address))],
    };
    let names = names.iter().map(|(field, name)| (*field, name.as_str()));
    Some(Fields::of(names.chain([("key", key.name())])))
}

impl Quotas {
    fn form(&self) -> Markup {
        let keys = LimitKey::ALL.iter().map(|key| (key.name(), meaning(*key)));
        html! {
            details.action {
                summary { "Set a quota" }
                form.line method="post" action="/access/quotas" {
                    label { "User" input name="user"; }
                    label { "Client id" input name="client_id"; }
                    label { "or IP address" input name="address"; }
                    label { "Quota" (choice("key", keys, None)) }
                    label { "Limit"
                        input name="limit" required placeholder="10 MB/s";
                    }
                    button.main { "Set" }
                }
                p.quiet {
                    code { (OTHERS) } " stands for all without a quota of their own. A user and a \
                     client id together mean the clients of that user with that id. Each broker \
                     counts for itself."
                }
            }
        }
    }

    fn table(&self) -> Markup {
        html! {
            div.scroll { table {
                thead { tr {
                    th { "For" } th { "Limit" } th { "Quota" } th { "Change" }
                } }
                tbody { @for (entity, key, limit) in &self.rows { tr {
                    td { (entity) }
                    td { (show_limit(*key, limit.value())) }
                    td { code { (key) } div.quiet { (meaning(*key)) } }
                    td { @if let Some(fields) = fields(entity, *key) {
                        a href={ "/access/quotas/remove" (fields.text()) }
                            aria-label={ "Remove " (key) " of " (entity) } { "Remove" }
                    } }
                } } }
            } }
        }
    }
}

impl Page for Quotas {
    fn title(&self) -> String {
        "Access: quotas".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            (tabs(&["quotas"]))
            form.line role="search" {
                label { "User, client id or address contains"
                    input type="search" name="search" value=[self.query.get("search")];
                }
                button { "Show" }
            }
            (self.form())
            div #live data-live {
                @if self.open {
                    p.verdict.info {
                        "The cluster is unsecured. The user of clients that do not log in is "
                        code { "ANONYMOUS" } "."
                    }
                }
                p.quiet {
                    (counted(self.total, "quota"))
                    @if self.total > self.rows.len() { ", the first " (self.rows.len()) }
                }
                @if !self.rows.is_empty() { (self.table()) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(form: &str) -> Result<String, String> {
        let wanted = set(&Fields::parse(form.as_bytes())).map_err(|failure| failure.error)?;
        let change = wanted.changes.first().expect("a change");
        change.check().map_err(|error| error.to_string())?;
        Ok(change.to_string())
    }

    #[test]
    fn a_form_describes_whom_and_what_a_quota_limits() {
        for (form, made) in [
            (
                "user=bob&client_id=&address=&key=producer_byte_rate&limit=10MB",
                "set producer_byte_rate of user bob to 10000000",
            ),
            (
                "user=*&client_id=app&key=request_percentage&limit=50%25",
                "set request_percentage of client id app of each other user to 50",
            ),
            (
                "address=::ffff:192.0.2.1&key=connection_creation_rate&limit=5",
                "set connection_creation_rate of address 192.0.2.1 to 5",
            ),
        ] {
            assert_eq!(asked(form).as_deref(), Ok(made), "{form}");
        }
        for (form, said) in [
            ("user=bob&key=producer_byte_rate", "limit is missing"),
            ("user=bob&limit=1", "key is missing"),
            ("user=bob&key=disk&limit=1", "no quota 'disk'"),
            ("key=request_percentage&limit=1", "a quota is for a user"),
            ("user=bob&key=request_percentage&limit=0", "above 0"),
            (
                "user=bob&key=connection_creation_rate&limit=1",
                "cannot be set",
            ),
            (
                "address=b1&key=connection_creation_rate&limit=1",
                "not an IP address",
            ),
        ] {
            let refused = asked(form).expect_err(form);
            assert!(refused.contains(said), "{form}: {refused}");
        }
    }

    #[test]
    fn a_quota_leads_to_its_removal() {
        let key = LimitKey::RequestPercentage;
        let named = |name: &str| EntityName::Named(name.to_owned());
        for entity in [
            Entity::User(named("a&b")),
            Entity::ClientId(EntityName::Default),
            Entity::UserAndClientId(EntityName::Default, named("c")),
        ] {
            let query = fields(&entity, key).expect("a link").text();
            let change = described(&Fields::parse(query.trim_start_matches('?').as_bytes()));
            let limit = None;
            let removal = AccessChange::SetLimit { entity, key, limit };
            assert_eq!(change.expect("a quota"), removal);
        }
        assert!(fields(&Entity::User(named(OTHERS)), key).is_none());
    }

    #[test]
    fn limits_have_units() {
        let of = |name: &str, value| {
            let entity = Entity::User(EntityName::Named(name.to_owned()));
            let limit = ottla_access::Limit::new(value).expect("a limit");
            (entity, LimitKey::ProducerByteRate, limit)
        };
        let page = select(
            false,
            vec![of("ann", 1e7), of("bob", 5e6)],
            Fields::parse(b"search=ANN"),
        );
        let shown = page.html().into_string();
        assert!(
            shown.contains("user ann") && shown.contains("10 MB/s"),
            "{shown}"
        );
        assert!(page.total == 1 && !shown.contains("user bob"), "{shown}");
    }
}
