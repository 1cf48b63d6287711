//! The next steps of a cluster's nodes, with what the cluster says of itself.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use ottla_client::v1::UpgradeClusterResponse;
use ottla_tls::issue::client_files;
use serde_json::json;

use super::nodes::{Written, clean};
use super::words;
use crate::authority::Subject;
use crate::cluster::{Ottla, View};
use crate::kubernetes::Kubernetes;
use crate::members::{Layout, Member};
use crate::names::LEAVES;
use crate::objects::{Context, Object, encoded, marks};
use crate::observed::{Observed, issued};
use crate::plan::{Leaver, Node, Removal, Restart, lack, removal, restart};
use crate::quorum::{Change, Quorum, min_available};
use crate::resources::{ListenerStatus, NodeStatus};
use crate::{settings, upgrade};

/// What the operator does or waits for, and a word for it.
pub type Progress = (&'static str, String);

/// The word for a restart.
const RESTARTS: &str = "Restarts";

/// What a pass found out.
#[derive(Default)]
pub struct Report {
    pub nodes: Vec<NodeStatus>,
    pub bootstrap: String,
    pub listeners: Vec<ListenerStatus>,
    /// Why clients cannot use the cluster.
    pub unready: Option<String>,
    /// `None` if everything is done.
    pub progress: Option<Progress>,
    /// Whether the upgrade is finished, if the cluster was asked.
    pub upgrade: Option<upgrade::State>,
}

/// The cluster, if it answers.
pub enum Seen {
    Answers(Ottla, View),
    /// No node is ready.
    Starts,
    Fails(String),
}

impl Seen {
    /// Asks the brokers that are ready.
    pub async fn look(context: &Context<'_>, observed: &Observed, existing: &[Member]) -> Seen {
        let now = Timestamp::now();
        let is_ready = |it: &&Member| observed.pod(it.id, now).is_some_and(|pod| pod.is_ready);
        let brokers = existing.iter().filter(|it| it.broker).filter(is_ready);
        let brokers: Vec<i32> = brokers.map(|it| it.id).collect();
        if brokers.is_empty() {
            return Seen::Starts;
        }
        let ottla = match Ottla::connect(context.names, &brokers, context.authority).await {
            Ok(ottla) => ottla,
            Err(error) => return Seen::Fails(words(&error)),
        };
        match ottla.view().await {
            Ok(view) => Seen::Answers(ottla, view),
            Err(error) => Seen::Fails(error.to_string()),
        }
    }

    fn view(&self) -> Option<&View> {
        match self {
            Seen::Answers(_, view) => Some(view),
            _ => None,
        }
    }

    pub fn quorum(&self) -> Option<Quorum> {
        self.view()?.quorum()
    }
}

pub struct Pass<'a> {
    pub kubernetes: &'a Kubernetes,
    pub context: &'a Context<'a>,
    pub layout: &'a Layout,
    pub observed: &'a Observed,
    pub seen: Seen,
    /// Whether clients could use the cluster before.
    pub has_served: bool,
    /// Whether to ask if an upgrade is to be finished.
    pub asks_upgrade: bool,
}

impl Pass<'_> {
    /// Brokers that were to leave, and are wanted again, may have replicas again.
    pub async fn keep_leavers(&self) -> anyhow::Result<()> {
        let (layout, observed) = (self.layout, self.observed);
        let Seen::Answers(ottla, view) = &self.seen else {
            return Ok(());
        };
        for member in layout.members.iter().filter(|it| observed.leaves(it.id)) {
            let mut brokers = view.cluster.brokers.iter();
            if brokers.any(|it| it.node_id == member.id && it.draining) {
                ottla.drain(member.id, true).await?;
            }
            let name = self.context.names.node(member.id);
            self.kubernetes
                .annotate::<StatefulSet>(&name, LEAVES, None)
                .await?;
        }
        Ok(())
    }

    /// The Secret with which the first user connects.
    pub async fn write_admin(&self, bootstrap: &str) -> anyhow::Result<()> {
        let Context { names, owner, .. } = self.context;
        let name = names.admin();
        let found = self
            .observed
            .secrets
            .iter()
            .find(|it| it.name_any() == name);
        let known = found.and_then(|it: &Secret| issued(it, "client"));
        let subject = Subject::user(settings::ADMIN);
        let own = self.context.issue(known, &subject, Timestamp::now())?;
        let trusted = self.context.authority.trusted();
        let brokers: Vec<&str> = bootstrap.split(',').collect();
        let files = client_files(own.login(), &brokers, &trusted);
        let secret = json!({
            "metadata": {
                "labels": names.labels(),
                "ownerReferences": [owner],
                "annotations": marks(&own),
            },
            "data": encoded(files.iter().map(|(key, value)| (*key, value.as_str()))),
        });
        self.kubernetes
            .apply(&Object::new::<Secret>(&name, secret))
            .await?;
        Ok(())
    }

    /// Makes the next step of the nodes.
    pub async fn advance(&self, written: &Written) -> anyhow::Result<Report> {
        let view = self.seen.view();
        let mut report = Report {
            nodes: self.node_statuses(written),
            ..Report::default()
        };
        self.write_budget().await?;
        let restart = restart(&written.nodes, view.and_then(View::active));
        report.unready = match &self.seen {
            Seen::Answers(_, view) => {
                // A broker that is added later does not keep clients away.
                let awaited = match self.has_served {
                    true => &[][..],
                    false => &self.layout.members,
                };
                view.check_serves(awaited).err()
            }
            Seen::Fails(why) => Some(format!("no broker answers: {why}")),
            Seen::Starts => Some(match &restart {
                Restart::Wait(message) => message.clone(),
                _ => "waits for the first node".to_owned(),
            }),
        };
        let runs_wanted = restart == Restart::Done && written.error.is_none();
        report.progress = self.restart(written, restart).await?;
        if let Seen::Answers(ottla, view) = &self.seen {
            if runs_wanted && self.asks_upgrade {
                report.upgrade = Some(self.upgrade(ottla).await);
            }
            match view.quorum() {
                Some(quorum) => {
                    self.move_nodes(ottla, view, &quorum, written, &mut report)
                        .await
                }
                None => {
                    let message = "waits for the active controller".to_owned();
                    report.progress.get_or_insert(("WaitsForCluster", message));
                }
            }
            let wanted = &self.context.spec.cluster_config;
            if let Err(error) = ottla.set_config(wanted).await {
                report.progress = Some(("Failed", format!("clusterConfig: {error}")));
            }
        }
        if let Some(error) = &written.error {
            report.progress = Some(("Failed", error.clone()));
        }
        if report.progress.is_none() {
            let waits = written.waits.clone().map(|it| ("WaitsForAddresses", it));
            let unready = report.unready.clone().map(|it| ("WaitsForCluster", it));
            report.progress = waits.or(unready);
        }
        Ok(report)
    }

    async fn write_budget(&self) -> kube::Result<()> {
        let nodes = self.layout.members.len() + self.layout.leaving.len();
        let is_in_sync = self.seen.view().is_some_and(View::is_in_sync);
        let needed = min_available(nodes, is_in_sync, self.seen.quorum().as_ref());
        self.kubernetes.apply(&self.context.budget(needed)).await?;
        Ok(())
    }

    /// Makes the next step of nodes that join or leave.
    async fn move_nodes(
        &self,
        ottla: &Ottla,
        view: &View,
        quorum: &Quorum,
        written: &Written,
        report: &mut Report,
    ) {
        let restarts = report.progress.as_ref().is_some_and(|it| it.0 == RESTARTS);
        match self.remove(ottla, view, quorum).await {
            Ok(None) => {}
            Ok(Some(message)) => report.progress = Some(("RemovesNodes", message)),
            Err(error) => report.progress = Some(("Failed", words(&error))),
        }
        // The quorum misses the node that restarts.
        if !restarts && let Some(change) = self.change_quorum(ottla, quorum, written).await {
            report.progress = Some(change);
        }
    }

    fn node_statuses(&self, written: &Written) -> Vec<NodeStatus> {
        let stay = self.layout.members.iter().map(|member| {
            let node = written.nodes.iter().find(|it| it.id == member.id);
            (member, node.and_then(lack))
        });
        let leave = self.layout.leaving.iter();
        let leave = leave.map(|member| (member, Some("leaves".to_owned())));
        let status = |(member, lacks): (&Member, Option<String>)| NodeStatus {
            id: member.id,
            pool: member.pool.clone(),
            is_broker: member.broker,
            rack: member.rack.clone(),
            state: lacks.unwrap_or_else(|| "ready".to_owned()),
        };
        stay.chain(leave).map(status).collect()
    }

    /// Finishes an upgrade if the user wants that, and says what it changes.
    async fn upgrade(&self, ottla: &Ottla) -> upgrade::State {
        let finishes = self.context.spec.finish_upgrades;
        let mut answer = ottla.upgrade(true).await;
        let is_due = |it: &UpgradeClusterResponse| finishes && it.level > it.level_before;
        let is_made = answer.as_ref().is_ok_and(is_due);
        if is_made {
            answer = ottla.upgrade(false).await;
        }
        match answer {
            Ok(answer) => upgrade::state(&answer, is_made),
            Err(error) => upgrade::refused(error.to_string()),
        }
    }

    /// Adds or removes a controller, or says what that waits for.
    async fn change_quorum(
        &self,
        ottla: &Ottla,
        quorum: &Quorum,
        written: &Written,
    ) -> Option<Progress> {
        let names = self.context.names;
        let controllers = self.layout.controllers();
        let nodes = controllers.map(|it| written.nodes.iter().find(|node| node.id == it.id));
        // Nobody leaves in the place of one that was not written.
        let nodes: Vec<&Node> = nodes.collect::<Option<_>>()?;
        let change = quorum.next(&nodes)?;
        let (done, message) = match change {
            Change::Wait(message) => return Some(("ChangesQuorum", message)),
            Change::Add(id) => {
                let message = format!("adds controller {id} to the quorum");
                (ottla.add_controller(id, names).await, message)
            }
            Change::Remove { id, force } => {
                let message = format!("removes controller {id} from the quorum");
                (ottla.remove_controller(id, force).await, message)
            }
        };
        tracing::info!(
            cluster = names.cluster,
            ?change,
            ?done,
            "changes the quorum"
        );
        let Err(error) = done else {
            return Some(("ChangesQuorum", message));
        };
        // A node that does not start says more than those that do not reach it.
        let added = nodes.iter().find(|it| change == Change::Add(it.id));
        let trouble = added.and_then(|it| it.pod.as_ref()?.trouble.clone());
        let reason = trouble.unwrap_or_else(|| error.to_string());
        Some(("ChangesQuorum", format!("{message}: {reason}")))
    }

    /// Why a node must not restart now.
    async fn check_restart(&self, id: i32) -> Result<(), String> {
        let Seen::Answers(ottla, view) = &self.seen else {
            return Err("no broker answers".to_owned());
        };
        view.check_others(id)?;
        let reasons = ottla.check_stop(id).await;
        let reasons = reasons.map_err(|error| error.to_string())?;
        match reasons.is_empty() {
            true => Ok(()),
            false => Err(reasons.join("; ")),
        }
    }

    /// Restarts a node, if one has to and may. Says what happens or is waited for.
    async fn restart(
        &self,
        written: &Written,
        restart: Restart,
    ) -> anyhow::Result<Option<Progress>> {
        let ids = match restart {
            Restart::Done => return Ok(None),
            Restart::Wait(mut message) => {
                // A new broker has no pod while one of its listeners has no address.
                if let Some((_, reason)) = &written.listener_waits {
                    message = format!("{message}; {reason}");
                }
                return Ok(Some(("WaitsForNode", message)));
            }
            Restart::AtOnce(ids) => ids,
            Restart::IfSafe(id) => {
                if let Err(reason) = self.check_restart(id).await {
                    let message = format!("waits before it restarts node {id}: {reason}");
                    return Ok(Some(("WaitsForCluster", message)));
                }
                vec![id]
            }
        };
        for id in &ids {
            let node = written.nodes.iter().find(|it| it.id == *id);
            let uid = node.and_then(|it| it.pod.as_ref()).map(|it| it.uid.clone());
            if !self.is_set_current(*id).await? {
                continue;
            }
            tracing::info!(
                cluster = self.context.names.cluster,
                node = id,
                "restarts a node"
            );
            self.kubernetes
                .delete::<Pod>(&self.context.names.pod(*id), uid)
                .await?;
        }
        let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
        Ok(Some((
            RESTARTS,
            format!("restarts node {}", ids.join(", ")),
        )))
    }

    /// Whether Kubernetes makes the next pod from what was written last.
    async fn is_set_current(&self, id: i32) -> kube::Result<bool> {
        let name = self.context.names.node(id);
        let set = self.kubernetes.api::<StatefulSet>().get(&name).await?;
        let seen = set.status.as_ref().and_then(|it| it.observed_generation);
        Ok(seen == set.metadata.generation)
    }

    /// Makes the next step of each removal. Says what is waited for.
    async fn remove(
        &self,
        ottla: &Ottla,
        view: &View,
        quorum: &Quorum,
    ) -> anyhow::Result<Option<String>> {
        let mut waits = None;
        for member in &self.layout.leaving {
            let id = member.id;
            let mut brokers = view.cluster.brokers.iter();
            let broker = brokers.find(|it| it.node_id == id);
            let leaver = Leaver {
                is_controller: quorum.has(id),
                is_registered: broker.is_some(),
                is_draining: broker.is_some_and(|it| it.draining),
                replicas: view.replicas_on(id),
                has_set: self.observed.set(id).is_some(),
                has_pod: self.observed.has_pod(id),
            };
            let name = self.context.names.node(id);
            let step = removal(leaver);
            tracing::info!(
                cluster = self.context.names.cluster,
                node = id,
                ?step,
                "removes a node"
            );
            match step {
                Removal::Drain => {
                    if leaver.has_set {
                        self.kubernetes
                            .annotate::<StatefulSet>(&name, LEAVES, Some("true"))
                            .await?;
                    }
                    ottla.drain(id, false).await?;
                }
                Removal::Stop => self.kubernetes.delete::<StatefulSet>(&name, None).await?,
                Removal::Unregister => ottla.unregister(id).await?,
                Removal::Clean => clean(self.kubernetes, self.context, id).await?,
                Removal::WaitForQuorum | Removal::WaitForReplicas(_) | Removal::WaitForPod => {}
            }
            waits = Some(match step {
                Removal::WaitForReplicas(count) => {
                    format!("{count} partitions move away from broker {id}")
                }
                _ => format!("removes node {id}"),
            });
        }
        Ok(waits)
    }
}
