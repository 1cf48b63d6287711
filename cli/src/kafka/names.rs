//! The names by which this program is one of Kafka's tools. Pure.

use std::ffi::OsString;
use std::path::Path;

/// The tools that this program replaces.
pub const TOOLS: [&str; 24] = [
    "kafka-topics",
    "kafka-console-producer",
    "kafka-console-consumer",
    "kafka-console-share-consumer",
    "kafka-configs",
    "kafka-acls",
    "kafka-get-offsets",
    "kafka-consumer-groups",
    "kafka-share-groups",
    "kafka-metadata-quorum",
    "kafka-reassign-partitions",
    "kafka-leader-election",
    "kafka-cluster",
    "kafka-broker-api-versions",
    "kafka-storage",
    "kafka-log-dirs",
    "kafka-delete-records",
    "kafka-transactions",
    "kafka-features",
    "kafka-dump-log",
    "kafka-server-stop",
    "kafka-producer-perf-test",
    "kafka-consumer-perf-test",
    SERVER_START,
];

/// It stands for `ottla server --config`.
pub const SERVER_START: &str = "kafka-server-start";

/// The ending of Kafka's own scripts.
pub const SCRIPT: &str = ".sh";

/// The name of a program, without its directory and [`SCRIPT`].
pub fn called_as(program: &Path) -> &str {
    let name = program
        .file_name()
        .and_then(|it| it.to_str())
        .unwrap_or_default();
    name.strip_suffix(SCRIPT).unwrap_or(name)
}

/// The arguments of this process, as those of `ottla`: called as `kafka-topics.sh --list`, it is
/// `ottla kafka-topics --list`.
pub fn as_command(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = arguments.into_iter().collect();
    let name = arguments.first().map_or("", |it| called_as(it.as_ref()));
    if name == SERVER_START {
        arguments.splice(1..1, ["server".into(), "--config".into()]);
    } else if let Some(tool) = TOOLS.into_iter().find(|tool| *tool == name) {
        arguments.insert(1, tool.into());
    }
    arguments
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn called(line: &str) -> Vec<OsString> {
        as_command(line.split(' ').map(OsString::from))
    }

    #[test]
    fn the_name_of_a_tool_is_a_command() {
        let expected = ["/usr/bin/kafka-topics.sh", "kafka-topics", "--list"];
        assert_eq!(called("/usr/bin/kafka-topics.sh --list"), expected);
        assert_eq!(
            called("kafka-server-start.sh f")[1..],
            ["server", "--config", "f"]
        );
        assert_eq!(called("kafka-configs")[1], "kafka-configs");
        assert_eq!(called("ottla topic list"), ["ottla", "topic", "list"]);
    }

    #[test]
    fn every_tool_is_a_command_of_ottla() {
        let ottla = crate::args::Cli::command();
        for tool in TOOLS.into_iter().filter(|it| *it != SERVER_START) {
            let command = ottla.find_subcommand(tool).expect(tool);
            assert!(command.is_hide_set() && command.is_disable_help_flag_set());
        }
    }
}
