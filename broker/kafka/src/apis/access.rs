//! Every API asks the rules: whoever has no right is refused or sees nothing, and whoever has just
//! the right one is served. An API without a row fails the test.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_access::{AccessChange, Host, Operation, Pattern, PatternKind, Permission};
use ottla_access::{Principal, ResourceKind, Rule, Who};
use ottla_broker_admin::Broker;
use ottla_broker_base::Caller;
use ottla_broker_base::memory::CallBudget;
use ottla_broker_replicas::fixture::{LoneBroker, SUPER_USER, caller};
use ottla_kafka::Reader;
use ottla_metadata::AccessChanged;
use ottla_shell::metrics::Metrics;
use tokio::time::timeout;

use super::*;

mod group_rows;
mod rows;

/// How long a call may take that waits for controllers or records. Such a call was permitted.
const PATIENCE: Duration = Duration::from_millis(300);

/// What somebody without a right finds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stranger {
    IsRefused,
    /// The call succeeds, and does not show the topic `t`.
    SeesNothing,
    /// Everybody may call it.
    IsServed,
}

type Right = (Operation, ResourceKind, &'static str);

struct Row {
    stranger: Stranger,
    rights: Vec<Right>,
    request: Bytes,
}

fn allow((operation, resource, name): Right) -> AccessChange {
    AccessChange::AddRule(Rule {
        pattern: Pattern {
            resource,
            kind: PatternKind::Literal,
            name: name.to_owned(),
        },
        who: Who::One(Principal::user("entitled")),
        host: Host::Any,
        operation,
        permission: Permission::Allow,
    })
}

struct Seen {
    refusals: usize,
    response: Vec<u8>,
}

/// Calls an API as somebody.
async fn call(
    lone: &LoneBroker<std::sync::Arc<ottla_broker_admin::Broker>>,
    metrics: &Metrics,
    api: &Api,
    row: &Row,
    user: &str,
) -> Seen {
    let refusals = || {
        let text = metrics.text();
        let is_refusal = |line: &&str| {
            // Who knows only the id of a topic does not learn that it exists.
            line.contains("AUTHORIZATION_FAILED") || line.contains("UNKNOWN_TOPIC_ID")
        };
        let lines = text.lines().filter(is_refusal);
        lines
            .filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok())
            .sum::<usize>()
    };
    let before = refusals();
    let version = *api.advertised.end();
    let call = Call {
        broker: Arc::clone(&lone.broker),
        caller: Caller {
            principal: Some(Principal::user(user)),
            ..caller()
        },
        api: api.name,
        version,
        correlation_id: 0,
        budget: CallBudget::of_stream(&lone.broker.unread, None),
        session: Arc::default(),
        login: Arc::default(),
        is_cancellable: Default::default(),
        toll: Arc::default(),
    };
    let answer = async {
        let begun = (api.begin)(call, Reader::new(row.request.clone())).await;
        begun
            .unwrap_or_else(|error| panic!("{}: {error}", api.name))
            .await
    };
    let response = match timeout(PATIENCE, answer).await {
        Ok(Answer::Send { pieces, .. }) => pieces.concat(),
        _ => Vec::new(),
    };
    Seen {
        refusals: refusals() - before,
        response,
    }
}

#[tokio::test]
async fn every_api_asks_the_rules() {
    let lone = LoneBroker::start(Broker::start);
    let metrics = lone.metrics.clone();
    let (rows, mut wrong) = (rows::rows(), Vec::new());
    for api in APIS {
        let row = rows
            .get(&api.key)
            .unwrap_or_else(|| panic!("{} has no row", api.name));
        // A rule about something else closes the cluster.
        let unrelated = allow((Operation::Read, ResourceKind::Topic, "unrelated"));
        let rules = row.rights.iter().copied().map(allow).chain([unrelated]);
        lone.set_access(rules.map(AccessChanged));
        for who in ["ANONYMOUS", "stranger", "node-7"] {
            let stranger = call(&lone, &metrics, api, row, who).await;
            let shows = stranger.response.windows(2).any(|part| part == b"\x02t");
            let is_right = match row.stranger {
                Stranger::IsRefused => stranger.refusals > 0,
                Stranger::SeesNothing => stranger.refusals == 0 && !shows,
                Stranger::IsServed => stranger.refusals == 0,
            };
            if !is_right {
                wrong.push(format!("{}: {who} is not {:?}", api.name, row.stranger));
            }
        }
        for who in ["entitled", SUPER_USER] {
            let entitled = call(&lone, &metrics, api, row, who).await;
            if entitled.refusals > 0 {
                wrong.push(format!("{}: refuses {who}, who has the right", api.name));
            }
        }
    }
    assert_eq!(wrong, Vec::<String>::new());
    lone.stop().await;
}

#[tokio::test]
async fn a_missing_topic_is_refused_like_one_that_exists() {
    let lone = LoneBroker::start(Broker::start);
    let metrics = lone.metrics.clone();
    let unrelated = allow((Operation::Read, ResourceKind::Topic, "unrelated"));
    lone.set_access([AccessChanged(unrelated)]);
    for (key, mut row) in rows::rows() {
        let name = row.request.windows(2).position(|part| part == b"\x02t");
        if let (Some(at), Stranger::IsRefused, Some(api)) =
            (name, row.stranger, super::TABLE.get(key))
        {
            let mut request = row.request.to_vec();
            request[at + 1] = b'u';
            row.request = request.into();
            let seen = call(&lone, &metrics, api, &row, "stranger").await;
            assert!(seen.refusals > 0, "{}", api.name);
        }
    }
    lone.stop().await;
}
