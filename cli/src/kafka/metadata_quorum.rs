//! `kafka-metadata-quorum`: describes and changes the controllers' quorum.

use std::fmt::Write as _;

use ottla_client::v1::{DescribeQuorumResponse, QuorumReplica};
use ottla_proto::convert::endpoint_text;
use ottla_views::clock::now_ms;

use super::connection::{self, BOOTSTRAP, CONFIG_FILE, OR_CONTROLLERS};
use super::controllers;
use super::flags::{Flag, Given, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-metadata-quorum",
    about: "describe --status, describe --replication, add-controller or remove-controller",
    commands: &["describe", "add-controller", "remove-controller"],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        OR_CONTROLLERS,
        Flag::switch("status", "Show the leader and the voters"),
        Flag::switch("replication", "Show how far each controller is"),
        Flag::switch("human-readable", "With --replication: show times as ages"),
        Flag::value("controller-id", "ID", "The controller to remove").formerly(&["i"]),
        Flag::value("controller-directory-id", "ID", "Its directory id").formerly(&["d"]),
        Flag::switch("dry-run", "Only say what would be added or removed"),
    ],
    abbreviates: true,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shown {
    Status,
    Replication { ages: bool },
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    match given.command() {
        Ok("add-controller") => return Ok(print_text(&controllers::add(&given).await?)?),
        Ok("remove-controller") => return Ok(print_text(&controllers::remove(&given).await?)?),
        _ => {}
    }
    let shown = check(&given)?;
    let quorum = match given.has(OR_CONTROLLERS.name()) {
        true => controllers::describe_quorum(&given).await?,
        false => {
            connection::of_admin(&given)?
                .connect()
                .await?
                .admin()
                .describe_quorum()
                .await?
        }
    };
    let leader = leader(&quorum)?;
    let text = match shown {
        Shown::Status => status(&quorum, leader),
        Shown::Replication { ages } => replication(&quorum, leader, ages, now_ms()),
    };
    Ok(print_text(&text)?)
}

fn check(given: &Given) -> CommandResult<Shown> {
    if given.commands != ["describe"] {
        return Err(CommandError::usage(format_args!(
            "name the command: {}",
            SYNTAX.about
        )));
    }
    let ages = given.has("human-readable");
    match (given.has("status"), given.has("replication")) {
        (true, true) => Err(CommandError::usage(
            "Only one of --status or --replication should be specified with describe sub-command",
        )),
        (false, false) => Err(CommandError::usage(
            "One of --status or --replication must be specified with describe sub-command",
        )),
        (true, false) if ages => Err(CommandError::usage(
            "The option --human-readable is only supported along with --replication",
        )),
        (true, false) => Ok(Shown::Status),
        (false, true) => Ok(Shown::Replication { ages }),
    }
}

fn leader(quorum: &DescribeQuorumResponse) -> CommandResult<&QuorumReplica> {
    let mut voters = quorum.voters.iter();
    let leader = voters.find(|voter| Some(voter.node_id) == quorum.leader_id);
    leader.ok_or_else(|| anyhow::anyhow!("no controller is active").into())
}

fn status(quorum: &DescribeQuorumResponse, leader: &QuorumReplica) -> String {
    let voters = quorum.voters.iter();
    let behind = voters.min_by_key(|voter| voter.log_end).unwrap_or(leader);
    let lag_ms = match behind.last_contact_ms {
        _ if behind.node_id == leader.node_id => 0,
        Some(silence) => silence - leader.last_contact_ms.unwrap_or(0),
        None => -1,
    };
    let nodes = |replicas: &[QuorumReplica]| {
        let nodes: Vec<String> = replicas.iter().map(node).collect();
        format!("[{}]", nodes.join(", "))
    };
    let mut text = String::new();
    for (name, value) in [
        ("ClusterId", quorum.cluster_id.clone()),
        ("LeaderId", leader.node_id.to_string()),
        ("LeaderEpoch", quorum.leader_epoch.to_string()),
        ("HighWatermark", quorum.high_watermark.to_string()),
        (
            "MaxFollowerLag",
            (leader.log_end - behind.log_end).to_string(),
        ),
        ("MaxFollowerLagTimeMs", lag_ms.to_string()),
        ("CurrentVoters", nodes(&quorum.voters)),
        ("CurrentObservers", nodes(&quorum.observers)),
    ] {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{:<24}{value}", format!("{name}:"));
    }
    text
}

fn node(replica: &QuorumReplica) -> String {
    let mut text = format!("{{\"id\": {}", replica.node_id);
    // Writing to a string cannot fail.
    if !replica.directory_id.is_empty() {
        let _ = write!(text, ", \"directoryId\": \"{}\"", replica.directory_id);
    }
    if let Some(endpoint) = &replica.endpoint {
        let endpoint = endpoint_text(endpoint);
        let _ = write!(text, ", \"endpoints\": [\"CONTROLLER://{endpoint}\"]");
    }
    text + "}"
}

fn replication(
    quorum: &DescribeQuorumResponse,
    leader: &QuorumReplica,
    ages: bool,
    now_ms: i64,
) -> String {
    let row = |replica: &QuorumReplica, status: &str| {
        let contact = match replica.last_contact_ms {
            None => "-1".to_owned(),
            Some(silence) if ages => format!("{silence} ms ago"),
            Some(silence) => (now_ms - silence).to_string(),
        };
        [
            replica.node_id.to_string(),
            replica.directory_id.clone(),
            // In the unit of the high watermark, as DescribeQuorum has it.
            (quorum.high_watermark - (leader.log_end - replica.log_end))
                .max(0)
                .to_string(),
            (leader.log_end - replica.log_end).to_string(),
            contact.clone(),
            contact,
            status.to_owned(),
        ]
    };
    let header = [
        "NodeId",
        "DirectoryId",
        "LogEndOffset",
        "Lag",
        "LastFetchTimestamp",
        "LastCaughtUpTimestamp",
        "Status",
    ];
    let followers = quorum
        .voters
        .iter()
        .filter(|it| it.node_id != leader.node_id);
    let rows = [header.map(str::to_owned), row(leader, "Leader")]
        .into_iter()
        .chain(followers.map(|it| row(it, "Follower")))
        .chain(quorum.observers.iter().map(|it| row(it, "Observer")));
    table(&rows.collect::<Vec<_>>())
}

/// Kafka's tables: each cell is padded to the width of its column and followed by a tab.
fn table<const N: usize>(rows: &[[String; N]]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let mut text = String::new();
    for row in rows {
        for (column, cell) in row.iter().enumerate() {
            let _ = write!(text, "{cell:<width$}\t", width = width(column));
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::Endpoint;

    use super::*;

    fn quorum() -> DescribeQuorumResponse {
        let voter = |node_id, log_end, last_contact_ms| QuorumReplica {
            node_id,
            directory_id: format!("directory-{node_id}"),
            endpoint: Some(Endpoint {
                host: "c".to_owned(),
                port: 9090 + node_id as u32,
            }),
            log_end,
            last_contact_ms,
            ..QuorumReplica::default()
        };
        DescribeQuorumResponse {
            cluster_id: "cluster".to_owned(),
            leader_id: Some(2),
            leader_epoch: 5,
            high_watermark: 90,
            voters: vec![voter(1, 97, Some(30)), voter(2, 100, Some(0))],
            ..DescribeQuorumResponse::default()
        }
    }

    #[test]
    fn the_status_names_the_leader_and_the_slowest_voter() {
        let quorum = quorum();
        let text = status(&quorum, leader(&quorum).unwrap());
        let expected = "ClusterId:              cluster
LeaderId:               2
LeaderEpoch:            5
HighWatermark:          90
MaxFollowerLag:         3
MaxFollowerLagTimeMs:   30
CurrentVoters:          [{\"id\": 1, \"directoryId\": \"directory-1\", \"endpoints\": [\"CONTROLLER://c:9091\"]}, \
{\"id\": 2, \"directoryId\": \"directory-2\", \"endpoints\": [\"CONTROLLER://c:9092\"]}]
CurrentObservers:       []
";
        assert_eq!(text, expected);
        let leaderless = DescribeQuorumResponse {
            leader_id: None,
            ..quorum
        };
        assert!(leader(&leaderless).is_err());
    }

    #[test]
    fn the_table_begins_with_the_leader() {
        let quorum = quorum();
        let text = replication(&quorum, leader(&quorum).unwrap(), true, 0);
        let cells: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split('\t').map(str::trim).collect())
            .collect();
        let leader = [
            "2",
            "directory-2",
            "90",
            "0",
            "0 ms ago",
            "0 ms ago",
            "Leader",
            "",
        ];
        assert_eq!(cells[1], leader);
        assert_eq!(cells[2][3..7], ["3", "30 ms ago", "30 ms ago", "Follower"]);
    }

    #[test]
    fn what_to_describe_must_be_said() {
        let shown = |line: &str| {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            check(&SYNTAX.read(&words)?).map_err(|error| CommandError::usage(error.to_string()))
        };
        assert_eq!(shown("describe --status").unwrap(), Shown::Status);
        assert_eq!(
            shown("describe --repl").unwrap(),
            Shown::Replication { ages: false }
        );
        for (line, said) in [
            ("--status", "name the command"),
            ("describe", "One of --status or --replication"),
            (
                "describe --status --human-readable",
                "only supported along with",
            ),
        ] {
            let refused = shown(line).unwrap_err().to_string();
            assert!(refused.contains(said), "{line}: {refused}");
        }
    }
}
