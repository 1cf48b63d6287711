//! Starts, finds and stops nodes that are processes of their own.

use std::fs::{self, File, OpenOptions};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};
use ottla_node::config::MIRROR_CONFIG_DIR;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::manifest::ManifestNode;

/// How often a process is checked while waiting for its end.
const LOOK_INTERVAL: Duration = Duration::from_millis(1);

/// Tells a node to stop without moving its leaders, because the other nodes stop too.
const CLUSTER_STOPS: Signal = Signal::QUIT;

/// The command that runs a node: this program with its output in the node's log file. It is in a
/// process group of its own, so Ctrl-C does not reach it and its parent stops it in order.
fn command(node: &ManifestNode) -> anyhow::Result<std::process::Command> {
    let program = std::env::current_exe().context("cannot find this program's own file")?;
    let log = open_log(&node.log)?;
    let mut command = std::process::Command::new(program);
    command
        .args(["server", "--config"])
        .arg(&node.config)
        .stdin(Stdio::null())
        .stdout(log.try_clone().context("cannot share the log file")?)
        .stderr(log)
        .process_group(0);
    command.env(MIRROR_CONFIG_DIR, mirror_config_dir());
    Ok(command)
}

/// Mirrors may name the files where `ottla dev` was started.
pub(super) fn mirror_config_dir() -> std::path::PathBuf {
    std::env::var_os(MIRROR_CONFIG_DIR).map_or_else(|| ".".into(), Into::into)
}

fn open_log(path: &Path) -> anyhow::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .with_context(|| format!("cannot open {}", path.display()))
}

/// Starts a node that ends with this process. Must be called on the main thread, because the kernel
/// ends the child with the thread that started it.
pub fn spawn(node: &ManifestNode) -> anyhow::Result<tokio::process::Child> {
    let mut command = command(node)?;
    command.args(["--die-with-parent", &std::process::id().to_string()]);
    tokio::process::Command::from(command)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start node {}", node.id))
}

/// Starts a node that keeps running after this process has ended, and returns its process id.
pub fn spawn_detached(node: &ManifestNode) -> anyhow::Result<u32> {
    let child = tokio::process::Command::from(command(node)?)
        .spawn()
        .with_context(|| format!("cannot start node {}", node.id))?;
    child
        .id()
        .with_context(|| format!("node {} ended at once", node.id))
}

/// Asks a node to stop together with the cluster. A process that a drill paused continues, because
/// it could not stop otherwise.
pub fn stop_with_cluster(pid: u32) -> anyhow::Result<()> {
    send(pid, CLUSTER_STOPS)?;
    send(pid, Signal::CONT)
}

/// Sends a signal to a process. It is no error if the process has ended.
pub fn send(pid: u32, signal: Signal) -> anyhow::Result<()> {
    let process = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let process = process.with_context(|| format!("{pid} is not a process id"))?;
    match kill_process(process, signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot signal process {pid}")),
    }
}

/// Whether the process has ended. A zombie has ended too.
pub fn is_gone(pid: u32) -> bool {
    ottla_platform::platform().has_exited(pid)
}

/// Waits until the process has ended. Returns false if the time is up first.
pub async fn wait_gone(pid: u32, at_most: Duration) -> bool {
    let deadline = Instant::now() + at_most;
    while !is_gone(pid) {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(LOOK_INTERVAL).await;
    }
    true
}

/// Kills a process with SIGKILL and waits until it has ended.
pub async fn kill_and_wait(pid: u32) -> anyhow::Result<()> {
    send(pid, Signal::KILL)?;
    if !wait_gone(pid, Duration::from_secs(10)).await {
        bail!("process {pid} did not end after SIGKILL");
    }
    Ok(())
}

/// Stops a node's process together with the cluster. Kills it if it has not ended when the time is
/// up.
pub async fn stop_and_wait(pid: u32, at_most: Duration) -> anyhow::Result<()> {
    stop_with_cluster(pid)?;
    if wait_gone(pid, at_most).await {
        return Ok(());
    }
    kill_and_wait(pid).await
}

/// Describes how a node's process ended: the signal that killed it, the error in its log, or else
/// its exit status and the path of the log.
pub fn ending(status: ExitStatus, log: &Path) -> String {
    if status.signal().is_some() {
        return format!("killed by {}", status.to_string().replace(": ", " "));
    }
    if status.success() {
        return "it was stopped".to_owned();
    }
    let text = fs::read_to_string(log).unwrap_or_default();
    let last = text.lines().rev().find(|line| !line.trim().is_empty());
    match last.filter(|line| line.starts_with("error: ")) {
        Some(error) => error.to_owned(),
        None => format!("{status}; see {}", log.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_error_that_a_node_ended_with_is_taken_for_its_reason() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let ending = |status, text: &str| {
            fs::write(log.path(), text).unwrap();
            ending(ExitStatus::from_raw(status), log.path())
        };
        let chatter = "INFO a broker registered\n";
        let killed = ending(9, chatter);
        assert_eq!(killed, "killed by signal 9 (SIGKILL)");
        let failed = 1 << 8;
        assert_eq!(
            ending(failed, "INFO up\nerror: no room\n\n"),
            "error: no room"
        );
        let silent = ending(failed, chatter);
        let at = format!("see {}", log.path().display());
        assert!(silent.ends_with(&at) && silent.contains('1'), "{silent}");
        assert!(!ending(0, chatter).contains("registered"));
    }

    #[test]
    fn this_process_is_there() {
        assert!(!is_gone(std::process::id()));
    }

    #[test]
    fn a_killed_child_is_gone_before_it_is_collected() {
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .spawn()
            .unwrap();
        let pid = child.id();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(kill_and_wait(pid)).unwrap();
        assert!(is_gone(pid));
        child.wait().unwrap();
    }
}
