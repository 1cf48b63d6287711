//! Writes the objects of a cluster's nodes.

use anyhow::Context as _;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use super::words;
use crate::authority::Subject;
use crate::kubernetes::Kubernetes;
use crate::members::{Layout, Member};
use crate::names::{NODE, QUORUM};
use crate::objects::{Context, Object, quorum_note};
use crate::observed::Observed;
use crate::plan::Node;
use crate::resources::{ListenerType, Pool};
use crate::size::larger;
use crate::{listener, settings};

/// The nodes as they were written.
#[derive(Default)]
pub struct Written {
    pub nodes: Vec<Node>,
    /// The addresses that brokers tell clients.
    pub addresses: Vec<String>,
    /// What a node waits for before it can be written.
    pub waits: Option<String>,
    /// Why a node was not written. The others were, so that their certificates are renewed.
    pub error: Option<String>,
    /// Why a volume keeps its size. Nothing waits for it.
    pub resize_error: Option<String>,
}

pub struct Writer<'a> {
    pub kubernetes: &'a Kubernetes,
    pub context: &'a Context<'a>,
    pub layout: &'a Layout,
    pub observed: &'a Observed,
    /// Whether the nodes' host names resolve to IPv6 addresses.
    pub has_ipv6: bool,
}

impl Writer<'_> {
    pub async fn write(&self) -> anyhow::Result<Written> {
        let mut written = Written::default();
        self.remove_unwanted().await?;
        self.note_quorum().await?;
        for member in &self.layout.members {
            let pools = &self.context.spec.pools;
            let Some(pool) = pools.iter().find(|it| it.name == member.pool) else {
                continue;
            };
            let pod = self.observed.pod(member.id, Timestamp::now());
            let mut node = Node {
                id: member.id,
                // It stays as it is until it can be written.
                revision: pod.as_ref().map_or("", |it| &it.revision).to_owned(),
                pod,
                joins: member.controller && !self.layout.quorum.contains(&member.id),
            };
            match self.address(member).await? {
                Some(address) => {
                    match self.write_node(member, pool, &address, &mut written).await {
                        Ok(revision) => node.revision = revision,
                        Err(error) => written.error = Some(words(&error)),
                    }
                    if member.broker {
                        written.addresses.push(address);
                    }
                }
                None => {
                    let message = format!("waits for the address of broker {}", member.id);
                    written.waits = Some(message);
                }
            }
            written.nodes.push(node);
        }
        Ok(written)
    }

    /// The address that a node tells clients. `None` while Kubernetes has not given it one.
    async fn address(&self, member: &Member) -> anyhow::Result<Option<String>> {
        let Context { names, spec, .. } = self.context;
        let mut service = None;
        let own = self
            .context
            .broker_service(member)
            .filter(|_| member.broker);
        if let Some(own) = own {
            let applied = self.kubernetes.apply(&own).await?;
            service = Some(applied.try_parse::<Service>()?);
        }
        let inside = names.host(member.id);
        Ok(match member.broker {
            true => listener::address(&spec.listener, names, member.id, service.as_ref()),
            false => Some(format!("{inside}:{}", crate::names::CLIENT_PORT)),
        })
    }

    /// Writes the Secret, the volume and the StatefulSet. Returns the node's revision.
    async fn write_node(
        &self,
        member: &Member,
        pool: &Pool,
        address: &str,
        written: &mut Written,
    ) -> anyhow::Result<String> {
        let Context { names, spec, .. } = self.context;
        let file = |controllers: &[i32]| {
            settings::file(
                &spec.config,
                names,
                controllers,
                member,
                address,
                self.has_ipv6,
            )
        };
        let whole = file(&self.layout.controllers_of(member))?;
        // Nodes that run learn from each other which controllers there are.
        let settings = file(&[])?;
        let subject = Subject {
            name: format!("node-{}", member.id),
            node: Some(member.id),
            hosts: self.hosts(member, address),
        };
        let known = self.observed.issued(&names.node(member.id), "node");
        let own = self.context.issue(known, &subject, Timestamp::now())?;
        let trusted = self.context.authority.trusted();
        let (set, revision) = self
            .context
            .node(member, pool, self.layout, &whole, &settings);
        let known = self.observed.volume_size(&names.volume(member.id));
        let size = larger(&pool.storage.size, known.unwrap_or_default());
        let volume = |size| self.context.volume(member, pool, self.layout, size);
        if let Err(error) = self.apply(&volume(size)).await {
            let Some(known) = known.filter(|known| *known != size) else {
                return Err(error);
            };
            self.apply(&volume(known)).await?;
            written.resize_error = Some(format!(
                "{}; set storage.size of pool {} back to {known}, or replace the pool",
                words(&error),
                pool.name
            ));
        }
        self.apply(&self.context.secret(member, &trusted, &own))
            .await?;
        self.apply(&set).await?;
        Ok(revision)
    }

    async fn apply(&self, object: &Object) -> anyhow::Result<()> {
        let applied = self.kubernetes.apply(object).await;
        applied.with_context(|| format!("{} {}", object.resource.kind, object.name))?;
        Ok(())
    }

    /// Nodes that leave are not written any more, but their volumes tell the voters, too.
    async fn note_quorum(&self) -> kube::Result<()> {
        let note = quorum_note(self.layout);
        for member in &self.layout.leaving {
            let name = self.context.names.volume(member.id);
            let mut volumes = self.observed.volumes.iter();
            let volume = volumes.find(|it| it.name_any() == name);
            if volume.is_some_and(|it| it.annotations().get(QUORUM) != Some(&note)) {
                self.kubernetes
                    .annotate::<PersistentVolumeClaim>(&name, QUORUM, Some(&note))
                    .await?;
            }
        }
        Ok(())
    }

    /// All names and addresses at which clients may reach a node.
    fn hosts(&self, member: &Member, address: &str) -> Vec<String> {
        let names = self.context.names;
        let bootstrap = names.bootstrap_host();
        let mut hosts = vec![
            names.host(member.id),
            listener::host(address).to_owned(),
            format!("{}.{}.svc", names.node(member.id), names.namespace),
            names.bootstrap(),
            format!("{}.{}", names.bootstrap(), names.namespace),
            format!("{bootstrap}.cluster.local"),
            bootstrap,
            "localhost".to_owned(),
            "127.0.0.1".to_owned(),
        ];
        hosts.extend(self.has_ipv6.then(|| "::1".to_owned()));
        hosts.sort();
        hosts.dedup();
        hosts
    }

    /// Deletes what an earlier specification needed.
    async fn remove_unwanted(&self) -> anyhow::Result<()> {
        let Context { names, spec, .. } = self.context;
        if !spec.network_policy {
            self.kubernetes
                .delete::<NetworkPolicy>(&names.cluster, None)
                .await?;
        }
        if spec.listener.r#type != ListenerType::Internal {
            return Ok(());
        }
        let selector = format!("{},{NODE}", names.selector());
        for service in self.kubernetes.list::<Service>(&selector).await? {
            let name = service.name_any();
            self.kubernetes
                .delete::<Service>(&name, service.uid())
                .await?;
        }
        Ok(())
    }
}

/// Deletes what a removed node leaves behind, its volume last: it says that there is the node.
pub async fn clean(kubernetes: &Kubernetes, context: &Context<'_>, id: i32) -> kube::Result<()> {
    let name = context.names.node(id);
    kubernetes.delete::<StatefulSet>(&name, None).await?;
    kubernetes.delete::<Service>(&name, None).await?;
    kubernetes.delete::<Secret>(&name, None).await?;
    let volume = context.names.volume(id);
    kubernetes
        .delete::<PersistentVolumeClaim>(&volume, None)
        .await
}
