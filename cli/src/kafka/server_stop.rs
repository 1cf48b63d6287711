//! `kafka-server-stop`: sends SIGTERM to the nodes that `kafka-server-start` has started on this
//! machine, or to the node of a container.

use anyhow::{Context as _, anyhow};
use ottla_java::properties::read_file;
use rustix::process::{Pid, Signal, kill_process};

use super::flags::{Flag, Given, Syntax};
use super::names::{SERVER_START, called_as};
use crate::exit::CommandResult;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-server-stop",
    about: "stop the nodes that kafka-server-start has started on this machine",
    commands: &[],
    flags: &[
        Flag::value("node-id", "ID", "Only the node whose file has this id"),
        Flag::value(
            "process-role",
            "ROLES",
            "Only the nodes whose files have these roles",
        ),
    ],
    abbreviates: false,
};

fn is_meant(given: &Given, pid: u32, command: &[String]) -> bool {
    let [program, file, rest @ ..] = command else {
        return false;
    };
    let is_of_image = || {
        std::env::var_os("OTTLA_IN_IMAGE").is_some()
            && called_as(program.as_ref()) == "ottla"
            && file == "server"
            && rest.is_empty()
    };
    let has = |(flag, setting): (&str, &str)| {
        given.text(flag).is_none_or(|wanted| {
            let dir = ottla_platform::platform().working_dir(pid);
            let file = dir.unwrap_or_default().join(file);
            file.is_absolute()
                && read_file(&file.to_string_lossy())
                    .is_ok_and(|it| it.get(setting).is_some_and(|it| it.trim() == wanted))
        })
    };
    (called_as(program.as_ref()) == SERVER_START || is_of_image())
        && has(("node-id", "node.id"))
        && has(("process-role", "process.roles"))
}

pub fn run(arguments: &[String]) -> CommandResult {
    let given = if arguments.is_empty() {
        Some(SYNTAX.read(arguments)?)
    } else {
        super::read(&SYNTAX, arguments)?
    };
    let Some(given) = given else {
        return Ok(());
    };
    let mut processes = ottla_platform::platform()
        .command_lines()
        .context("cannot list the processes")?;
    processes.retain(|pid, command| is_meant(&given, *pid, command));
    if processes.is_empty() {
        return Err(anyhow!("No kafka server to stop").into());
    }
    for pid in processes
        .keys()
        .filter_map(|it| Pid::from_raw(it.cast_signed()))
    {
        kill_process(pid, Signal::TERM)
            .with_context(|| format!("cannot stop process {}", pid.as_raw_nonzero()))?;
    }
    Ok(())
}
