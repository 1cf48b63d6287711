//! The limit that `apply --bandwidth` sets, and its end. It is a setting of the cluster, which also
//! limits copies after a failure, so it should not outlast the moves.

use ottla_client::Client;
use ottla_model::config::{REFILL_RATE, Scope, shown_value, typed_value};

use crate::exit::{CommandError, CommandResult};
use crate::output;

/// Removes the limit, whoever set it.
const REMOVE: &str = "`ottla partition reassign status --wait --remove-limit`";

/// A limit that a command set.
#[derive(Debug)]
pub struct Limit {
    rate: String,
    /// The one that somebody had set before.
    before: Option<String>,
}

/// The rate that somebody typed, as the setting has it.
pub fn parse(typed: &str) -> CommandResult<String> {
    let refused = |error: String| CommandError::usage(format_args!("--bandwidth: {error}"));
    let rate = typed_value(REFILL_RATE, typed).map_err(|error| refused(error.to_string()))?;
    let checked = Scope::Cluster.check(REFILL_RATE, &rate);
    checked.map_err(|error| refused(error.to_string()))?;
    Ok(rate)
}

/// The limit that is set now.
async fn present(client: &Client) -> CommandResult<Option<String>> {
    let configs = client.admin().cluster_configs().await?.into_iter();
    let mut limits = configs.filter(|it| it.is_set && it.name == REFILL_RATE);
    Ok(limits.next().map(|it| it.value))
}

async fn write(client: &Client, rate: Option<&String>) -> CommandResult {
    let name = REFILL_RATE.to_owned();
    let (set, unset) = match rate {
        Some(rate) => (vec![(name, rate.clone())], Vec::new()),
        None => (Vec::new(), vec![name]),
    };
    Ok(client.admin().alter_cluster(set, unset).await?)
}

impl Limit {
    /// Sets a limit. `ends` says that this command ends it with the moves.
    pub async fn set(client: &Client, rate: String, ends: bool) -> CommandResult<Limit> {
        let before = present(client).await?;
        write(client, Some(&rate)).await?;
        let limit = Limit { rate, before };
        if ends {
            output::note(format_args!(
                "the limit of {} a second ends with the moves; if this command is interrupted, {}",
                shown_value(REFILL_RATE, &limit.rate),
                limit.how_to_end()
            ));
        }
        Ok(limit)
    }

    fn how_to_end(&self) -> String {
        match &self.before {
            Some(before) => format!(
                "`ottla cluster alter --config {REFILL_RATE}={before}` sets it back to what it was"
            ),
            None => format!("{REMOVE} removes it"),
        }
    }

    /// Sets the limit back to what it was if no partition moves, or else tells how to do that.
    pub async fn settle(self, client: &Client) -> CommandResult {
        if !client.operations().reassignments().await?.is_empty() {
            output::note(format_args!(
                "the limit of {} a second stays set after the moves, and also slows copies after a \
                 failure; {}",
                shown_value(REFILL_RATE, &self.rate),
                self.how_to_end()
            ));
            return Ok(());
        }
        if self.is_foreign(present(client).await?.as_ref()) {
            return Ok(());
        }
        write(client, self.before.as_ref()).await?;
        output::note(match &self.before {
            Some(before) => format!(
                "the limit is set back to {} a second",
                shown_value(REFILL_RATE, before)
            ),
            None => "the limit is removed".to_owned(),
        });
        Ok(())
    }

    /// Whether somebody else has changed the limit since. A broker may still answer with the one
    /// from before.
    fn is_foreign(&self, now: Option<&String>) -> bool {
        now != Some(&self.rate) && now != self.before.as_ref()
    }
}

/// Removes the throttles that Kafka's tools set on single brokers.
pub async fn remove_of_brokers(client: &Client) -> CommandResult {
    for id in client.cluster().brokers.keys() {
        // A broker that is down cannot be asked.
        let configs = client
            .admin()
            .broker_configs(*id)
            .await
            .unwrap_or_default()
            .into_iter();
        let set = Vec::from_iter(
            configs
                .filter(|it| it.is_set && ottla_model::config::THROTTLES.contains(&&*it.name))
                .map(|it| it.name),
        );
        if !set.is_empty() {
            client
                .admin()
                .alter_broker_configs(*id, Vec::new(), set)
                .await?;
        }
    }
    Ok(())
}

/// Removes the limit, or tells that one is set. Only for a cluster in which no partition moves.
pub async fn finish(client: &Client, removes: bool) -> CommandResult {
    if removes {
        remove_of_brokers(client).await?;
    }
    // Who may see the moves may not be allowed to see the settings.
    let now = match present(client).await {
        Err(error) if removes => return Err(error),
        now => now.ok().flatten(),
    };
    let Some(rate) = now else {
        return Ok(());
    };
    if removes {
        write(client, None).await?;
        output::note("the limit is removed");
        return Ok(());
    }
    output::note(format_args!(
        "a limit is still set: each broker copies at most {} a second to other brokers, also after \
         a failure; {REMOVE} removes it",
        shown_value(REFILL_RATE, &rate)
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bandwidth_has_a_unit() {
        assert_eq!(parse("50MiB").unwrap(), "52428800");
        assert_eq!(parse("unlimited").unwrap(), i64::MAX.to_string());
        for typed in ["0", "fast", "7d"] {
            let refused = parse(typed).unwrap_err().to_string();
            assert!(refused.contains("--bandwidth"), "{refused}");
        }
    }

    #[test]
    fn a_limit_that_somebody_changed_meanwhile_is_left_alone() {
        let rate = |text: &str| Some(text.to_owned());
        for (before, now, is_foreign) in [
            (None, rate("9"), false),
            (None, None, false),
            (None, rate("8"), true),
            (rate("7"), rate("7"), false),
            (rate("7"), None, true),
        ] {
            let limit = Limit {
                rate: "9".to_owned(),
                before,
            };
            assert_eq!(
                limit.is_foreign(now.as_ref()),
                is_foreign,
                "{limit:?}, {now:?}"
            );
        }
    }
}
