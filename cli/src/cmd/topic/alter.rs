//! `ottla topic alter`.

use std::time::Duration;

use clap::Args;
use ottla_client::{Client, ClientError};
use ottla_model::config::REMOTE_STORAGE;
use ottla_views::topics::Described;
use ottla_views::topics::effects::{CLEANUP_POLICY, State, warnings};
use serde::Serialize;
use tokio::time::timeout;

use super::{min_isr, names, pairs, refused};
use crate::args::{KeyValue, RequestArgs, at_least_one, topic_setting};
use crate::cmd::reassign::limit;
use crate::exit::CommandResult;
use crate::{output, session};

/// How long the cluster may take to describe the topic before the change. Only warnings need it.
const STATE_PATIENCE: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("change").required(true).multiple(true)
    .args(["configs", "delete_configs", "partitions", "replication_factor"])))]
pub struct AlterArgs {
    /// The topic
    name: String,
    /// A setting to set, such as retention.ms=7d; may be given several times. The units are listed
    /// by `ottla --help`
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = topic_setting)]
    configs: Vec<KeyValue>,
    /// A setting to return to its default; may be given several times
    #[arg(long = "delete-config", value_name = "KEY")]
    delete_configs: Vec<String>,
    /// The new number of partitions; it can only grow. New records of a key may go to another
    /// partition than its earlier ones
    #[arg(long, value_parser = at_least_one::<i32>)]
    partitions: Option<i32>,
    /// The new number of replicas, on as many racks as possible. Waits until they are in sync
    #[arg(long, value_parser = at_least_one::<i32>)]
    #[arg(conflicts_with_all = ["configs", "delete_configs", "partitions"])]
    replication_factor: Option<i32>,
    /// The throttle while replicas are added, such as 50MiB; see `ottla partition reassign apply`
    #[arg(long, value_name = "BYTES_PER_SECOND", requires = "replication_factor")]
    bandwidth: Option<String>,
    #[command(flatten)]
    request: RequestArgs,
}

impl AlterArgs {
    /// Whether the change may have effects that need a warning. Only then is the topic described
    /// first.
    fn may_warn(&self) -> bool {
        let set = self.configs.iter().map(|pair| pair.key.as_str());
        let mut names = set.chain(self.delete_configs.iter().map(String::as_str));
        self.partitions.is_some()
            || names.any(|name| [CLEANUP_POLICY, REMOTE_STORAGE].contains(&name))
    }
}

#[derive(Debug, Serialize)]
struct Altered {
    name: String,
    set: Vec<String>,
    unset: Vec<String>,
    partitions: Option<i32>,
}

/// Changes a topic, and warns of what the change does to its records.
pub async fn alter(args: AlterArgs) -> CommandResult {
    let rate = args.bandwidth.as_deref().map(limit::parse).transpose()?;
    let client = session::open(&args.request).await?;
    let altered = Altered {
        name: args.name.clone(),
        set: args.configs.iter().map(|pair| pair.key.clone()).collect(),
        unset: args.delete_configs.clone(),
        partitions: args.partitions,
    };
    let asked_min_isr = min_isr::asked(&args.configs);
    let before = match args.may_warn() {
        true => state(&client, &args.name).await,
        false => State::default(),
    };
    let mut after = before.changed(&pairs(args.configs.clone()), &args.delete_configs);
    if !args.configs.is_empty() || !args.delete_configs.is_empty() {
        let admin = client.admin();
        let set = pairs(args.configs);
        let settings: Vec<_> = names(&set).chain(args.delete_configs.clone()).collect();
        let altering = admin.alter_topic(&args.name, set, args.delete_configs);
        if let Err(error) = altering.await {
            return Err(refused(&client, error, &settings).await);
        }
        let is_on = |name: &str| after.configs.get(name).map(|it| it == "true");
        // Without that consent, the controller has accepted the request by keeping the setting.
        if before
            .configs
            .get(REMOTE_STORAGE)
            .is_some_and(|it| it == "true")
            && is_on(REMOTE_STORAGE).is_none()
            && is_on("remote.log.delete.on.disable") != Some(true)
        {
            output::note(format_args!(
                "note: the topic stays tiered until {REMOTE_STORAGE}=false"
            ));
            after
                .configs
                .insert(REMOTE_STORAGE.to_owned(), "true".to_owned());
        }
        warn(&args.name, &before, &after);
    }
    if let Some(total) = args.partitions {
        if let Err(error) = client.admin().create_partitions(&args.name, total).await {
            let error = session::refused(&client, error).await;
            let settled = !altered.set.is_empty() || !altered.unset.is_empty();
            return Err(match settled {
                true => error.context("the settings were changed, but no partitions were added"),
                false => error,
            });
        }
        let settled = after.clone();
        after.partitions = usize::try_from(total).ok();
        warn(&args.name, &settled, &after);
    }
    if let Some(factor) = args.replication_factor {
        super::replication_factor::change(&client, &args.name, factor, rate).await?;
    }
    if let Some(asked) = asked_min_isr {
        warn_of_min_isr(&client, &args.name, &asked).await?;
    }
    Ok(output::print(
        args.request.output.output,
        &altered,
        |altered| format!("topic {} altered\n", altered.name),
    )?)
}

async fn warn_of_min_isr(client: &Client, topic: &str, asked: &str) -> CommandResult {
    let described = client.admin().describe_topic(topic).await?;
    let replicas = described.topic.unwrap_or_default().partitions;
    let replicas = replicas.iter().map(|partition| partition.replicas.len());
    if let Some(warning) = replicas.min().and_then(|few| min_isr::warning(asked, few)) {
        output::note(warning);
    }
    Ok(())
}

fn warn(topic: &str, before: &State, after: &State) {
    for warning in warnings(topic, before, after) {
        output::note(format_args!("warning: {warning}"));
    }
}

/// The state of the topic before the change. If it cannot be found in time, the change goes ahead.
async fn state(client: &Client, topic: &str) -> State {
    let admin = client.admin();
    let describing = async {
        let reply = admin.describe_topic(topic).await?;
        let mut described = Described::from(reply);
        described.add_offsets(&admin, STATE_PATIENCE / 2).await;
        Ok::<_, ClientError>(described)
    };
    match timeout(STATE_PATIENCE, describing).await {
        Ok(Ok(described)) => State::from(described),
        Ok(Err(_)) | Err(_) => State::default(),
    }
}
