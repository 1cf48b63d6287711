//! What each listener asks of its clients, and how its console reaches the brokers.

use std::sync::Arc;

use ottla_broker::LoginPolicy;
use ottla_client::ClientConfig;
use ottla_tls::{Files, RevocationList, ServerOptions, ServerTls};

use crate::config::{ClientAuth, ClientTlsMode, Listener, ListenerSecurity, NodeConfig, Protocol};

/// The protection of one listener.
#[derive(Clone, Default)]
pub struct Protection {
    pub tls: Option<Arc<ServerTls>>,
    pub needs_tls: bool,
    pub login: LoginPolicy,
}

/// Whether a listener verifies client certificates by the cluster's CA.
fn trusts_nodes(config: &NodeConfig, own: &ListenerSecurity) -> bool {
    let both = config.security.as_ref().zip(own.tls.as_ref());
    own.client_auth != ClientAuth::None
        && both.is_some_and(|(it, tls)| it.nodes.authorities == tls.authorities)
}

impl Protection {
    /// That of a listener. `usual` is what `[security]` says.
    pub fn of(
        config: &NodeConfig,
        listener: &Listener,
        usual: &Protection,
        revoked: &Arc<RevocationList>,
    ) -> Result<Protection, String> {
        let Some(own) = &listener.security else {
            return Ok(usual.clone());
        };
        let certificates = own.client_auth.into();
        let (has_sasl, identifies_nodes) = (own.protocol.has_sasl(), trusts_nodes(config, own));
        let options = ServerOptions {
            principal_mapping: own.principal_mapping.clone(),
            prefers_http2: true,
            ignores_subjects: has_sasl,
            ignores_nodes: !identifies_nodes,
            revoked: Arc::clone(revoked),
        };
        let tls = own
            .tls
            .clone()
            .map(|files| ServerTls::load_with(files, certificates, options));
        let tls = tls
            .transpose()
            .map_err(|error| format!("the listener {}: {error}", listener.name))?;
        Ok(Protection {
            needs_tls: tls.is_some(),
            tls: tls.map(Arc::new),
            login: LoginPolicy {
                is_required: has_sasl || own.client_auth == ClientAuth::Required,
                checks_credentials: has_sasl,
                is_behind_tls: own.protocol == Protocol::SaslPlaintext,
                identifies_nodes,
                mechanisms: Some(own.mechanisms.clone()),
                users: Arc::new(own.users.clone()),
                reauthentication_ms: own.reauthentication_ms,
                ..usual.login.clone()
            },
        })
    }
}

/// The protocol that Kafka's clients use at a listener.
pub fn protocol(config: &NodeConfig, listener: &Listener) -> Protocol {
    match (&listener.security, &config.security) {
        (Some(own), _) => own.protocol,
        (None, None) => Protocol::Plaintext,
        (None, Some(usual)) if usual.client_tls == ClientTlsMode::Refused => {
            Protocol::SaslPlaintext
        }
        (None, Some(_)) => Protocol::SaslSsl,
    }
}

/// The listeners in Kafka's settings.
pub fn described(config: &NodeConfig) -> Vec<(&'static str, String)> {
    let each = |show: &dyn Fn(&Listener) -> String| {
        let shown = config
            .listeners
            .iter()
            .map(|it| format!("{}:{}", it.name, show(it)));
        shown.collect::<Vec<_>>().join(",")
    };
    vec![
        (
            "advertised.listeners",
            each(&|it| format!("//{}", it.advertise)),
        ),
        (
            "listener.security.protocol.map",
            each(&|it| protocol(config, it).name().to_owned()),
        ),
        ("listeners", each(&|it| format!("//{}", it.listen))),
    ]
}

/// How the console of a listener calls brokers: at the client port, which brokers can always reach,
/// unless a visitor would be somebody else there.
pub fn console_client(config: &NodeConfig, listener: &Listener) -> ClientConfig {
    let mut alike = config
        .listeners
        .iter()
        .filter(|it| it.security == listener.security);
    let listener = alike.next().unwrap_or(listener);
    let nodes = config.security.as_ref().map(|it| it.nodes.clone());
    let tls = match &listener.security {
        _ if !protocol(config, listener).has_tls() => None,
        Some(own) if !trusts_nodes(config, own) => own.tls.as_ref().map(|it| Files {
            // A keystore has the chain up to its CA.
            authorities: it.authorities.clone().or_else(|| it.certificate.clone()),
            ..Files::default()
        }),
        _ => nodes,
    };
    // A certificate has the name that clients use.
    let address = match tls {
        Some(_) => listener.advertise.to_string(),
        None => super::local_address(listener.listen).to_string(),
    };
    let mut client = ClientConfig::new([address]);
    client.security.tls = tls;
    client
}
