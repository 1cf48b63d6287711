//! The Kubernetes objects of a cluster. Pure.

use std::collections::BTreeSet;
use std::path::Path;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::Timestamp;
use kube::Resource;
use kube::discovery::ApiResource;
use serde_json::{Map, Value, json};

use crate::authority::{Authority, Issued, Subject, hash, keep_or_issue};
use crate::members::{Layout, Member};
use crate::named_listeners::Entry;
use crate::names::{
    BROKER, CLIENT_PORT, CLUSTER, CONTROLLER, FILE, INTERNAL_PORT, LISTENER, NODE, Names, POOL,
    QUORUM, RACK, REVISION,
};
use crate::resources::{Listener, ListenerType, NamedListener, OttlaClusterSpec, Pool, Retention};
use crate::settings::merge;

/// The user of the image.
const USER: i32 = 65_532;
/// How long a node may take to hand over and to close its logs.
const GRACE_SECONDS: i32 = 120;
/// Where the operator mounts its volumes.
const CONFIG_DIR: &str = "/etc/ottla";
const ADMIN_DIR: &str = "/etc/ottla-admin";
const DATA_DIR: &str = "/var/lib/ottla";

/// An object as the operator wants it.
#[derive(Debug, Clone, PartialEq)]
pub struct Object {
    pub resource: ApiResource,
    pub name: String,
    pub value: Value,
}

impl Object {
    pub fn new<K: Resource<DynamicType = ()>>(name: &str, mut value: Value) -> Object {
        let resource = ApiResource::erase::<K>(&());
        value["apiVersion"] = json!(resource.api_version);
        value["kind"] = json!(resource.kind);
        value["metadata"]["name"] = json!(name);
        Object {
            resource,
            name: name.to_owned(),
            value,
        }
    }
}

/// What all objects of a cluster are made of.
pub struct Context<'a> {
    pub names: &'a Names,
    pub spec: &'a OttlaClusterSpec,
    /// The reference to the OttlaCluster, which deletes them with it.
    pub owner: Value,
    pub image: String,
    pub authority: &'a Authority,
}

impl Context<'_> {
    /// The certificate of a node or of the first user: the known one, unless it has to be renewed.
    pub fn issue(
        &self,
        known: Option<Issued>,
        subject: &Subject,
        now: Timestamp,
    ) -> anyhow::Result<Issued> {
        let days = self.spec.security.certificate_days;
        keep_or_issue(known, subject, self.authority, days, now)
    }

    fn metadata(&self, more: Value) -> Value {
        let mut labels = json!(self.names.labels());
        if let (Value::Object(labels), Value::Object(more)) = (&mut labels, more) {
            labels.extend(more);
        }
        json!({"labels": labels, "ownerReferences": [self.owner]})
    }

    fn selector(&self) -> Value {
        json!({CLUSTER: self.names.cluster})
    }

    /// The objects that the cluster has once. `deployed` has the `[[listeners]]` of all brokers.
    pub fn shared(&self, deployed: &[Entry]) -> Vec<Object> {
        let names = self.names;
        let client = json!({"name": "client", "port": CLIENT_PORT});
        let internal = json!({"name": "internal", "port": INTERNAL_PORT});
        let mut nodes = json!({
            "metadata": self.metadata(json!({})),
            "spec": {
                "clusterIP": "None",
                // Controllers are ready only once they have found each other.
                "publishNotReadyAddresses": true,
                "selector": self.selector(),
                "ports": [client, internal],
            },
        });
        let mut bootstrap = json!({
            "metadata": self.metadata(json!({})),
            "spec": {
                "selector": {CLUSTER: names.cluster, BROKER: "true"},
                "ports": [client],
            },
        });
        for listener in &self.spec.listeners {
            let (name, port) = (&listener.name, listener.container_port);
            let is_deployed = deployed.iter().any(|it| it.name == *name);
            if is_deployed && listener.r#type == ListenerType::Internal {
                append(
                    &mut nodes["spec"]["ports"],
                    &[json!({"name": name, "port": port})],
                );
                // A named target port selects only the pods that have the listener already.
                let port = json!({"name": name, "port": port, "targetPort": name});
                append(&mut bootstrap["spec"]["ports"], &[port]);
            }
        }
        let mut objects = vec![
            Object::new::<Service>(&names.nodes(), nodes),
            Object::new::<Service>(&names.bootstrap(), bootstrap),
        ];
        if self.spec.network_policy {
            objects.push(self.network_policy(deployed));
        }
        objects
    }

    /// Whether Kubernetes may evict a pod, for example before a machine is repaired. With a
    /// StatefulSet for each node, `maxUnavailable` would not count a missing pod as a disruption.
    pub fn budget(&self, min_available: usize) -> Object {
        let budget = json!({
            "metadata": self.metadata(json!({})),
            "spec": {
                "minAvailable": min_available,
                // The two exclude each other, whoever set this one.
                "maxUnavailable": null,
                "selector": {"matchLabels": self.selector()},
                "unhealthyPodEvictionPolicy": "AlwaysAllow",
            },
        });
        Object::new::<PodDisruptionBudget>(&self.names.cluster, budget)
    }

    fn network_policy(&self, deployed: &[Entry]) -> Object {
        // While a listener's port changes, brokers have either.
        let is_wanted = |it: &&Entry| self.spec.named_listener(&it.name).is_some();
        let ports = deployed.iter().filter(is_wanted);
        let ports: BTreeSet<i32> = ports.filter_map(Entry::container_port).collect();
        let ports = [CLIENT_PORT].into_iter().chain(ports);
        let ports: Vec<Value> = ports.map(|it| json!({"port": it})).collect();
        let policy = json!({
            "metadata": self.metadata(json!({})),
            "spec": {
                "podSelector": {"matchLabels": self.selector()},
                "policyTypes": ["Ingress"],
                "ingress": [
                    {"ports": ports},
                    {
                        "ports": [{"port": INTERNAL_PORT}],
                        "from": [{"podSelector": {"matchLabels": self.selector()}}],
                    },
                ],
            },
        });
        Object::new::<NetworkPolicy>(&self.names.cluster, policy)
    }

    /// The Service at which clients outside reach a broker.
    pub fn broker_service(&self, member: &Member) -> Option<Object> {
        let port = json!({"name": "client", "port": CLIENT_PORT, "targetPort": CLIENT_PORT});
        let service = self.service(member, &self.spec.listener, port)?;
        Some(Object::new::<Service>(&self.names.node(member.id), service))
    }

    /// The Service at which clients outside reach one of a broker's further listeners.
    pub fn listener_service(&self, member: &Member, listener: &NamedListener) -> Option<Object> {
        let name = &listener.name;
        let port = json!({"name": name, "port": listener.container_port, "targetPort": name});
        let mut service = self.service(member, &listener.addressing(), port)?;
        service["metadata"]["labels"][LISTENER] = json!(name);
        let name = self.names.listener(member.id, name);
        Some(Object::new::<Service>(&name, service))
    }

    fn service(&self, member: &Member, listener: &Listener, mut port: Value) -> Option<Value> {
        let kind = match listener.r#type {
            ListenerType::Internal => return None,
            ListenerType::LoadBalancer => "LoadBalancer",
            ListenerType::NodePort => "NodePort",
            ListenerType::Proxy => "ClusterIP",
        };
        if listener.r#type != ListenerType::NodePort {
            port["port"] = json!(listener.port);
        }
        let mut metadata = self.metadata(node_labels(member));
        let id = member.id.to_string();
        let annotations = listener.annotations.iter();
        let annotations = annotations.map(|(key, value)| (key, value.replace("{id}", &id)));
        metadata["annotations"] = annotations.collect();
        Some(json!({
            "metadata": metadata,
            "spec": {
                "type": kind,
                "selector": {CLUSTER: self.names.cluster, NODE: id},
                "ports": [port],
            },
        }))
    }

    /// The volume of a node. It also says which node it is.
    pub fn volume(&self, member: &Member, pool: &Pool, layout: &Layout, size: &str) -> Object {
        let mut metadata = self.metadata(node_labels(member));
        if self.spec.volumes_on_deletion == Retention::Retain {
            metadata["ownerReferences"] = json!([]);
        }
        metadata["annotations"] = identity(member, layout);
        let mut spec = json!({
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": size}},
        });
        if let Some(class) = &pool.storage.class {
            spec["storageClassName"] = json!(class);
        }
        let volume = json!({"metadata": metadata, "spec": spec});
        Object::new::<PersistentVolumeClaim>(&self.names.volume(member.id), volume)
    }

    /// The certificates of a node.
    pub fn secret(&self, member: &Member, trusted: &str, own: &Issued) -> Object {
        let mut metadata = self.metadata(node_labels(member));
        metadata["annotations"] = marks(own);
        let secret = json!({
            "metadata": metadata,
            "data": encoded([
                ("ca.crt", trusted),
                ("node.crt", &own.certificate),
                ("node.key", &own.key),
            ]),
        });
        Object::new::<Secret>(&self.names.node(member.id), secret)
    }

    /// The StatefulSet of a node with this configuration file, and its revision. That follows from
    /// `settings`, the part of the file with which the node has to run.
    pub fn node(
        &self,
        member: &Member,
        pool: &Pool,
        layout: &Layout,
        file: &str,
        settings: &str,
    ) -> (Object, String) {
        let mut template = self.template(member, pool);
        for entry in Entry::all_in(file) {
            let port = json!({"name": entry.name, "containerPort": entry.container_port()});
            append(&mut template["spec"]["containers"][0]["ports"], &[port]);
        }
        template["metadata"]["annotations"][FILE] = json!(settings);
        let known = [&self.authority.trusted(), &self.authority.certificate];
        // New certificates are used without a restart. After a change of the authority, the
        // restarts show when all nodes know it.
        let revision = hash(&format!("{template}{known:?}"));
        template["metadata"]["annotations"][REVISION] = json!(revision);
        // A pod keeps its file: a wrong one does no harm to nodes that run.
        template["metadata"]["annotations"][FILE] = json!(file);
        let mut metadata = self.metadata(node_labels(member));
        metadata["annotations"] = identity(member, layout);
        let set = json!({
            "metadata": metadata,
            "spec": {
                "replicas": 1,
                "serviceName": self.names.nodes(),
                "podManagementPolicy": "Parallel",
                // The operator restarts nodes, in an order that keeps the cluster available.
                "updateStrategy": {"type": "OnDelete"},
                "selector": {"matchLabels": {
                    CLUSTER: self.names.cluster,
                    NODE: member.id.to_string(),
                }},
                "template": template,
            },
        });
        (
            Object::new::<StatefulSet>(&self.names.node(member.id), set),
            revision,
        )
    }

    fn template(&self, member: &Member, pool: &Pool) -> Value {
        let names = self.names;
        let mut labels: Map<String, Value> = Map::new();
        labels.extend(
            pool.labels
                .iter()
                .map(|(key, value)| (key.clone(), json!(value))),
        );
        let own = self.metadata(node_labels(member));
        labels.extend(own["labels"].as_object().cloned().unwrap_or_default());
        let mut selector = json!(pool.node_selector);
        if let (Some(racks), Some(rack)) = (&self.spec.racks, &member.rack) {
            selector[&racks.topology_key] = json!(rack);
        }
        let mut spec = json!({
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": GRACE_SECONDS,
            "nodeSelector": selector,
            "tolerations": pool.tolerations,
            "topologySpreadConstraints": [{
                "maxSkew": 1,
                "topologyKey": "kubernetes.io/hostname",
                "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": {"matchLabels": self.selector()},
            }],
            "securityContext": pod_security_context(self.spec),
            "containers": [self.container(pool)],
            "volumes": [
                {"name": "config", "projected": {
                    "defaultMode": 0o440,
                    "sources": [
                        {"secret": {"name": names.node(member.id)}},
                        {"downwardAPI": {"items": [{
                            "path": "ottla.toml",
                            "fieldRef": {"fieldPath": format!("metadata.annotations['{FILE}']")},
                        }]}},
                    ],
                }},
                {"name": "admin", "secret": {"secretName": names.admin(), "defaultMode": 0o440}},
                {"name": "data", "persistentVolumeClaim": {"claimName": names.volume(member.id)}},
            ],
        });
        if let Some(affinity) = &pool.affinity {
            spec["affinity"] = json!(affinity);
        }
        if let Some(class) = &pool.priority_class_name {
            spec["priorityClassName"] = json!(class);
        }
        if let Some(account) = &self.spec.service_account_name {
            spec["serviceAccountName"] = json!(account);
        }
        if !self.spec.image_pull_secrets.is_empty() {
            spec["imagePullSecrets"] = json!(self.spec.image_pull_secrets);
        }
        append(&mut spec["volumes"], &self.spec.volumes);
        let metadata = json!({"labels": labels, "annotations": pool.annotations});
        json!({"metadata": metadata, "spec": spec})
    }

    fn container(&self, pool: &Pool) -> Value {
        let mut container = json!({
            "name": "ottla",
            "image": self.image,
            "args": ["server"],
            "env": [
                {"name": "OTTLA_CONFIG", "value": "/etc/ottla/ottla.toml"},
                // Commands that somebody runs in the pod are those of the first user.
                {"name": "OTTLA_CLIENT_CONFIG", "value": "/etc/ottla-admin/client.toml"},
            ],
            "ports": [
                {"name": "client", "containerPort": CLIENT_PORT},
                {"name": "internal", "containerPort": INTERNAL_PORT},
            ],
            "readinessProbe": {
                "exec": {"command": ["/ottla", "server", "health"]},
                "periodSeconds": 5,
                "timeoutSeconds": 5,
            },
            // Its last lines say why a node does not start.
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": container_security_context(),
            "volumeMounts": [
                {"name": "config", "mountPath": CONFIG_DIR, "readOnly": true},
                {"name": "admin", "mountPath": ADMIN_DIR, "readOnly": true},
                {"name": "data", "mountPath": DATA_DIR},
            ],
        });
        if let Some(resources) = &pool.resources {
            container["resources"] = json!(resources);
        }
        append(&mut container["env"], &self.spec.env);
        append(&mut container["volumeMounts"], &self.spec.volume_mounts);
        container
    }
}

pub fn pod_security_context(spec: &OttlaClusterSpec) -> Value {
    let mut context = json!({
        "runAsNonRoot": true,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    });
    let ids = json!({"runAsUser": USER, "runAsGroup": USER, "fsGroup": USER});
    let given = spec.pod_security_context.as_ref();
    merge(&mut context, given.map_or(ids, |it| json!(it)));
    context
}

pub fn container_security_context() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "capabilities": {"drop": ["ALL"]},
    })
}

pub fn append(list: &mut Value, more: &[impl serde::Serialize]) {
    if let Value::Array(list) = list {
        list.extend(more.iter().map(|it| json!(it)));
    }
}

/// Refuses mounts that Kubernetes may accept in a StatefulSet, but with which no pod starts. It
/// refuses duplicate names and paths itself.
pub fn check_mounts(spec: &OttlaClusterSpec) -> anyhow::Result<()> {
    for mount in &spec.volume_mounts {
        let (name, path) = (&mount.name, &mount.mount_path);
        anyhow::ensure!(
            spec.volumes.iter().any(|it| it.name == *name),
            "volumeMounts: {name} is not in volumes"
        );
        let is_reserved = [CONFIG_DIR, ADMIN_DIR, DATA_DIR]
            .iter()
            .any(|it| Path::new(path).starts_with(it));
        anyhow::ensure!(
            !is_reserved,
            "volumeMounts: {path} is in a volume of the operator; use a path such as /mnt/{name}"
        );
    }
    Ok(())
}

/// Annotations that say whether a certificate can be kept.
pub const MARK: &str = "ottla.io/certificate";
pub const RENEW: &str = "ottla.io/renew-after";

pub fn marks(own: &Issued) -> Value {
    json!({MARK: own.mark, RENEW: own.renew.to_string()})
}

/// The data of a Secret.
pub fn encoded<'a>(data: impl IntoIterator<Item = (&'a str, &'a str)>) -> Value {
    let encode = |text: &str| json!(k8s_openapi::ByteString(text.as_bytes().to_vec()));
    let data = data
        .into_iter()
        .map(|(key, text)| (key.to_owned(), encode(text)));
    Value::Object(data.collect())
}

/// What else has to be remembered of a node.
fn identity(member: &Member, layout: &Layout) -> Value {
    let mut annotations = json!({QUORUM: quorum_note(layout)});
    if let Some(rack) = &member.rack {
        annotations[RACK] = json!(rack);
    }
    annotations
}

/// The controllers, as an annotation has them.
pub fn quorum_note(layout: &Layout) -> String {
    let quorum: Vec<String> = layout.quorum.iter().map(i32::to_string).collect();
    quorum.join(",")
}

fn node_labels(member: &Member) -> Value {
    json!({
        NODE: member.id.to_string(),
        POOL: member.pool,
        CONTROLLER: member.controller.to_string(),
        BROKER: member.broker.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::{Voters, layout};
    use crate::settings::file;

    fn spec(mut fields: Value) -> OttlaClusterSpec {
        fields["pools"] = json!([{"name": "n", "replicas": 1, "storage": {"size": "1Gi"}}]);
        serde_json::from_value(fields).unwrap()
    }

    /// Renders something of a cluster and its only node.
    fn render<T>(spec: &OttlaClusterSpec, with: impl Fn(&Context<'_>, &Layout) -> T) -> T {
        let names = Names {
            cluster: "demo".to_owned(),
            namespace: "shop".to_owned(),
        };
        let data = ["ca.crt", "ca.key", "since"].map(|it| (it.to_owned(), "1".to_owned()));
        let context = Context {
            names: &names,
            spec,
            owner: json!({}),
            image: "ottla:1".to_owned(),
            authority: &Authority::read(&data.into()).unwrap(),
        };
        let layout = layout(&spec.pools, &[], &Voters::Noted(Vec::new()), &[]);
        with(&context, &layout)
    }

    /// The `[[listeners]]` of a broker that has all addresses.
    fn entries(spec: &OttlaClusterSpec, has_ipv6: bool) -> Vec<Entry> {
        let all = spec
            .listeners
            .iter()
            .map(|it| (it, Some("out:1".to_owned())));
        crate::named_listeners::entries(&all.collect::<Vec<_>>(), &[], has_ipv6)
    }

    /// The StatefulSet of a cluster's only node, and its revision.
    fn set(spec: &OttlaClusterSpec) -> (Object, String) {
        render(spec, |context, layout| {
            let (member, more) = (&layout.members[0], entries(spec, false));
            let file = file(
                &spec.config,
                context.names,
                &[],
                member,
                "b:1",
                &more,
                false,
            )
            .unwrap();
            context.node(member, &spec.pools[0], layout, &file, &file)
        })
    }

    fn pod(spec: &OttlaClusterSpec) -> (Value, String) {
        let (set, revision) = set(spec);
        (set.value["spec"]["template"]["spec"].clone(), revision)
    }

    /// The listeners `apps`, on this port, and `out`.
    fn with_listeners(port: i32) -> OttlaClusterSpec {
        spec(json!({"listeners": [
            {"name": "apps", "containerPort": port},
            {"name": "out", "containerPort": 9095, "type": "loadBalancer", "port": 443,
                "annotations": {"dns": "b{id}"}, "protocol": "SASL_SSL",
                "clientAuth": "requested", "saslMechanisms": ["PLAIN", "SCRAM-SHA-512"]},
        ]}))
    }

    /// The ports of the headless Service, the bootstrap Service, and the NetworkPolicy for clients.
    fn shared_ports(spec: &OttlaClusterSpec, deployed: &[Entry]) -> Value {
        let all = render(spec, |context, _| context.shared(deployed));
        let [nodes, bootstrap, policy] = [0, 1, 2].map(|at| &all[at].value["spec"]);
        json!([
            nodes["ports"],
            bootstrap["ports"],
            policy["ingress"][0]["ports"]
        ])
    }

    #[test]
    fn a_broker_has_its_listeners_in_its_file_and_as_ports() {
        let spec = with_listeners(9094);
        let (set, _) = set(&spec);
        let template = &set.value["spec"]["template"];
        let file = template["metadata"]["annotations"][FILE].as_str().unwrap();
        let expected = json!([
            {"name": "apps", "listen": "0.0.0.0:9094", "advertise": "out:1"},
            {"name": "out", "listen": "0.0.0.0:9095", "advertise": "out:1", "protocol": "SASL_SSL",
                "client_auth": "requested", "sasl_mechanisms": ["PLAIN", "SCRAM-SHA-512"]},
        ]);
        assert_eq!(
            toml::from_str::<Value>(file).unwrap()["listeners"],
            expected
        );
        assert_eq!(json!(entries(&spec, true))[0]["listen"], "[::]:9094");
        let port = &template["spec"]["containers"][0]["ports"][3];
        assert_eq!(*port, json!({"name": "out", "containerPort": 9095}));
        let observed = crate::observed::Observed {
            sets: vec![serde_json::from_value(set.value.clone()).unwrap()],
            ..Default::default()
        };
        assert_eq!(json!(observed.written_listeners(1)), expected);
        assert_eq!(json!(observed.deployed_listeners()), expected);
    }

    #[test]
    fn shared_objects_have_only_the_listeners_that_are_wanted_and_deployed() {
        let client = json!({"name": "client", "port": 9092});
        let internal = json!({"name": "internal", "port": 9093});
        let plain = json!([[client, internal], [client], [{"port": 9092}]]);
        let (old, new) = (with_listeners(9094), with_listeners(9096));
        let deployed = [entries(&old, false), entries(&new, true)].concat();
        assert_eq!(shared_ports(&spec(json!({})), &deployed), plain);
        assert_eq!(shared_ports(&new, &[]), plain);
        let open = [9092, 9094, 9095, 9096].map(|it| json!({"port": it}));
        let expected = json!([
            [client, internal, {"name": "apps", "port": 9096}],
            [client, {"name": "apps", "port": 9096, "targetPort": "apps"}],
            open,
        ]);
        assert_eq!(shared_ports(&new, &deployed), expected);
    }

    #[test]
    fn each_listener_for_clients_outside_has_a_service_of_its_own() {
        let mut spec = with_listeners(9094);
        spec.listener = serde_json::from_value(json!({"type": "nodePort", "port": 1})).unwrap();
        render(&spec, |context, layout| {
            let member = &layout.members[0];
            assert_eq!(context.listener_service(member, &spec.listeners[0]), None);
            let out = context
                .listener_service(member, &spec.listeners[1])
                .unwrap();
            assert_eq!(out.name, "demo-1-out");
            assert_eq!(out.value["metadata"]["labels"][LISTENER], "out");
            assert_eq!(out.value["metadata"]["annotations"], json!({"dns": "b1"}));
            let port = json!({"name": "out", "port": 443, "targetPort": "out"});
            assert_eq!(out.value["spec"]["ports"], json!([port]));
            let main = context.broker_service(member).unwrap();
            assert_eq!(main.value["metadata"]["labels"].get(LISTENER), None);
            let port = json!({"name": "client", "port": 9092, "targetPort": 9092});
            assert_eq!(main.value["spec"]["ports"], json!([port]));
        });
    }

    #[test]
    fn an_upgrade_from_operator_0_2_restarts_no_node() {
        assert_eq!(pod(&spec(json!({}))).1, "fdd241ddcf3effdd0ccb");
    }

    #[test]
    fn a_pod_has_what_the_resource_adds() {
        let fields = json!({
            "imagePullSecrets": [{"name": "registry"}],
            "serviceAccountName": "nodes",
            "podSecurityContext": {},
            "env": [{"name": "SSL_CERT_FILE", "value": "/mnt/ca/ca.crt"}],
            "volumes": [{"name": "ca", "configMap": {"name": "ca"}}],
            "volumeMounts": [{"name": "ca", "mountPath": "/mnt/ca"}],
        });
        let (pod, _) = pod(&spec(fields.clone()));
        let container = &pod["containers"][0];
        assert_eq!(pod["imagePullSecrets"], fields["imagePullSecrets"]);
        assert_eq!(pod["serviceAccountName"], "nodes");
        assert_eq!(pod["volumes"][3], fields["volumes"][0]);
        assert_eq!(container["volumeMounts"][3], fields["volumeMounts"][0]);
        assert_eq!(container["env"][2], fields["env"][0]);
        let keys: Vec<_> = pod["securityContext"].as_object().unwrap().keys().collect();
        assert_eq!(
            keys,
            ["fsGroupChangePolicy", "runAsNonRoot", "seccompProfile"]
        );
    }

    #[test]
    fn a_mount_needs_a_volume_and_a_path_of_its_own() {
        let check = |name: &str, path: &str| {
            check_mounts(&spec(json!({
                "volumes": [{"name": "ca", "configMap": {"name": "ca"}}],
                "volumeMounts": [{"name": name, "mountPath": path}],
            })))
        };
        assert!(check("ca", "/etc/ottla-ca").is_ok());
        assert!(check("ca", "/etc/ottla/ca").is_err());
        assert!(check("other", "/mnt/ca").is_err());
    }
}
