//! `kafka-storage`, for the scripts that run it before they start a server.

use std::path::Path;

use ottla_model::ClusterId;
use ottla_node::config::{Format, Overrides, ScramUser};

use super::flags::{Flag, Given, Syntax};
use crate::cmd::server::kafka::sources;
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

const UNUSED: &str = "Has no effect";

static SYNTAX: Syntax = Syntax {
    tool: "kafka-storage",
    about: "random-uuid prints an id. format says how a new cluster begins",
    commands: &["format", "random-uuid"],
    flags: &[
        Flag::value("config", "FILE", "The node's server.properties").formerly(&["c"]),
        Flag::value("cluster-id", "ID", "The id of a new cluster").formerly(&["t"]),
        Flag::value("release-version", "VERSION", UNUSED).formerly(&["r"]),
        Flag::value("feature", "NAME=LEVEL", UNUSED)
            .formerly(&["f"])
            .repeated(),
        Flag::switch(
            "ignore-formatted",
            "Succeed if the directory is formatted already",
        )
        .formerly(&["g"]),
        Flag::switch("standalone", "This controller founds the cluster alone").formerly(&["s"]),
        Flag::switch(
            "new-cluster",
            "With --standalone: do not wait for the other bootstrap servers",
        ),
        Flag::switch("no-initial-controllers", "This controller is added later").formerly(&["N"]),
        Flag::value(
            "initial-controllers",
            "ID@HOST:PORT[,…]",
            "The controllers that found the cluster together",
        )
        .formerly(&["I"]),
        Flag::value(
            "add-scram",
            "MECHANISM=[name=…,password=…]",
            "A user of the new cluster",
        )
        .repeated()
        .formerly(&["S"]),
    ],
    abbreviates: false,
};

pub fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let text = match given.commands.first().map(String::as_str) {
        Some("format") => format(&given)?,
        Some(_) => format!("{}\n", ClusterId::from_random(rand::random())),
        None => {
            return Err(CommandError::usage(
                "name the command: format or random-uuid",
            ));
        }
    };
    Ok(print_text(&text)?)
}

fn format(given: &Given) -> CommandResult<String> {
    given.excludes(
        "standalone",
        &["initial-controllers", "no-initial-controllers"],
    )?;
    given.excludes("initial-controllers", &["no-initial-controllers"])?;
    if given.has("new-cluster") && !given.has("standalone") {
        return Err(CommandError::usage("--new-cluster needs --standalone"));
    }
    let users = given.texts("add-scram").into_iter().map(ScramUser::parse);
    let format = Format {
        cluster_id: given
            .text("cluster-id")
            .filter(|it| !it.is_empty())
            .map(str::to_owned),
        is_standalone: given.has("standalone"),
        initial_controllers: given.text("initial-controllers").map(str::to_owned),
        users: users
            .collect::<Result<_, _>>()
            .map_err(CommandError::usage)?,
    };
    // Kafka's images write the file from their variables; here the variables count themselves.
    let in_image = std::env::var_os("OTTLA_IN_IMAGE").is_some();
    let file = given
        .text("config")
        .map(Path::new)
        .filter(|it| !in_image || it.exists());
    let overrides = Overrides {
        data_dir: std::env::var_os("OTTLA_DATA_DIR").map(Into::into),
    };
    let failure = |reason: String| CommandError::from(anyhow::anyhow!(reason));
    if file.is_none() && !in_image {
        return Err(failure("--config is missing".to_owned()));
    }
    if !given.has("cluster-id") {
        return Err(failure("--cluster-id is missing".to_owned()));
    }
    let saved = format.save(&sources(file, in_image, &[]), overrides);
    let (dir, is_new) = saved.map_err(failure)?;
    let shown = dir.display();
    if given.has("new-cluster") {
        Format::declare_new_cluster(&dir).map_err(failure)?;
    }
    if is_new {
        Ok(format!("Formatting metadata directory {shown}.\n"))
    } else if given.has("new-cluster") {
        Ok(format!(
            "The controller of {shown} may bootstrap a cluster.\n"
        ))
    } else if given.has("ignore-formatted") {
        Ok(format!(
            "Log directory {shown} is already formatted, and stays as it is.\n"
        ))
    } else {
        Err(failure(format!(
            "log directory {shown} is already formatted; --ignore-formatted accepts that"
        )))
    }
}
