//! The configuration file of a node: what the user wants, and what the operator knows. Pure.

use serde_json::{Map, Value, json};

use crate::members::Member;
use crate::named_listeners::Entry;
use crate::names::{CLIENT_PORT, INTERNAL_PORT, Names};

/// The user as whom the operator calls the cluster.
pub const OPERATOR: &str = "ottla-operator";
/// The first user.
pub const ADMIN: &str = "admin";

/// What only the operator sets.
const OWN: [(&str, &[&str]); 5] = [
    ("log", &["dirs"]),
    ("node", &["id", "roles", "data_dir", "rack"]),
    ("advertise", &["client", "internal"]),
    ("listen", &["client", "internal"]),
    ("security", &["mode", "certificate", "key", "authorities"]),
];

/// Why the settings cannot be used.
pub fn check(config: &Map<String, Value>) -> Result<(), String> {
    if config.contains_key("controllers") {
        return Err("the operator sets the section controllers of config; remove it".to_owned());
    }
    if config.contains_key("listeners") {
        return Err("config cannot have listeners; use spec.listeners".to_owned());
    }
    for (section, keys) in OWN {
        let given = config.get(section).and_then(Value::as_object);
        let given = given.into_iter().flat_map(Map::keys);
        for key in given {
            if keys.contains(&key.as_str()) {
                let message = "the operator sets it; remove it from config";
                return Err(format!("{section}.{key}: {message}"));
            }
        }
    }
    Ok(())
}

/// The file of a node in TOML form. `controllers` are those through which it finds the cluster,
/// `client` is the address that it tells clients, as `host:port`.
pub fn file(
    config: &Map<String, Value>,
    names: &Names,
    controllers: &[i32],
    member: &Member,
    client: &str,
    listeners: &[Entry],
    has_ipv6: bool,
) -> anyhow::Result<String> {
    // An empty section says nothing, so it must not restart a node.
    let is_empty = |it: &Value| it.as_object().is_some_and(Map::is_empty);
    let mut file = config.clone();
    file.retain(|_, section| !is_empty(section));
    let mut file = Value::Object(file);
    let address = |id: i32| format!("{}:{INTERNAL_PORT}", names.host(id));
    let roles = [("controller", member.controller), ("broker", member.broker)];
    let roles = roles.iter().filter(|(_, has)| *has).map(|(role, _)| *role);
    let controllers = controllers.iter();
    let controllers = controllers.map(|id| json!({"id": id, "address": address(*id)}));
    let own = json!({
        "node": {
            "id": member.id,
            "roles": roles.collect::<Vec<_>>(),
            "data_dir": "/var/lib/ottla",
        },
        "advertise": {"client": client, "internal": address(member.id)},
        "controllers": controllers.collect::<Vec<_>>(),
        "security": {
            "certificate": "node.crt",
            "key": "node.key",
            "authorities": "ca.crt",
            "super_users": super_users(config),
        },
    });
    merge(&mut file, own);
    if let Some(rack) = &member.rack {
        file["node"]["rack"] = json!(rack);
    }
    // An empty list would change the file of every broker, and so restart it.
    if !listeners.is_empty() {
        file["listeners"] = json!(listeners);
    }
    if has_ipv6 {
        // These accept IPv4, too.
        let any = |port| format!("[::]:{port}");
        file["listen"] = json!({"client": any(CLIENT_PORT), "internal": any(INTERNAL_PORT)});
    }
    Ok(toml::to_string(&file)?)
}

/// Whether ACLs do not apply to a user.
pub fn is_super_user(config: &Map<String, Value>, name: &str) -> bool {
    super_users(config).contains(&json!(format!("User:{name}")))
}

/// Whether a user is a super user although `security.super_users` does not name it.
pub fn is_reserved(config: &Map<String, Value>, name: &str) -> bool {
    name == OPERATOR || (name == ADMIN && configured_super_users(config).is_none())
}

fn configured_super_users(config: &Map<String, Value>) -> Option<&Vec<Value>> {
    config.get("security")?.get("super_users")?.as_array()
}

/// Those that the user names, and the operator.
fn super_users(config: &Map<String, Value>) -> Vec<Value> {
    let given = configured_super_users(config).cloned();
    let mut users = given.unwrap_or_else(|| vec![json!(format!("User:{ADMIN}"))]);
    users.push(json!(format!("User:{OPERATOR}")));
    users
}

/// Puts all values of `from` into `into`, section by section.
pub fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (into, from) => *into = from,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(value: Value) -> Map<String, Value> {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn the_file_has_the_users_settings_and_the_operators() {
        let member = Member {
            id: 2,
            pool: "n".to_owned(),
            controller: true,
            broker: true,
            rack: Some("a".to_owned()),
        };
        let names = Names {
            cluster: "demo".to_owned(),
            namespace: "shop".to_owned(),
        };
        let config = config(json!({
            "log": {"tail_cache_bytes": 8_388_608},
            "security": {"super_users": ["User:ann"]},
            "limits": {},
        }));
        let [file, ipv6] = [false, true].map(|has_ipv6| {
            let file = file(&config, &names, &[1, 2], &member, "b2:9092", &[], has_ipv6);
            file.unwrap().parse::<toml::Table>().unwrap()
        });
        assert!(!file.contains_key("listen"));
        assert_eq!(ipv6["listen"]["client"].as_str(), Some("[::]:9092"));
        assert_eq!(ipv6["listen"]["internal"].as_str(), Some("[::]:9093"));
        assert_eq!(
            file["log"]["tail_cache_bytes"].as_integer(),
            Some(8_388_608)
        );
        assert_eq!(file["node"]["rack"].as_str(), Some("a"));
        assert_eq!(file["advertise"]["client"].as_str(), Some("b2:9092"));
        let address = file["controllers"][0]["address"].as_str();
        assert_eq!(address, Some("demo-1-0.demo-nodes.shop.svc:9093"));
        let users = file["security"]["super_users"].as_array().unwrap();
        assert_eq!(users.len(), 2);
        assert!(!file.contains_key("limits"), "an empty section");
    }

    #[test]
    fn what_the_operator_sets_is_refused() {
        assert_eq!(check(&config(json!({"log": {"x": 1}}))), Ok(()));
        for (wrong, key) in [
            (json!({"node": {"id": 1}}), "node.id"),
            (json!({"controllers": {}}), "controllers"),
            (json!({"listeners": {"name": "a"}}), "spec.listeners"),
            (json!({"security": {"key": "k"}}), "security.key"),
        ] {
            let refused = check(&config(wrong)).unwrap_err();
            assert!(refused.contains(key), "{refused}");
        }
    }

    #[test]
    fn super_users_that_nobody_configured_are_reserved() {
        let naming = |user| config(json!({"security": {"super_users": [user]}}));
        for (config, name, expected) in [
            (Map::new(), ADMIN, (true, true)),
            (Map::new(), "ann", (false, false)),
            (naming("User:admin"), ADMIN, (true, false)),
            (naming("User:ann"), ADMIN, (false, false)),
            (naming("User:ann"), "ann", (true, false)),
            (naming("User:ann"), OPERATOR, (true, true)),
        ] {
            let found = (is_super_user(&config, name), is_reserved(&config, name));
            assert_eq!(found, expected, "{name} in {config:?}");
        }
    }
}
