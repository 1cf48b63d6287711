//! Ends this process when its parent ends.

use anyhow::{Context as _, bail};
use rustix::process::getppid;

/// Has this process killed when its parent ends. The parent must have the id `pid`.
///
/// # Errors
/// If the parent is another process, because the expected one has ended.
pub fn die_with(pid: i32) -> anyhow::Result<()> {
    ottla_platform::platform()
        .exit_with_parent()
        .context("cannot ask to end with the parent process")?;
    // If the parent ended before the call, this process has another parent by now.
    if getppid().map(|parent| parent.as_raw_nonzero().get()) != Some(pid) {
        bail!("the parent process {pid} is gone");
    }
    Ok(())
}
