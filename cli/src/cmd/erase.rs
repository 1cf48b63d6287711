//! `ottla cluster erase`: erases removed records from the files of all brokers.

use clap::Args;
use futures::future::join_all;
use ottla_client::BrokerTarget;
use ottla_client::v1::EraseRemovedRequest;
use ottla_model::NodeId;
use ottla_views::observe;
use serde::Serialize;

use crate::args::RequestArgs;
use crate::exit::{CommandError, CommandResult};
use crate::{output, session};

#[derive(Debug, Args)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("10m")))]
pub struct EraseArgs {
    /// Also delete the folders in `quarantine` and `stray`, and with them the reports of lost
    /// records
    #[arg(long)]
    set_aside: bool,
    #[command(flatten)]
    request: RequestArgs,
}

/// The outcome on one broker.
#[derive(Debug, Serialize)]
struct Erasure {
    broker: i32,
    /// Why removed records may remain.
    error: Option<String>,
    kept_folders: Vec<String>,
}

impl Erasure {
    fn text(&self) -> String {
        let outcome = match (&self.error, self.kept_folders.join(", ").as_str()) {
            (Some(error), _) => format!("not erased: {error}"),
            (None, "") => "erased".to_owned(),
            (None, kept) => format!("erased, except for what --set-aside deletes: {kept}"),
        };
        format!("broker {}: {outcome}\n", self.broker)
    }
}

pub async fn run(args: EraseArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let (view, admin) = (observe::view(&client).await?, client.admin());
    let mut partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
    if args.set_aside
        && partitions.any(|partition| partition.isr.is_empty() && partition.elr.is_empty())
    {
        return Err(anyhow::anyhow!(
            "a partition has no complete replica, so a folder that was set aside may be its last \
             copy; nothing was erased. `ottla cluster health` says how to continue"
        )
        .into());
    }
    let request = EraseRemovedRequest {
        include_set_aside: args.set_aside,
    };
    let erasures = join_all(view.brokers.iter().map(async |broker| {
        let target = BrokerTarget::Node(NodeId(broker.node_id));
        let erased = admin.erase_removed(target, request).await;
        let reason = |error: &ottla_client::ClientError| {
            if broker.fenced {
                "it is fenced; repeat this command when it has joined again".to_owned()
            } else {
                error.to_string()
            }
        };
        Erasure {
            broker: broker.node_id,
            error: erased.as_ref().err().map(reason),
            kept_folders: erased.map(|done| done.kept_folders).unwrap_or_default(),
        }
    }));
    let erasures = erasures.await;
    output::print(args.request.output.output, &erasures, |erasures| {
        erasures.iter().map(Erasure::text).collect()
    })?;
    let is_whole = |erasure: &Erasure| erasure.error.is_none() && erasure.kept_folders.is_empty();
    if erasures.iter().all(is_whole) {
        Ok(())
    } else {
        Err(CommandError::condition_told("removed records may remain"))
    }
}
