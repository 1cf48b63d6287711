//! What clients use of their quotas, under the names that dashboards for Apache Kafka's quotas
//! query. Only clients with a quota have values.

use std::time::Instant;

use ottla_access::{LimitKey, Payer};
use ottla_broker_admin::Broker;
use ottla_broker_base::meters::Recent;
use ottla_shell::metrics::{Family, Sheet};
use parking_lot::Mutex;

use super::kafka::HELP;

/// The most payers with values of their own.
const PAYERS_MAX: usize = 1_000;
const LABELS: &[&str] = &["user", "client_id"];

/// A quota, and the names of its use a second and of the average pause in milliseconds.
const NAMES: [(LimitKey, Family, Family); 3] = [
    (
        LimitKey::ProducerByteRate,
        Family::gauge("kafka_server_produce_byte_rate", HELP, LABELS),
        Family::gauge("kafka_server_produce_throttle_time", HELP, LABELS),
    ),
    (
        LimitKey::ConsumerByteRate,
        Family::gauge("kafka_server_fetch_byte_rate", HELP, LABELS),
        Family::gauge("kafka_server_fetch_throttle_time", HELP, LABELS),
    ),
    (
        LimitKey::RequestPercentage,
        Family::gauge("kafka_server_request_request_time", HELP, LABELS),
        Family::gauge("kafka_server_request_throttle_time", HELP, LABELS),
    ),
];

/// When the use was last asked for.
pub struct LastTime(Mutex<Instant>);

impl Default for LastTime {
    fn default() -> LastTime {
        LastTime(Mutex::new(Instant::now()))
    }
}

pub fn gather(broker: &Broker, last: &LastTime, sheet: &mut Sheet) {
    let now = Instant::now();
    let elapsed = now - std::mem::replace(&mut *last.0.lock(), now);
    let recent = broker.meters.take_recent(PAYERS_MAX);
    for (key, rate, pause) in &NAMES {
        let of_key = || recent.iter().filter(|(of, ..)| of == key);
        let mut put = |family: &Family, value: &dyn Fn(&Recent) -> f64| {
            let section = sheet.open(family);
            for (_, payer, recent) in of_key() {
                let (user, client_id) = names(payer);
                section.put(&[&user, &client_id], value(recent));
            }
        };
        put(rate, &|it| it.used / elapsed.as_secs_f64().max(0.001));
        put(pause, &|it| {
            it.paused.as_secs_f64() * 1e3 / f64::from(it.times.max(1))
        });
    }
}

fn names(payer: &Payer) -> (&str, &str) {
    match payer {
        Payer::User(user) => (user, ""),
        Payer::ClientId(client_id) => ("", client_id),
        Payer::UserAndClientId(user, client_id) => (user, client_id),
        Payer::Address(_) => ("", ""),
    }
}
