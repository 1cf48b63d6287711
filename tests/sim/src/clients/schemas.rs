//! Clients of the schema registry (I16). They register, read and delete schemas at any broker, and
//! write to a topic that validates ids. Schemas differ only in a number, so all are compatible.

use std::collections::{BTreeMap, BTreeSet};

use ottla_kafka::messages::topics::{
    CreatableConfig, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use ottla_model::ErrorCode as E;
use ottla_proto::status::from_status;
use ottla_proto::v1;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_proto::v1::schema_service_client::SchemaServiceClient;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::Client;
use super::admin::REPLICAS;
use crate::heal::{Check, until};
use crate::world::trace::{self, require};
use crate::world::{dice, os, sleep_ms};

pub const VALIDATED: &str = "validated";
/// No version of them is ever deleted.
const LASTING: [&str; 2] = ["validated-value", "other"];
/// The registry's errors that say nothing of its content: it is away.
const TRANSIENT: [u64; 3] = [50001, 50002, 50004];

/// What clients were told.
#[derive(Debug, Default)]
pub struct Schemas {
    last_number: u64,
    numbers_by_id: BTreeMap<u64, u64>,
    /// By lasting subject and version: the id, and when it was first seen.
    versions: BTreeMap<(&'static str, u64), (u64, u64)>,
    /// The ids whose permanent deletion was confirmed.
    deleted: BTreeSet<u64>,
}

impl Schemas {
    fn saw(&mut self, id: u64, number: u64) {
        let before = *self.numbers_by_id.entry(id).or_insert(number);
        require!(
            "I16",
            before == number,
            "id {id} is schema {before} and schema {number}"
        );
    }

    fn saw_version(&mut self, key: (&'static str, u64), id: u64) {
        let (before, _) = *self.versions.entry(key).or_insert((id, os::now()));
        require!("I16", before == id, "{key:?} has the ids {before} and {id}");
    }

    fn pick(&self) -> Option<(&'static str, u64, u64)> {
        let all = Vec::from_iter(self.versions.iter().map(|(key, it)| (key.0, key.1, it.0)));
        (!all.is_empty()).then(|| dice::pick(&all))
    }
}

/// The body, or the error code of a refusal. `None` if the outcome is unknown.
async fn call(
    client: &Client,
    method: &str,
    path: String,
    body: Value,
) -> Option<Result<Value, u64>> {
    tracing::trace!("client {} {method} {path} {body}", client.number());
    let request = v1::CallRegistryRequest {
        method: method.to_owned(),
        path,
        body: body.to_string().into(),
    };
    let mut service = SchemaServiceClient::new(client.channel());
    let response = timeout(client.timeout(), service.call_registry(request)).await;
    let body: Value = serde_json::from_slice(&response.ok()?.ok()?.get_ref().body).expect("JSON");
    tracing::trace!("client {} {body}", client.number());
    match body["error_code"].as_u64() {
        Some(code) if TRANSIENT.contains(&code) => None,
        Some(code) => Some(Err(code)),
        None => Some(Ok(body)),
    }
}

fn number_in(body: &Value) -> u64 {
    let schema: Value =
        serde_json::from_str(body["schema"].as_str().expect("a schema")).expect("JSON");
    schema["number"].as_u64().expect("a number")
}

/// Returns the id and the version.
async fn register(client: &Client, subject: &str, number: u64) -> Option<(u64, u64)> {
    let schema = json!({"schema": json!({"type": "int", "number": number}).to_string()});
    let result = call(
        client,
        "POST",
        format!("/subjects/{subject}/versions"),
        schema,
    )
    .await?;
    require!(
        "I16",
        result.is_ok(),
        "schema {number} is refused: {result:?}"
    );
    let body = result.ok()?;
    let id = body["id"].as_u64()?;
    client.run.schemas.borrow_mut().saw(id, number);
    trace::count("schemas: registered");
    Some((id, body["version"].as_u64()?))
}

fn new_number(client: &Client) -> u64 {
    let schemas = &mut client.run.schemas.borrow_mut();
    schemas.last_number += 1;
    schemas.last_number
}

/// Clients meet on the same number, in the same subject and in the other one.
async fn add_version(client: &Client) -> Option<()> {
    let subject = dice::pick(&LASTING);
    let shared = (1 << 32) + os::now() / 500;
    let number = if dice::percent(50) {
        shared
    } else {
        new_number(client)
    };
    let (id, version) = register(client, subject, number).await?;
    client
        .run
        .schemas
        .borrow_mut()
        .saw_version((subject, version), id);
    Some(())
}

async fn add_and_delete(client: &Client) -> Option<()> {
    let number = new_number(client);
    let (id, _) = register(client, &format!("brief-{number}"), number).await?;
    for is_permanent in [false, true] {
        let path = format!("/subjects/brief-{number}?permanent={is_permanent}");
        let result = call(client, "DELETE", path, Value::Null).await?;
        require!(
            "I16",
            result.is_ok(),
            "brief-{number} is not deleted: {result:?}"
        );
    }
    trace::count("schemas: deleted");
    client.run.schemas.borrow_mut().deleted.insert(id);
    Some(())
}

/// What was confirmed is never unknown, by its version or by its id.
async fn read(client: &Client, (subject, version, id): (&'static str, u64, u64)) -> Option<()> {
    for path in [
        format!("/subjects/{subject}/versions/{version}"),
        format!("/schemas/ids/{id}"),
    ] {
        let result = call(client, "GET", path.clone(), Value::Null).await?;
        require!("I16", result.is_ok(), "{path} is lost: {result:?}");
        let (body, schemas) = (result.ok()?, &mut client.run.schemas.borrow_mut());
        schemas.saw_version((subject, version), body["id"].as_u64().unwrap_or(id));
        schemas.saw(id, number_in(&body));
    }
    Some(())
}

/// Nobody sees a version that is not committed.
async fn read_latest(client: &Client) -> Option<()> {
    let subject = dice::pick(&LASTING);
    let body = call(
        client,
        "GET",
        format!("/subjects/{subject}/versions/latest"),
        Value::Null,
    )
    .await?
    .ok()?;
    let (id, schemas) = (body["id"].as_u64()?, &mut client.run.schemas.borrow_mut());
    schemas.saw(id, number_in(&body));
    schemas.saw_version((subject, body["version"].as_u64()?), id);
    Some(())
}

async fn write(client: &Client, (subject, _, id): (&str, u64, u64)) -> Option<()> {
    let is_valid = subject == LASTING[0] && dice::percent(80);
    let id = if is_valid { id as u32 } else { 1 << 30 };
    let value = [&[0][..], &id.to_be_bytes(), &[2]].concat();
    let request = v1::PublishRequest {
        topic: VALIDATED.to_owned(),
        records: vec![v1::PlainRecord {
            value_bytes: Some(value.into()),
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut service = LogServiceClient::new(client.channel());
    let is_accepted = match timeout(client.timeout(), service.publish(request))
        .await
        .ok()?
    {
        Ok(_) => true,
        Err(status) if from_status(&status)?.code == E::InvalidRecord => false,
        Err(_) => return None,
    };
    require!(
        "I16",
        is_accepted == is_valid,
        "a record with id {id} is accepted: {is_accepted}"
    );
    trace::count(if is_valid {
        "schemas: record accepted"
    } else {
        "schemas: record refused"
    });
    Some(())
}

async fn create_topic(client: &mut Client) -> bool {
    let topic = CreatableTopic {
        name: VALIDATED.into(),
        num_partitions: 1,
        replication_factor: REPLICAS as i16,
        assignments: Vec::new(),
        configs: vec![CreatableConfig {
            name: "value.schema.validation".into(),
            value: Some(dice::pick(&["id", "payload"]).into()),
        }],
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 3_000,
        validate_only: false,
    };
    let (what, broker) = ("schemas: topic created", client.any_broker());
    client
        .administer::<CreateTopicsResponse>(what, broker, 7, request, &[E::TopicAlreadyExists])
        .await
}

pub async fn run(mut client: Client) {
    let mut has_topic = false;
    while client.think().await {
        has_topic = has_topic || create_topic(&mut client).await;
        let known = client.run.schemas.borrow().pick();
        let done = match (dice::range(0..6), known) {
            (0, _) => add_and_delete(&client).await,
            (1, _) => read_latest(&client).await,
            (2, Some(known)) => read(&client, known).await,
            (3 | 4, Some(known)) => write(&client, known).await,
            _ => add_version(&client).await,
        };
        if done.is_none() {
            sleep_ms(100).await;
        }
    }
}

fn answered(done: Option<()>) -> Check {
    done.ok_or_else(|| "the schema registry does not answer".to_owned())
}

/// The client's cluster has every version that was confirmed before that time.
pub async fn check_versions(client: &Client, before_ms: u64) {
    let versions = client.run.schemas.borrow().versions.clone();
    for ((subject, version), (id, _)) in versions.into_iter().filter(|it| it.1.1 < before_ms) {
        until("I16", async || {
            answered(read(client, (subject, version, id)).await)
        })
        .await;
    }
}

/// The client's cluster gives out an id that nobody has had.
pub async fn check_new_id(client: &Client) {
    let number = new_number(client);
    until("I16", async || {
        answered(register(client, "last", number).await.map(drop))
    })
    .await;
}

/// After the faults, nothing is lost, and nothing deleted has returned.
pub async fn finish(client: &Client) {
    check_versions(client, u64::MAX).await;
    let deleted = client.run.schemas.borrow().deleted.clone();
    for id in deleted {
        until("I16", async || {
            let result = call(client, "GET", format!("/schemas/ids/{id}"), Value::Null).await;
            answered(
                result.map(|it| require!("I16", it == Err(40403), "the deleted id {id} is {it:?}")),
            )
        })
        .await;
    }
}

/// Whether the cluster has had a registry at all.
pub fn were_used(client: &Client) -> bool {
    !client.run.schemas.borrow().versions.is_empty()
}
