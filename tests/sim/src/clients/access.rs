//! Users get a password, an ACL and a quota, and later lose the password or the ACL. They keep
//! calling every broker, over gRPC and over connections of Kafka's protocol that stay open (I19).
//! The other workloads run as an anonymous super user.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use futures::future::{join, join_all};
use ottla_access::{Mechanism, Policy, Principal};
use ottla_auth::{ITERATIONS_DEFAULT, SaslMechanism, Secret};
use ottla_kafka::messages::acls::{DescribeAclsRequest, DescribeAclsResponse};
use ottla_kafka::messages::sasl::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_node::config::{FromKafka, LinkSasl, LinkSecurity, LinkSettings, NodeConfig};
use ottla_proto::v1::access_change::Change;
use ottla_proto::v1::access_service_client::AccessServiceClient;
use ottla_proto::v1::{self, AlterAccessRequest, DescribeAccessRequest};
use tokio::time::timeout;

use super::{Client, back_off};
use crate::plan::{SASL_PORT, Workload};
use crate::world::net::Host;
use crate::world::trace::{self, require};
use crate::world::{dice, os, sleep_ms};

const NODE_USER: &str = "node";
const STALENESS_MAX_MS: u64 = 6_000;
const PASSWORD: &str = "the-simulated-password";

#[derive(Default)]
pub struct Users {
    /// For each user by its number: when its revocation was confirmed.
    revoked_at: Vec<Option<u64>>,
    /// Each change of a user sets a quota for a client id of its own. These were begun too late.
    forbidden: BTreeSet<String>,
    confirmed: BTreeSet<String>,
}

/// Nodes log in at each other, and the cluster has a given id. A broker without a controller knows
/// only bootstrap servers.
pub fn secure_links(config: &mut NodeConfig, cluster_id: String) {
    let (password, scram) = (Secret::new(PASSWORD), Mechanism::ScramSha256);
    let stored = |it: &Mechanism| {
        (
            *it,
            ottla_auth::derive(*it, &password, b"the salt", ITERATIONS_DEFAULT)
                .expect("a valid password"),
        )
    };
    let own = BTreeMap::from([(
        NODE_USER.to_owned(),
        Mechanism::ALL.iter().map(stored).collect(),
    )]);
    let link = |mechanism| LinkSecurity {
        tls: None,
        sasl: Some(LinkSasl {
            mechanism,
            user: NODE_USER.to_owned(),
            password: password.clone(),
            mechanisms: vec![mechanism],
            users: BTreeMap::new(),
            own: own.clone(),
        }),
    };
    let policy = config.acl_policy();
    let kafka = config.kafka.get_or_insert_default();
    kafka.policy = policy;
    kafka.links = Some(LinkSettings {
        controller: link(SaslMechanism::Scram(scram)),
        broker: link(SaslMechanism::Plain),
    });
    kafka.bootstrap.cluster_id = cluster_id;
    if !config.roles.controller {
        let servers = config.controllers.drain(..);
        kafka.bootstrap.servers = servers
            .map(|it| ottla_metadata::Endpoint::new(it.address.host(), it.address.port()))
            .collect();
    }
}

pub fn secure(config: &mut NodeConfig) {
    let policy = Policy {
        is_closed: true,
        super_users: [Principal::anonymous(), Principal::user(NODE_USER)].into(),
        ..Policy::default()
    };
    config.kafka = Some(FromKafka {
        policy,
        ..config.kafka.take().unwrap_or_default()
    });
    (config.cluster).insert(
        "metadata.max.staleness.ms".to_owned(),
        STALENESS_MAX_MS.to_string(),
    );
}

pub async fn run(client: Client) {
    let callers = client.run.plan.brokers.iter().map(|host| {
        let client = Client {
            port: SASL_PORT,
            ..Client::new(&client.run).through(&[*host])
        };
        UserClient {
            client,
            host: *host,
            user: 0,
        }
        .run()
    });
    join(
        join(administer(&client), administer(&client)),
        join_all(callers),
    )
    .await;
}

fn quota(user: Option<String>, client_id: Option<String>, key: &str) -> Change {
    let [user, client_id] =
        [user, client_id].map(|it| it.map(|name| v1::QuotaName { name: Some(name) }));
    Change::Quota(v1::QuotaChange {
        entity: Some(v1::QuotaEntity {
            user,
            client_id,
            address: None,
        }),
        key: key.to_owned(),
        limit: Some(dice::pick(&[1.0, 50.0])),
    })
}

fn alteration(changes: Vec<Change>) -> AlterAccessRequest {
    let changes = changes
        .into_iter()
        .map(|it| v1::AccessChange { change: Some(it) });
    AlterAccessRequest {
        changes: changes.collect(),
        force: true,
    }
}

/// Whether the changes were confirmed.
async fn alter(client: &Client, changes: Vec<Change>) -> bool {
    let mut service = AccessServiceClient::new(client.channel());
    let result = timeout(client.timeout(), service.alter_access(alteration(changes))).await;
    matches!(result, Ok(Ok(_)))
}

async fn administer(client: &Client) {
    let derived = ottla_auth::derive(
        Mechanism::ScramSha256,
        &Secret::new(PASSWORD),
        &[7; 32],
        ITERATIONS_DEFAULT,
    );
    let derived = derived.expect("a valid password");
    let stored = v1::StoredCredential {
        salt: derived.salt.into(),
        iterations: derived.iterations,
        stored_key: derived.stored_key.into(),
        server_key: derived.server_key.into(),
    };
    let users = &client.run.users;
    while client.think().await {
        let number = users.borrow().revoked_at.len();
        users.borrow_mut().revoked_at.push(None);
        let user = format!("u{number}");
        let password = |credential| {
            Change::Credential(v1::CredentialChange {
                user: user.clone(),
                mechanism: "SCRAM-SHA-256".to_owned(),
                credential,
            })
        };
        let acl = v1::AccessRule {
            resource: "cluster".to_owned(),
            name: "kafka-cluster".to_owned(),
            principal: format!("User:{user}"),
            operation: "all".to_owned(),
            permission: "allow".to_owned(),
            ..Default::default()
        };
        let grant = vec![
            password(Some(stored.clone())),
            Change::AddRule(acl.clone()),
            quota(Some(user.clone()), None, "request_percentage"),
        ];
        // An unconfirmed grant may arrive at any time, so its user is never revoked.
        if !alter(client, grant).await {
            sleep_ms(500).await;
            continue;
        }
        sleep_ms(dice::range(500..5_000)).await;
        let revocation = if dice::percent(50) {
            password(None)
        } else {
            Change::RemoveRule(acl)
        };
        while !client.run.is_over() {
            if alter(client, vec![revocation.clone()]).await {
                trace::note(format_args!("{user} is revoked"));
                users.borrow_mut().revoked_at[number] = Some(os::now());
                break;
            }
            back_off().await;
        }
    }
}

/// Calls one broker as one user, until that broker denies the user.
struct UserClient {
    client: Client,
    host: Host,
    user: usize,
}

impl UserClient {
    async fn run(mut self) {
        while self.client.think().await {
            back_off().await;
            let (run, began) = (self.client.run.clone(), os::now());
            let (user, host) = (self.user, self.host);
            let revoked_at = run.users.borrow().revoked_at.get(user).copied().flatten();
            let started_at = run.world.machine(host).started_at;
            let is_served = match dice::range(0..10) {
                0 => self.change(revoked_at.is_some()).await,
                1..=3 if revoked_at.is_some() => self.change(true).await,
                1..=5 => self.read_over_grpc().await,
                _ => self.read_over_kafka().await,
            };
            match (is_served, revoked_at) {
                (Some(true), Some(at)) => {
                    require!(
                        "I19",
                        started_at <= at,
                        "broker {host} started after u{user} was revoked, and serves that user"
                    );
                    let bound = STALENESS_MAX_MS + run.plan.settings.session_timeout_ms;
                    require!(
                        "I19",
                        began <= at + bound,
                        "broker {host} serves u{user}, who was revoked at {at} ms"
                    );
                }
                (Some(true), None) => trace::count("access: served"),
                (Some(false), Some(_)) => trace::count("access: refused after a revocation"),
                _ => {}
            }
            if is_served == Some(false) || revoked_at.is_none() && dice::percent(5) {
                self.user = run
                    .users
                    .borrow()
                    .revoked_at
                    .len()
                    .saturating_sub(dice::range(1..=2));
                self.client.connections.clear();
            }
        }
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let header = format!(
            "Basic {}",
            BASE64_STANDARD.encode(format!("u{}:{PASSWORD}", self.user))
        );
        let mut request = tonic::Request::new(message);
        (request.metadata_mut()).insert("authorization", header.parse().expect("base64"));
        request
    }

    /// Whether the call was served or denied; `None` for any other outcome.
    async fn outcome<T>(&self, call: impl Future<Output = tonic::Result<T>>) -> Option<bool> {
        let Err(status) = timeout(self.client.timeout(), call).await.ok()? else {
            return Some(true);
        };
        if status.message().contains("metadata.max.staleness.ms") {
            trace::count("access: refused by a stale broker");
        }
        matches!(
            status.code(),
            tonic::Code::Unauthenticated | tonic::Code::PermissionDenied
        )
        .then_some(false)
    }

    async fn change(&self, is_revoked: bool) -> Option<bool> {
        let (users, marker) = (
            &self.client.run.users,
            format!("u{}-at-{}-{}", self.user, self.host, os::now()),
        );
        users
            .borrow_mut()
            .forbidden
            .extend(is_revoked.then(|| marker.clone()));
        let request = self.request(alteration(vec![quota(
            None,
            Some(marker.clone()),
            "producer_byte_rate",
        )]));
        let is_served = self
            .outcome(AccessServiceClient::new(self.client.channel()).alter_access(request))
            .await?;
        if is_served {
            require!(
                "I19",
                !is_revoked,
                "the change {marker} began after its user was revoked"
            );
            trace::count("access: changed");
            users.borrow_mut().confirmed.insert(marker);
        }
        Some(is_served)
    }

    async fn read_over_grpc(&self) -> Option<bool> {
        let request = self.request(DescribeAccessRequest {
            rules: true,
            ..Default::default()
        });
        self.outcome(AccessServiceClient::new(self.client.channel()).describe_access(request))
            .await
    }

    async fn read_over_kafka(&mut self) -> Option<bool> {
        const ANY: i8 = 1;
        let (client, node) = (&mut self.client, i32::from(self.host));
        if client.connections.is_empty() {
            let handshake = SaslHandshakeRequest {
                mechanism: "PLAIN".into(),
            };
            let _: SaslHandshakeResponse = client.call(node, 1, handshake).await.ok()?;
            let auth_bytes = format!("\0u{}\0{PASSWORD}", self.user).into();
            let login: SaslAuthenticateResponse = client
                .call(node, 1, SaslAuthenticateRequest { auth_bytes })
                .await
                .ok()?;
            if login.error_code != 0 {
                return Some(false);
            }
        }
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let response: DescribeAclsResponse = client.call(node, 1, request).await.ok()?;
        Some(response.error_code == 0)
    }
}

/// After the faults: a change that got no response may have been committed all the same.
pub async fn check(client: Client) {
    if !client.run.plan.has(Workload::Access) {
        return;
    }
    for _ in 0..100 {
        let request = DescribeAccessRequest {
            quotas: true,
            ..Default::default()
        };
        let mut service = AccessServiceClient::new(client.channel());
        let Ok(Ok(described)) = timeout(client.timeout(), service.describe_access(request)).await
        else {
            back_off().await;
            continue;
        };
        let quotas = described.into_inner().quotas.into_iter();
        let made = BTreeSet::from_iter(quotas.filter_map(|it| it.entity?.client_id?.name));
        let users = client.run.users.borrow();
        let (late, lost) = (
            users.forbidden.intersection(&made).next(),
            users.confirmed.difference(&made).next(),
        );
        require!(
            "I19",
            late.is_none(),
            "{late:?} began after its user was revoked, and is committed"
        );
        require!(
            "I19",
            lost.is_none(),
            "the confirmed quota {lost:?} is lost"
        );
        return;
    }
    trace::violation("I9", "no broker describes the quotas");
}
