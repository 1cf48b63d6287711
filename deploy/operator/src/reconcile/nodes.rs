//! Writes the objects of a cluster's nodes.

use anyhow::Context as _;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use super::steps::Progress;
use super::words;
use crate::authority::Subject;
use crate::kubernetes::Kubernetes;
use crate::members::{Layout, Member};
use crate::named_listeners::{self, Entry};
use crate::names::{CLIENT_PORT, NODE, QUORUM};
use crate::objects::{Context, Object, quorum_note};
use crate::observed::Observed;
use crate::plan::Node;
use crate::resources::{NamedListener, Pool};
use crate::size::larger;
use crate::{listener, settings};

/// The nodes as they were written.
#[derive(Default)]
pub struct Written {
    pub nodes: Vec<Node>,
    /// The addresses that brokers tell clients.
    pub addresses: Vec<String>,
    /// The `[[listeners]]` of all brokers.
    pub listeners: Vec<Entry>,
    /// Why one of them has no address. Only a new broker waits for it.
    pub listener_waits: Option<Progress>,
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
    /// `spec.listeners`, or none while the cluster cannot have them.
    pub listeners: &'a [NamedListener],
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
            let listeners = self.entries(member, &mut written).await;
            let address = self.address(member).await?;
            match address.filter(|_| !self.starts_later(member, &listeners)) {
                Some(address) => {
                    match self
                        .write_node(member, pool, &address, &listeners, &mut written)
                        .await
                    {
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
            written.listeners.extend(listeners);
        }
        Ok(written)
    }

    /// The address that a node tells clients. `None` while Kubernetes has not given it one.
    async fn address(&self, member: &Member) -> anyhow::Result<Option<String>> {
        let Context { names, spec, .. } = self.context;
        let id = member.id;
        if !member.broker {
            return Ok(Some(format!("{}:{CLIENT_PORT}", names.host(id))));
        }
        let service = self
            .write_service(self.context.broker_service(member))
            .await?;
        let address = listener::address(&spec.listener, CLIENT_PORT, names, id, service.as_ref());
        Ok(address)
    }

    /// Whether a new broker still lacks a listener that others have. The clients of that listener
    /// could not reach the partitions that it leads.
    fn starts_later(&self, member: &Member, own: &[Entry]) -> bool {
        let volume = self.context.names.volume(member.id);
        let is_new = member.broker && self.observed.volume_size(&volume).is_none();
        is_new && named_listeners::lacks(self.listeners, own, &self.observed.deployed_listeners())
    }

    /// Writes the Services of a node's further listeners. Returns its `[[listeners]]`.
    async fn entries(&self, member: &Member, written: &mut Written) -> Vec<Entry> {
        let (names, id) = (self.context.names, member.id);
        let mut all = Vec::new();
        for named in self.listeners.iter().filter(|_| member.broker) {
            let (name, port) = (&named.name, named.container_port);
            let service = self.context.listener_service(member, named);
            let service = self.write_service(service).await.unwrap_or_else(|error| {
                let message = format!("listener {name}: {}", words(&error));
                written.listener_waits = Some(("Failed", message));
                None
            });
            let address = listener::address(&named.addressing(), port, names, id, service.as_ref());
            if address.is_none() {
                let message = format!("waits for the address of listener {name} of broker {id}");
                written
                    .listener_waits
                    .get_or_insert(("WaitsForAddresses", message));
            }
            all.push((named, address));
        }
        named_listeners::entries(&all, &self.observed.written_listeners(id), self.has_ipv6)
    }

    async fn write_service(&self, service: Option<Object>) -> anyhow::Result<Option<Service>> {
        let Some(service) = service else {
            return Ok(None);
        };
        Ok(Some(self.kubernetes.apply(&service).await?.try_parse()?))
    }

    /// Writes the Secret, the volume and the StatefulSet. Returns the node's revision.
    async fn write_node(
        &self,
        member: &Member,
        pool: &Pool,
        address: &str,
        listeners: &[Entry],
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
                listeners,
                self.has_ipv6,
            )
        };
        let whole = file(&self.layout.controllers_of(member))?;
        // Nodes that run learn from each other which controllers there are.
        let settings = file(&[])?;
        let subject = Subject {
            name: format!("node-{}", member.id),
            node: Some(member.id),
            hosts: self.hosts(member, address, listeners),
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
    fn hosts(&self, member: &Member, address: &str, listeners: &[Entry]) -> Vec<String> {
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
        // Certificates change at once, but the pod advertises its addresses until it restarts.
        let running = self.observed.running_listeners(member.id);
        let further = listeners.iter().chain(&running);
        hosts.extend(further.map(|it| listener::host(&it.advertise).to_owned()));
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
        let selector = format!("{},{NODE}", names.selector());
        for service in self.kubernetes.list::<Service>(&selector).await? {
            if named_listeners::needs(spec, &service) {
                continue;
            }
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
    let selector = format!("{},{NODE}={id}", context.names.selector());
    for service in kubernetes.list::<Service>(&selector).await? {
        kubernetes
            .delete::<Service>(&service.name_any(), None)
            .await?;
    }
    kubernetes.delete::<Secret>(&name, None).await?;
    let volume = context.names.volume(id);
    kubernetes
        .delete::<PersistentVolumeClaim>(&volume, None)
        .await
}
