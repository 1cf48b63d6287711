//! Reads and changes permissions, users and quotas, for the commands of `ottla` and Kafka's tools.

mod warnings;

use anyhow::Context as _;
use ottla_access::{AccessChange, Mechanism, Rule};
use ottla_auth::Secret;
use ottla_client::Client;
use ottla_views::access::quotas::Quota;
use ottla_views::access::{self, needs_force, quotas, users};

use crate::exit::CommandResult;
use crate::session;

/// All rules of the cluster.
pub async fn rules(client: &Client) -> CommandResult<Vec<Rule>> {
    Ok(access::rules::all(client).await?)
}

/// All quotas of the cluster, ordered by whom they are for.
pub async fn limits(client: &Client) -> CommandResult<Vec<Quota>> {
    Ok(quotas::all(client).await?)
}

/// Adds ACLs, and warns of those without effect.
pub async fn add_acls(client: &Client, acls: &[Rule], force: bool) -> CommandResult {
    let changes: Vec<_> = acls.iter().cloned().map(AccessChange::AddRule).collect();
    alter(client, &changes, force).await?;
    warnings::print(client, acls).await;
    Ok(())
}

/// Makes all changes or none.
pub async fn alter(client: &Client, changes: &[AccessChange], force: bool) -> CommandResult {
    let Err(error) = access::alter(client, changes, force).await else {
        return Ok(());
    };
    let needs_force = needs_force(&error);
    let error = session::refused(client, error).await;
    Err(match needs_force {
        true => error.advised("--force makes the change anyway"),
        false => error,
    })
}

/// Stores a password. What the cluster learns of it is not enough to log in.
pub fn set_password(
    user: &str,
    mechanism: Mechanism,
    password: &Secret,
    iterations: u32,
) -> anyhow::Result<AccessChange> {
    let change = users::set_password(user, mechanism, password, iterations);
    change.context("the password cannot be stored")
}
