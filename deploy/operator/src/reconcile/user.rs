//! A pass over an OttlaUser.

use std::sync::Arc;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use kube::runtime::finalizer::{Event, finalizer};
use kube::{Resource as _, ResourceExt as _};
use ottla_access::Mechanism;
use ottla_tls::issue::{ClientLogin, client_files};
use ottla_views::access::alter;
use ottla_views::access::users::{
    ITERATIONS_DEFAULT, Secret as Password, all, remove_password, set_password,
};
use rand::RngExt as _;
use rand::distr::Alphanumeric;
use serde_json::json;

use super::{CALM, Failed, SOON, Shared, authority, connect, names_of, words};
use crate::authority::{Subject, hash, keep_or_issue};
use crate::cluster::Ottla;
use crate::kubernetes::{Kubernetes, texts};
use crate::names::{CLUSTER, MANAGER};
use crate::objects::{Object, encoded, marks};
use crate::observed::issued;
use crate::resources::{
    Authentication, OttlaCluster, OttlaUser, OttlaUserSpec, OttlaUserStatus, conditions,
};
use crate::{rights, settings};

const FINALIZER: &str = "ottla.io/user";
const PASSWORD_LENGTH: usize = 32;

/// Makes a user what it should be, or removes it.
pub async fn reconcile(user: Arc<OttlaUser>, shared: Arc<Shared>) -> Result<Action, Failed> {
    let kubernetes = Kubernetes {
        client: shared.client.clone(),
        namespace: user.namespace().unwrap_or_default(),
    };
    let api = kubernetes.api::<OttlaUser>();
    let done = finalizer(&api, FINALIZER, user, |event| async {
        match event {
            Event::Apply(user) => apply(&user, &kubernetes).await,
            Event::Cleanup(user) => clean(&user, &kubernetes).await,
        }
    });
    done.await
        .map_err(|error| Failed(anyhow::Error::new(error)))
}

async fn apply(user: &OttlaUser, kubernetes: &Kubernetes) -> Result<Action, Failed> {
    let mut status = user.status.clone().unwrap_or_default();
    let outcome = correct(user, &mut status, kubernetes).await;
    let pause = if outcome.is_ok() { CALM } else { SOON };
    let (is_ready, reason, message) = outcome.unwrap_or_else(|it| (false, "Waits", words(&it)));
    let wanted = [("Ready", is_ready, reason, message)];
    let generation = user.metadata.generation.unwrap_or_default();
    let name = user.name_any();
    status.conditions = conditions(&status.conditions, generation, Timestamp::now(), &wanted);
    let written = kubernetes.set_status::<OttlaUser, _>(&name, user.status.as_ref(), &status);
    written.await.map_err(anyhow::Error::from)?;
    Ok(Action::requeue(pause))
}

/// Corrects the Secret, the password, the permissions and the quotas. `status` records each step,
/// also if a later one fails. Returns whether the user is ready, a reason and a message.
async fn correct(
    user: &OttlaUser,
    status: &mut OttlaUserStatus,
    kubernetes: &Kubernetes,
) -> anyhow::Result<(bool, &'static str, String)> {
    let name = user.name_any();
    let (cluster, ottla) = connect(kubernetes, &user.spec.cluster).await?;
    if is_refused(user, &cluster) {
        let message = format!("the name {name} is reserved for a super user; rename the user");
        return Ok((false, "ReservedName", message));
    }
    let secret = write_secret(user, &cluster, kubernetes).await?;
    status.secret = name.clone();
    status.password_version = correct_password(user, status, &secret, &ottla).await?;
    correct_rights(&name, &user.spec, &ottla).await?;
    if settings::is_super_user(&cluster.spec.config, &name) {
        let message = format!("{name} is a super user: permissions do not limit it");
        return Ok((user.spec.permissions.is_empty(), "SuperUser", message));
    }
    Ok((true, "Done", "the user is as it should be".to_owned()))
}

/// A reserved name gets no credentials. A user that already has them keeps them.
fn is_refused(user: &OttlaUser, cluster: &OttlaCluster) -> bool {
    let is_new = user.status.as_ref().is_none_or(|it| it.secret.is_empty());
    is_new && settings::is_reserved(&cluster.spec.config, &user.name_any())
}

async fn write_secret(
    user: &OttlaUser,
    cluster: &OttlaCluster,
    kubernetes: &Kubernetes,
) -> anyhow::Result<Secret> {
    let name = user.name_any();
    let known = kubernetes.api::<Secret>().get_opt(&name).await?;
    let is_own = |it: &Secret| it.owner_references().iter().any(|it| it.name == name);
    if known.as_ref().is_some_and(|it| !is_own(it)) {
        anyhow::bail!("the Secret {name} belongs to something else; rename the user");
    }
    let read = authority::read(kubernetes, &names_of(cluster)).await?;
    let (_, authority) = read.context("the cluster has no CA yet")?;
    let status = cluster.status.as_ref();
    let bootstrap = status.map_or("", |it| &it.bootstrap);
    let trusted = authority.trusted();
    let mut annotations = json!({});
    let brokers: Vec<&str> = bootstrap.split(',').collect();
    let files = match user.spec.authentication {
        Authentication::Certificate => {
            let own = known.as_ref().and_then(|it| issued(it, "client"));
            let days = cluster.spec.security.certificate_days;
            let subject = Subject::user(&name);
            let own = keep_or_issue(own, &subject, &authority, days, Timestamp::now())?;
            annotations = marks(&own);
            client_files(own.login(), &brokers, &trusted)
        }
        Authentication::Password => {
            let password = known.as_ref().and_then(|it| texts(it).remove("password"));
            let password = password.filter(|it| !it.is_empty()).unwrap_or_else(random);
            let login = ClientLogin::Password {
                user: &name,
                password: &password,
            };
            client_files(login, &brokers, &trusted)
        }
    };
    let secret = json!({
        "metadata": {
            "labels": {"app.kubernetes.io/managed-by": MANAGER, CLUSTER: user.spec.cluster},
            "ownerReferences": [user.controller_owner_ref(&())],
            "annotations": annotations,
        },
        "data": encoded(files.iter().map(|(key, value)| (*key, value.as_str()))),
    });
    let written = kubernetes
        .apply(&Object::new::<Secret>(&name, secret))
        .await?;
    Ok(written.try_parse()?)
}

fn random() -> String {
    let letters = rand::rng().sample_iter(Alphanumeric);
    letters.take(PASSWORD_LENGTH).map(char::from).collect()
}

/// Stores the password of the Secret, if the cluster has not got it. Removes one that is not
/// wanted.
async fn correct_password(
    user: &OttlaUser,
    before: &OttlaUserStatus,
    secret: &Secret,
    ottla: &Ottla,
) -> anyhow::Result<Option<String>> {
    let name = user.name_any();
    let is_known = all(&ottla.client).await?.iter().any(|it| it.name == name);
    let mechanisms = Mechanism::ALL.iter();
    if user.spec.authentication == Authentication::Certificate {
        if is_known {
            let changes: Vec<_> = mechanisms.map(|it| remove_password(&name, *it)).collect();
            alter(&ottla.client, &changes, true).await?;
        }
        return Ok(None);
    }
    if !is_known || !has_password(secret, before.password_version.as_deref()) {
        let password = texts(secret).remove("password").unwrap_or_default();
        let password = Password::new(password);
        let changes = mechanisms.map(|it| set_password(&name, *it, &password, ITERATIONS_DEFAULT));
        let changes: Vec<_> = changes.collect::<Result<_, _>>()?;
        alter(&ottla.client, &changes, true).await?;
    }
    Ok(Some(password_version(secret)))
}

/// Changes only with the password, because storing one ends the user's connections. The Secret's
/// UID keeps those who can read only the status from testing guesses.
fn password_version(secret: &Secret) -> String {
    let password = texts(secret).remove("password").unwrap_or_default();
    hash(&(secret.uid().unwrap_or_default() + &password))
}

/// Whether a Secret has the password of this version. Operator 0.2 recorded the resourceVersion.
fn has_password(secret: &Secret, version: Option<&str>) -> bool {
    version.is_some_and(|it| {
        it == password_version(secret) || Some(it) == secret.resource_version().as_deref()
    })
}

async fn correct_rights(name: &str, spec: &OttlaUserSpec, ottla: &Ottla) -> anyhow::Result<()> {
    let access = ottla.client.access();
    let rules = access.rules().await?;
    let quotas = access.quotas().await?;
    let mut changes = rights::rule_changes(name, &spec.permissions, &rules);
    changes.extend(rights::quota_changes(name, &spec.quotas, &quotas));
    if !changes.is_empty() {
        access.alter(changes, true).await?;
    }
    Ok(())
}

async fn clean(user: &OttlaUser, kubernetes: &Kubernetes) -> Result<Action, Failed> {
    let cluster = kubernetes
        .api::<OttlaCluster>()
        .get_opt(&user.spec.cluster)
        .await;
    let cluster = cluster.map_err(anyhow::Error::from)?;
    if cluster.is_some_and(|it| it.metadata.deletion_timestamp.is_none() && !is_refused(user, &it))
    {
        remove(user, kubernetes).await?;
    }
    Ok(Action::await_change())
}

async fn remove(user: &OttlaUser, kubernetes: &Kubernetes) -> anyhow::Result<()> {
    let name = user.name_any();
    let (_, ottla) = connect(kubernetes, &user.spec.cluster).await?;
    let nothing = OttlaUserSpec {
        cluster: user.spec.cluster.clone(),
        authentication: Authentication::Certificate,
        permissions: Vec::new(),
        quotas: Default::default(),
    };
    correct_rights(&name, &nothing, &ottla).await?;
    let mechanisms = Mechanism::ALL.iter();
    let changes: Vec<_> = mechanisms.map(|it| remove_password(&name, *it)).collect();
    alter(&ottla.client, &changes, true).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_password_is_stored_again() {
        let secret = |version: &str, password| -> Secret {
            let metadata = json!({"uid": "u", "resourceVersion": version});
            let data = encoded([("password", password), ("ca.crt", version)]);
            serde_json::from_value(json!({"metadata": metadata, "data": data})).unwrap()
        };
        let stored = password_version(&secret("7", "old"));
        assert!(has_password(&secret("8", "old"), Some(&stored)));
        assert!(!has_password(&secret("8", "new"), Some(&stored)));
        assert!(has_password(&secret("7", "old"), Some("7")));
        assert!(!has_password(&secret("8", "new"), Some("7")));
        assert!(!has_password(&secret("7", "old"), None));
    }
}
