//! `kafka-storage`, for the scripts that run it before they start a server.

use ottla_model::ClusterId;

use super::flags::{Flag, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

const UNUSED: &str = "Has no effect";

static SYNTAX: Syntax = Syntax {
    tool: "kafka-storage",
    about: "random-uuid prints an id. format does nothing: a node formats its directory itself",
    commands: &["format", "random-uuid"],
    flags: &[
        Flag::value("config", "FILE", UNUSED).formerly(&["c"]),
        Flag::value("cluster-id", "ID", UNUSED).formerly(&["t"]),
        Flag::value("release-version", "VERSION", UNUSED).formerly(&["r"]),
        Flag::value("feature", "NAME=LEVEL", UNUSED)
            .formerly(&["f"])
            .repeated(),
        Flag::switch("ignore-formatted", UNUSED).formerly(&["g"]),
        Flag::switch("standalone", UNUSED).formerly(&["s"]),
        Flag::switch("no-initial-controllers", UNUSED).formerly(&["N"]),
        Flag::refused(
            "initial-controllers",
            "list them in controller.quorum.voters",
        )
        .formerly(&["I"]),
        Flag::refused(
            "add-scram",
            "name users in the listener's sasl.jaas.config, as user_NAME=\"PASSWORD\"",
        )
        .formerly(&["S"]),
    ],
    abbreviates: false,
};

pub fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let text = match given.commands.first().map(String::as_str) {
        Some("format") => {
            "Nothing to format: a node prepares its directory when it starts.\n".to_owned()
        }
        Some(_) => format!("{}\n", ClusterId::from_random(rand::random())),
        None => {
            return Err(CommandError::usage(
                "name the command: format or random-uuid",
            ));
        }
    };
    Ok(print_text(&text)?)
}
