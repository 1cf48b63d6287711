//! `kafka-reassign-partitions`: moves partitions between brokers, as a file says.

mod directories;
mod placement;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use ottla_client::v1::{OngoingReassignment, Reassignment, TopicPartition};
use ottla_client::{Client, ClusterSnapshot, TopicInfo};
use ottla_model::NodeId;
use ottla_model::config::REFILL_RATE;

use self::directories::Directories;
use self::placement::{Candidate, place};
use self::plan::{At, Plan, name, names, to_json};
use super::connection::{self, BOOTSTRAP, CONFIG_FILE, CONTROLLERS};
use super::flags::{Flag, Given, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-reassign-partitions",
    about: "move partitions between brokers",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        CONTROLLERS,
        Flag::switch("generate", "Propose an assignment"),
        Flag::switch("execute", "Begin to move partitions as a file says"),
        Flag::switch(
            "verify",
            "Show how far they are; once they are done, remove the limit of --throttle",
        ),
        Flag::switch("cancel", "Leave partitions where they were before"),
        Flag::switch("list", "Show the partitions that are moving"),
        Flag::value(
            "reassignment-json-file",
            "FILE",
            "The brokers of each partition, in the form that --generate prints",
        ),
        Flag::value(
            "topics-to-move-json-file",
            "FILE",
            "With --generate: the topics, as {\"topics\":[{\"topic\":\"t\"}]}",
        ),
        Flag::value(
            "broker-list",
            "ID[,…]",
            "With --generate: the brokers to use",
        ),
        Flag::switch("disable-rack-aware", "With --generate: ignore racks"),
        Flag::value(
            "throttle",
            "BYTES",
            "With --execute: how many bytes a second each broker sends at most",
        ),
        Flag::switch(
            "additional",
            "With --execute: although other partitions are moving",
        ),
        Flag::switch(
            "disallow-replication-factor-change",
            "With --execute: refuse to change the number of replicas",
        ),
        Flag::value(
            "timeout",
            "MS",
            "How long to wait for replicas whose directory the file names",
        ),
        Flag::switch("preserve-throttles", "Keep the limit"),
        Flag::refused(
            "replica-alter-log-dirs-throttle",
            "--throttle also limits moves between directories",
        ),
    ],
    abbreviates: true,
};

const PLAN_FILE: &str = "reassignment-json-file";

/// An action and its flags.
struct Action {
    name: &'static str,
    needs: &'static [&'static str],
    allows: &'static [&'static str],
}

const ACTIONS: [Action; 5] = [
    Action {
        name: "generate",
        needs: &["topics-to-move-json-file", "broker-list"],
        allows: &["disable-rack-aware"],
    },
    Action {
        name: "execute",
        needs: &[PLAN_FILE],
        allows: &[
            "additional",
            "throttle",
            "timeout",
            "disallow-replication-factor-change",
        ],
    },
    Action {
        name: "verify",
        needs: &[PLAN_FILE],
        allows: &["preserve-throttles"],
    },
    Action {
        name: "cancel",
        needs: &[PLAN_FILE],
        allows: &["preserve-throttles", "timeout"],
    },
    Action {
        name: "list",
        needs: &[],
        allows: &[],
    },
];

const EXISTS: &str = "Cannot execute because there is an existing partition assignment.  Use \
                      --additional to override this and create a new partition assignment in \
                      addition to the existing one. The --additional flag can also be used to \
                      change the throttle by resubmitting the current reassignment.";

/// How long replicas may take to exist, unless a flag says otherwise.
const TIMEOUT_MS: u64 = 10_000;

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let action = check(&given)?;
    let config = connection::of_admin(&given)?;
    match execute(&given, action, config).await {
        // As with Kafka's tool, errors of an action are on standard output.
        Err(error) if !error.told && !error.is_stdout_closed() => {
            print_text(&format!("Error: {error}\n"))?;
            Err(CommandError {
                told: true,
                ..error
            })
        }
        outcome => outcome,
    }
}

/// The action, if the flags go together.
fn check(given: &Given) -> CommandResult<&'static str> {
    let mut actions = ACTIONS.iter().filter(|action| given.has(action.name));
    let (Some(action), None) = (actions.next(), actions.next()) else {
        let actions = ACTIONS.map(|action| format!("--{}", action.name));
        return Err(CommandError::usage(format_args!(
            "Command must include exactly one action: {}",
            actions.join(", ")
        )));
    };
    if !given.has(BOOTSTRAP.name()) {
        return Err(CommandError::usage("Please specify --bootstrap-server"));
    }
    for flag in action.needs {
        given.required(flag)?;
    }
    let flags = |action: &Action| action.needs.iter().chain(action.allows);
    let own: BTreeSet<_> = flags(action).collect();
    let mut of_others = ACTIONS.iter().flat_map(flags);
    if let Some(flag) = of_others.find(|flag| !own.contains(flag) && given.has(flag)) {
        return Err(CommandError::usage(format_args!(
            "Option \"[{flag}]\" can't be used with action \"[{}]\"",
            action.name
        )));
    }
    given.number::<i64>("throttle")?;
    given.number::<u64>("timeout")?;
    Ok(action.name)
}

/// The text of a file that a flag names.
pub(super) fn read_file(path: &str) -> CommandResult<String> {
    ottla_text::read(path)
        .map_err(|error| CommandError::usage(format_args!("Unable to read file {path}: {error}")))
}

fn failed(reason: impl std::fmt::Display) -> CommandError {
    anyhow::anyhow!("{reason}").into()
}

/// Fails with a text that stands for itself, and may have several lines.
fn tersely(text: &str) -> CommandResult {
    print_text(&format!("{text}\n"))?;
    Err(CommandError {
        told: true,
        ..failed(text)
    })
}

async fn execute(given: &Given, action: &str, config: connection::Target) -> CommandResult {
    let text = match given.text(PLAN_FILE) {
        Some(path) => read_file(path)?,
        None => String::new(),
    };
    let keeps_limit = given.has("preserve-throttles");
    match action {
        "list" => list(&config.connect().await?).await,
        "generate" => generate(given, config).await,
        "verify" => {
            let plan = Plan::parse(&text)?;
            verify(&config.connect().await?, &plan, keeps_limit).await
        }
        "cancel" => {
            let plan = Plan::parse(&text)?;
            cancel(&config.connect().await?, &plan, keeps_limit).await
        }
        _ => {
            let plan = Plan::parse(&text)?;
            plan.check()?;
            begin(&config.connect().await?, plan, given).await
        }
    }
}

/// The partitions that are moving.
type Moving = BTreeMap<At, OngoingReassignment>;

async fn moving(client: &Client) -> CommandResult<Moving> {
    let moving = client.operations().reassignments().await?.into_iter();
    let moving = moving.filter_map(|it| {
        let partition = it.partition.as_ref()?;
        Some(((partition.topic.clone(), partition.partition), it))
    });
    Ok(moving.collect())
}

async fn list(client: &Client) -> CommandResult {
    Ok(print_text(&listed(&moving(client).await?))?)
}

fn listed(moving: &Moving) -> String {
    if moving.is_empty() {
        return "No partition reassignments found.\n".to_owned();
    }
    let mut text = "Current partition reassignments:\n".to_owned();
    for (at, it) in moving {
        text += &format!("{}: replicas: {}.", name(at), ids(&it.replicas));
        for (what, brokers) in [("adding", &it.adding), ("removing", &it.removing)] {
            if !brokers.is_empty() {
                text += &format!(" {what}: {}.", ids(brokers));
            }
        }
        text.push('\n');
    }
    text
}

fn ids<'i>(ids: impl IntoIterator<Item = &'i i32>) -> String {
    let ids: Vec<String> = ids.into_iter().map(i32::to_string).collect();
    ids.join(",")
}

fn find<'c>(cluster: &'c ClusterSnapshot, topic: &str) -> CommandResult<&'c TopicInfo> {
    let found = cluster.topic(topic).map(AsRef::as_ref);
    found.ok_or_else(|| failed(format_args!("Topic {topic} not found.")))
}

fn replicas_of(topic: &TopicInfo) -> impl Iterator<Item = (At, Vec<i32>)> {
    topic.partitions.iter().map(|it| {
        let replicas = it.replicas.iter().map(|node| node.0);
        ((topic.name.to_string(), it.partition.0), replicas.collect())
    })
}

/// The present assignment as a file, with the directories of the replicas.
async fn present(client: &Client, partitions: &BTreeMap<At, Vec<i32>>) -> String {
    let brokers = partitions.values().flatten().copied().collect();
    let directories = Directories::of(client, brokers).await;
    to_json(partitions, |broker, at| directories.find(broker, at))
}

async fn generate(given: &Given, config: connection::Target) -> CommandResult {
    let wanted = plan::topics(&read_file(given.required("topics-to-move-json-file")?)?)?;
    let brokers = plan::brokers(given.required("broker-list")?)?;
    let client = config.connect().await?;
    let cluster = client.cluster();
    let mut candidates = candidates(&cluster, &brokers, !given.has("disable-rack-aware"))?;
    let (mut now, mut proposed) = (BTreeMap::new(), BTreeMap::new());
    for name in &wanted {
        let topic = find(&cluster, name)?;
        let factor = topic.partitions.first().map_or(0, |it| it.replicas.len());
        if factor > candidates.len() {
            return Err(failed(format_args!(
                "The target replication factor of {factor} cannot be reached because only {} \
                 broker(s) are registered.",
                candidates.len()
            )));
        }
        for (at, replicas) in replicas_of(topic) {
            proposed.insert(at.clone(), place(&mut candidates, factor));
            now.insert(at, replicas);
        }
    }
    let now = present(&client, &now).await;
    let proposed = to_json(&proposed, |_, _| None);
    Ok(print_text(&format!(
        "Current partition replica assignment\n{now}\n\n\
         Proposed partition reassignment configuration\n{proposed}\n"
    ))?)
}

/// The brokers that are up, of these.
fn candidates(
    cluster: &ClusterSnapshot,
    brokers: &[i32],
    by_rack: bool,
) -> CommandResult<Vec<Candidate>> {
    let up = cluster.brokers.values().filter(|it| !it.fenced);
    let chosen = up.filter(|it| brokers.contains(&it.node_id.0));
    let candidates = chosen.map(|it| {
        let rack = Some(it.rack.clone()).filter(|rack| by_rack && !rack.is_empty());
        Candidate::new(it.node_id.0, rack)
    });
    let candidates: Vec<Candidate> = candidates.collect();
    let with_rack = candidates.iter().filter(|it| it.rack.is_some()).count();
    if by_rack && with_rack != 0 && with_rack != candidates.len() {
        return Err(failed(
            "Not all brokers have rack information. Add --disable-rack-aware in command line to \
             make replica assignment without rack information.",
        ));
    }
    Ok(candidates)
}

/// The present replicas of the partitions of a plan.
fn assignment(cluster: &ClusterSnapshot, plan: &Plan) -> CommandResult<BTreeMap<At, Vec<i32>>> {
    let wanted = plan.named();
    let topics: BTreeSet<&str> = wanted.iter().map(|at| at.0.as_str()).collect();
    let mut now = BTreeMap::new();
    for name in topics {
        let topic = find(cluster, name)?;
        now.extend(replicas_of(topic).filter(|(at, _)| wanted.contains(at)));
    }
    let missing: Vec<&At> = wanted
        .into_iter()
        .filter(|at| !now.contains_key(*at))
        .collect();
    match missing.is_empty() {
        true => Ok(now),
        false => {
            let missing: Vec<String> = missing.into_iter().map(name).collect();
            let missing = missing.join(", ");
            Err(failed(format_args!("Unable to find partition: {missing}")))
        }
    }
}

async fn begin(client: &Client, plan: Plan, given: &Given) -> CommandResult {
    let moving = moving(client).await?;
    if !given.has("additional") && !moving.is_empty() {
        return tersely(EXISTS);
    }
    let cluster = client.cluster();
    let wanted: BTreeSet<i32> = plan.partitions.iter().flat_map(|it| it.1.clone()).collect();
    let is_up = |id: &i32| {
        cluster
            .brokers
            .get(&NodeId(*id))
            .is_some_and(|it| !it.fenced)
    };
    if let Some(unknown) = wanted.iter().find(|id| !is_up(id)) {
        return Err(failed(format_args!("Unknown broker id {unknown}")));
    }
    let now = assignment(&cluster, &plan)?;
    print_text(&format!(
        "Current partition replica assignment\n\n{}\n\n\
         Save this to use as the --reassignment-json-file option during rollback\n",
        present(client, &now).await
    ))?;
    if given.has("disallow-replication-factor-change") {
        keep_factor(&plan, &now, &moving)?;
    }
    if let Some(rate) = given.number::<i64>("throttle")?.filter(|rate| *rate >= 0) {
        print_text(
            "Warning: You must run --verify periodically, until the reassignment completes, to \
             ensure the throttle is removed.\n",
        )?;
        let limit = vec![(REFILL_RATE.to_owned(), rate.to_string())];
        client.admin().alter_cluster(limit, Vec::new()).await?;
        print_text(&format!(
            "The inter-broker throttle limit was set to {rate} B/s\n"
        ))?;
    }
    let refused = alter(client, plan.partitions.iter().cloned()).await?;
    if !refused.is_empty() {
        return tersely(&format!(
            "Error reassigning partition(s):\n{}",
            refused.join("\n")
        ));
    }
    print_text(&format!(
        "Successfully started partition reassignment{} for {}\n",
        plural(plan.partitions.len()),
        names(plan.named())
    ))?;
    let patience = given.number("timeout")?.unwrap_or(TIMEOUT_MS);
    directories::wait(client, plan.directories, Duration::from_millis(patience)).await
}

/// Refuses a plan that gives a partition more or fewer replicas than it has.
fn keep_factor(plan: &Plan, now: &BTreeMap<At, Vec<i32>>, moving: &Moving) -> CommandResult {
    let mut refused = Vec::new();
    for (at, replicas) in &plan.partitions {
        let adding = moving.get(at).map_or(0, |it| it.adding.len());
        let has = now.get(at).map_or(0, Vec::len).saturating_sub(adding);
        if replicas.len() != has {
            let wanted = replicas.len();
            let name = name(at);
            refused.push(format!(
                "{name}: the partition has {has} replicas, not {wanted}"
            ));
        }
    }
    match refused.is_empty() {
        true => Ok(()),
        false => tersely(&format!(
            "Error reassigning partition(s):\n{}",
            refused.join("\n")
        )),
    }
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// Moves partitions, or cancels that where there are no replicas. Returns a line for each refusal.
async fn alter(
    client: &Client,
    partitions: impl Iterator<Item = (At, Vec<i32>)>,
) -> CommandResult<Vec<String>> {
    let wanted: BTreeMap<At, Vec<i32>> = partitions.collect();
    let requests = wanted
        .iter()
        .map(|((topic, partition), replicas)| Reassignment {
            partition: Some(TopicPartition {
                topic: topic.clone(),
                topic_id: Default::default(),
                partition: *partition,
            }),
            replicas: replicas.clone(),
        });
    let operations = client.operations();
    let altered = operations.alter_reassignments(requests.collect()).await?;
    let results = altered.into_iter().zip(wanted.keys());
    let refused = results.filter_map(|(result, at)| {
        let error = result.error?;
        Some(format!("{}: {}", name(at), error.message))
    });
    Ok(refused.collect())
}

async fn verify(client: &Client, plan: &Plan, keeps_limit: bool) -> CommandResult {
    let moving = moving(client).await?;
    let cluster = client.cluster();
    let mut text = "Status of partition reassignment:\n".to_owned();
    let wanted: BTreeMap<&At, &Vec<i32>> =
        plan.partitions.iter().map(|it| (&it.0, &it.1)).collect();
    for (at, wanted) in wanted {
        let name = name(at);
        let topic = cluster.topic(&at.0);
        let now = topic.and_then(|topic| replicas_of(topic).find(|(known, _)| known == at));
        let now = now.map(|(_, replicas)| replicas).unwrap_or_default();
        // Writing to a string cannot fail.
        let _ = match moving.contains_key(at) {
            true => writeln!(
                text,
                "Reassignment of partition {name} is still in progress."
            ),
            false if now == *wanted => {
                writeln!(text, "Reassignment of partition {name} is completed.")
            }
            false => writeln!(
                text,
                "There is no active reassignment of partition {name}, but replica set is {} rather \
                 than {}.",
                ids(&now),
                ids(wanted)
            ),
        };
    }
    print_text(&text)?;
    print_text(&directories::verify(client, &plan.directories).await)?;
    let between_dirs = directories::moving(client, &plan.directories).await;
    if moving.is_empty() && between_dirs.is_empty() && !keeps_limit {
        remove_limit(client, plan).await?;
    }
    Ok(())
}

async fn cancel(client: &Client, plan: &Plan, keeps_limit: bool) -> CommandResult {
    let moving = moving(client).await?;
    let named = plan.named().into_iter();
    let active: Vec<&At> = named.filter(|at| moving.contains_key(*at)).collect();
    if active.is_empty() {
        print_text("None of the specified partition reassignments are active.\n")?;
    } else {
        let cancelled = active.iter().map(|at| ((*at).clone(), Vec::new()));
        let refused = alter(client, cancelled).await?;
        if !refused.is_empty() {
            return tersely(&format!(
                "Error cancelling partition reassignment{} for:\n{}",
                plural(refused.len()),
                refused.join("\n")
            ));
        }
        print_text(&format!(
            "Successfully cancelled partition reassignment{} for: {}\n",
            plural(active.len()),
            names(active)
        ))?;
    }
    match directories::moving(client, &plan.directories).await {
        // Kafka's tool ends this line only if it goes on.
        none if none.is_empty() => print_text("None of the specified partition moves are active.")?,
        present => directories::wait(client, present, Duration::ZERO).await?,
    }
    match keeps_limit {
        true => Ok(()),
        false => remove_limit(client, plan).await,
    }
}

/// Removes the limit of `--throttle`. It is one for all brokers and topics; the text is that of
/// Kafka's tool, which removes several.
async fn remove_limit(client: &Client, plan: &Plan) -> CommandResult {
    let cluster = client.cluster();
    let up = cluster.brokers.values().filter(|it| !it.fenced);
    let mut brokers: BTreeSet<i32> = up.map(|it| it.node_id.0).collect();
    brokers.extend(plan.partitions.iter().flat_map(|(_, replicas)| replicas));
    let topics: BTreeSet<&str> = plan.named().into_iter().map(|at| at.0.as_str()).collect();
    print_text(&format!(
        "Clearing broker-level throttles on broker{} {}\n",
        plural(brokers.len()),
        ids(&brokers)
    ))?;
    let limit = vec![REFILL_RATE.to_owned()];
    client.admin().alter_cluster(Vec::new(), limit).await?;
    crate::cmd::reassign::limit::remove_of_brokers(client).await?;
    let count = topics.len();
    let topics: Vec<&str> = topics.into_iter().collect();
    Ok(print_text(&format!(
        "Clearing topic-level throttles on topic{} {}\n",
        plural(count),
        topics.join(",")
    ))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_action_has_its_own_flags() {
        let checked = |line: &str| {
            let line = format!("--bootstrap-server b {line}");
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            let given = SYNTAX.read(&words).map_err(|error| error.to_string())?;
            check(&given).map_err(|error| error.to_string())
        };
        assert_eq!(checked("--list"), Ok("list"));
        let execute = "--execute --reassignment-json-file f --throttle 9 --additional";
        assert_eq!(checked(execute), Ok("execute"));
        for (line, said) in [
            (
                "--list --verify",
                "exactly one action: --generate, --execute",
            ),
            (
                "--execute",
                "Missing required argument \"[reassignment-json-file]\"",
            ),
            (
                "--list --throttle 9",
                "Option \"[throttle]\" can't be used with action \"[list]\"",
            ),
            (
                "--execute --reassignment-json-file f --throttle x",
                "Cannot parse argument 'x'",
            ),
        ] {
            let refused = checked(line).unwrap_err();
            assert!(refused.contains(said), "{line}: {refused}");
        }
    }

    #[test]
    fn moving_partitions_are_listed_with_what_changes() {
        let at = |partition| ("t".to_owned(), partition);
        let one = OngoingReassignment {
            replicas: vec![6, 7, 4],
            adding: vec![6, 7],
            ..OngoingReassignment::default()
        };
        let moving = BTreeMap::from([(at(10), one.clone()), (at(2), one)]);
        assert_eq!(
            listed(&moving),
            "Current partition reassignments:\nt-2: replicas: 6,7,4. adding: 6,7.\n\
             t-10: replicas: 6,7,4. adding: 6,7.\n"
        );
    }
}
