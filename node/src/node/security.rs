//! A node's certificates, and what its ports ask of those who connect. New files are used without a
//! restart.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_access::Policy;
use ottla_auth::TokenRules;
use ottla_broker::{CertificateExpiries, LoginPolicy};
use ottla_model::NodeId;
use ottla_shell::Dialer;
use ottla_shell::env::spawn_blocking;
use ottla_tls::{
    ClientCertificates, Files, NodeRef, NodeTls, RevocationList, ServerOptions, ServerTls, TlsError,
};
use tokio::time::sleep;

use super::links::Links;
use super::listeners::Protection;
use super::{Port, certificates, tokens};
use crate::config::{ClientTlsMode, NodeConfig, SecurityMode, SecuritySettings, TokensSection};

/// How often the files are compared with those in use.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// The warnings come in each so many of these rounds.
const EXPIRY_ROUNDS: u64 = 3_600 / 5;

/// Everything that a closed node checks others with.
#[derive(Default)]
pub struct Security {
    closed: Option<Closed>,
    pub links: Option<Arc<Links>>,
    /// The issuer of tokens, and a further CA for its address.
    issuer: Option<(TokensSection, Option<PathBuf>)>,
    revoked: Arc<RevocationList>,
    pub dialer: Dialer,
    pub policy: Policy,
    /// What `[security]` asks of clients.
    pub login: LoginPolicy,
    /// In the order of the configuration's listeners.
    pub listeners: Vec<Protection>,
    pub expiries: CertificateExpiries,
}

struct Closed {
    clients: Arc<ServerTls>,
    nodes: Arc<ServerTls>,
    dialing: Arc<NodeTls>,
    settings: SecuritySettings,
}

impl Security {
    /// Reads the files that the configuration names.
    pub fn load(config: &NodeConfig) -> Result<Security, String> {
        let revoked =
            RevocationList::load(config.crl.clone()).map_err(|it| format!("tls.crl: {it}"))?;
        let mut security = Security::of_section(config, revoked)?;
        security.login.request_bytes_max = config.limits.sasl_max_receive_bytes;
        security.policy = config.acl_policy();
        if let Some(settings) = config.links() {
            let links = Arc::new(Links::load(config, settings, &security.revoked)?);
            security.dialer = Dialer::of_links(Arc::clone(&links) as _);
            security.links = Some(links);
        }
        security.issuer = issuer(config);
        if let Some((section, _)) = &security.issuer {
            security.login.tokens = Some(Arc::new(ArcSwap::from_pointee(first_tokens(section)?)));
        }
        let mode = config.security.as_ref().map(|it| it.client_tls);
        let tls = security.closed.as_ref().map(|it| Arc::clone(&it.clients));
        let usual = Protection {
            tls: tls.filter(|_| mode != Some(ClientTlsMode::Refused)),
            needs_tls: mode == Some(ClientTlsMode::Required),
            login: security.login.clone(),
        };
        let listeners = config
            .listeners
            .iter()
            .map(|it| Protection::of(config, it, &usual, &security.revoked));
        security.listeners = listeners.collect::<Result<_, _>>()?;
        security.note_expiries();
        Ok(security)
    }

    fn of_section(config: &NodeConfig, revoked: Arc<RevocationList>) -> Result<Security, String> {
        let Some(settings) = config.security.clone() else {
            return Ok(Security {
                revoked,
                ..Security::default()
            });
        };
        let failed = |error: TlsError| format!("[security]: {error}");
        let is_closed = settings.mode == SecurityMode::Closed;
        let dialing = Arc::new(NodeTls::load(settings.nodes.clone()).map_err(failed)?);
        check_own(&settings, dialing.own(), config.id)?;
        let server = |files: &Files, prefers_http2| {
            let options = ServerOptions {
                principal_mapping: settings.principal_mapping.clone(),
                prefers_http2,
                revoked: Arc::clone(&revoked),
                ..ServerOptions::default()
            };
            ServerTls::load_with(files.clone(), ClientCertificates::Accepted, options)
        };
        let nodes = server(&settings.nodes, false).map_err(failed)?;
        let clients = server(&settings.clients, true).map_err(failed)?;

        Ok(Security {
            dialer: Dialer::encrypted(Arc::clone(&dialing), is_closed, Arc::clone(&revoked)),
            revoked,
            policy: settings.policy.clone(),
            login: LoginPolicy {
                is_required: !settings.anonymous_clients,
                checks_credentials: true,
                identifies_nodes: settings.client_tls != ClientTlsMode::Refused,
                is_behind_tls: settings.client_tls == ClientTlsMode::Refused,

                ..LoginPolicy::default()
            },
            listeners: Vec::new(),
            links: None,
            issuer: None,
            expiries: CertificateExpiries::default(),
            closed: Some(Closed {
                clients: Arc::new(clients),
                nodes: Arc::new(nodes),
                dialing,
                settings,
            }),
        })
    }

    /// Why other nodes will refuse this one's certificate.
    pub fn certificate_error(&self) -> Option<String> {
        let files = &self.closed.as_ref()?.settings.nodes;
        if files
            .certificate
            .as_ref()
            .is_some_and(|it| self.revoked.revokes(it))
        {
            return Some(
                "security.certificate: tls.crl revokes this node's own certificate".to_owned(),
            );
        }
        let error = ottla_tls::verify_node(files).err()?;
        Some(format!("security.certificate: {error}"))
    }

    /// Why the console will refuse the certificate for clients.
    pub fn console_error(&self) -> Option<String> {
        let settings = &self.closed.as_ref()?.settings;
        let verified = ottla_tls::verify_server(&settings.clients, console_ca(settings).as_ref());
        let error = verified
            .err()
            .filter(|_| settings.clients != settings.nodes)?;
        Some(format!(
            "the console cannot call this broker: {error}. Name a private CA in \
             security.client_certificate_ca, not in security.authorities"
        ))
    }

    /// Why clients will refuse the certificate of `[security]` at an advertised address.
    pub fn host_name_warning(&self, config: &NodeConfig) -> Option<String> {
        let closed = self.closed.as_ref().filter(|_| config.roles.broker)?;
        let file = closed.settings.clients.certificate.as_ref()?;
        let host = std::iter::zip(&config.listeners, &self.listeners)
            .filter(|(_, own)| own.tls.iter().any(|it| Arc::ptr_eq(it, &closed.clients)))
            .map(|(listener, _)| listener.advertise.host())
            .find(|host| ottla_tls::is_valid_for_host(file, host) == Some(false))?;
        Some(format!(
            "the certificate {} is not valid for the advertised host {host}, so clients that \
             verify host names will refuse this broker",
            file.display()
        ))
    }

    /// Warns of a node that is not closed, and of certificates that will be refused.
    pub fn warn(&self) {
        if let Some(error) = self.certificate_error().or_else(|| self.console_error()) {
            tracing::warn!("{error}");
        }
        if let Some(links) = self.links.as_ref().filter(|it| it.is_secured) {
            return links.warn_of_gaps();
        }
        let is_guarded =
            self.policy.is_closed || self.listeners.iter().any(|it| it.login.is_required);
        match &self.closed {
            None if is_guarded => tracing::warn!(
                "this node has no [security] section: everybody who reaches its internal port may \
                 do everything"
            ),
            None => tracing::warn!(
                target: "ottla_node::node::security::unsecured",
                "this node has no [security] section: everybody who reaches its ports may do \
                 everything"
            ),
            Some(closed) if closed.settings.mode == SecurityMode::Transition => tracing::warn!(
                "security.mode is \"transition\": nobody has to authenticate, and what the ACLs \
                 deny is logged and allowed"
            ),
            Some(_) => {}
        }
    }

    /// Whether only known clients are served.
    pub fn is_closed(&self) -> bool {
        self.login.is_required
    }

    /// The port for nodes: only they may use it.
    pub(super) fn of_nodes(&self, mut port: Port) -> Port {
        if let Some(closed) = &self.closed {
            let is_closed = closed.settings.mode == SecurityMode::Closed;
            port.purpose.tls = Some(Arc::clone(&closed.nodes));
            port.purpose.needs_tls = is_closed;
            port.purpose.needs_node = is_closed;
        }
        port
    }

    /// Uses new files soon after they are written. Ends with the runtime.
    pub async fn follow_files(self: Arc<Self>) {
        if self.closed.is_none()
            && self.links.is_none()
            && self.listeners.iter().all(|it| it.tls.is_none())
        {
            return;
        }
        let mut last = String::new();
        for round in 0..=u64::MAX {
            if round.is_multiple_of(EXPIRY_ROUNDS) {
                for warning in certificates::warnings(&self.expiries) {
                    tracing::warn!("{warning}");
                }
            }
            let here = Arc::clone(&self);
            let reloading = spawn_blocking(move || {
                let reloaded = here.reload();
                if reloaded != Ok(false) {
                    here.note_expiries();
                }
                reloaded
            });
            match reloading
                .await
                .unwrap_or_else(|error| Err(error.to_string()))
            {
                Ok(false) => {}
                Ok(true) => {
                    tracing::info!("new certificates or keys are in use");
                    last.clear();
                }
                // Files are replaced one by one, so that they may not fit for a moment.
                Err(error) if error != last => {
                    tracing::warn!(
                        %error,
                        "cannot use the new certificates or keys; those before stay in use"
                    );
                    last = error;
                }
                Err(_) => {}
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Keeps the keys that come from an issuer's address up to date. Ends with the runtime.
    pub async fn follow_issuer(self: Arc<Self>) {
        if let (Some((section, ca)), Some(current)) = (self.issuer.clone(), &self.login.tokens)
            && tokens::is_remote(&section)
        {
            let fetch = move || tokens::read(&section, ca.as_deref());
            tokens::refresh(fetch, current, &self.login.unknown_key).await;
        }
    }

    fn listener_tls(&self) -> impl Iterator<Item = &Arc<ServerTls>> {
        let of_links = self.links.iter().flat_map(|it| it.server_tls());
        self.listeners
            .iter()
            .filter_map(|it| it.tls.as_ref())
            .chain(of_links)
    }

    fn note_expiries(&self) {
        let of_listeners = self.listener_tls();
        let of_nodes = self.closed.iter().map(|it| &it.nodes);
        let mut all: Vec<_> = (of_listeners.chain(of_nodes).flat_map(|it| it.expiries())).collect();
        // Of several CAs in one file, the first that expires stays in the map.
        all.sort_by_key(|(_, at)| std::cmp::Reverse(*at));
        let mut by_file = std::collections::BTreeMap::new();
        by_file.extend(all);
        self.expiries.send_replace(by_file);
    }

    /// Compares all files with what is in use. A broken CRL and a broken certificate do not keep
    /// each other from being used.
    fn reload(&self) -> Result<bool, String> {
        let (revoked, others) = (self.revoked.reload(), self.reload_certificates());
        if let Ok(true) = revoked {
            tracing::info!("a new certificate revocation list is in use");
        }
        revoked.map_err(|it| format!("tls.crl: {it}")).and(others)
    }

    fn reload_certificates(&self) -> Result<bool, String> {
        let mut is_new = false;
        for tls in self.links.iter().flat_map(|it| it.client_tls()) {
            is_new |= tls.reload().map_err(|error| error.to_string())?;
        }
        for tls in self.listener_tls() {
            is_new |= tls.reload().map_err(|error| error.to_string())?;
        }
        if let Some(closed) = &self.closed {
            is_new |= closed.reload()?;
        }
        let (Some(tokens), Some((section, _))) = (&self.login.tokens, &self.issuer) else {
            return Ok(is_new);
        };
        if tokens::is_remote(section) {
            return Ok(is_new);
        }
        let rules = tokens::read(section, None)?;
        let is_other = **tokens.load() != rules;
        if is_other {
            tokens.store(Arc::new(rules));
        }
        Ok(is_new || is_other)
    }
}

fn issuer(config: &NodeConfig) -> Option<(TokensSection, Option<PathBuf>)> {
    let own = config
        .security
        .as_ref()
        .and_then(|it| Some((it.tokens.clone()?, it.nodes.authorities.clone())));
    let truststore = config
        .listeners
        .iter()
        .find_map(|it| it.security.as_ref()?.tls.as_ref()?.authorities.clone());
    own.or_else(|| Some((config.kafka.as_ref()?.tokens.clone()?, truststore)))
}

/// The keys of tokens at the start. Those that the issuer has to send come later, so that a node
/// also starts while the issuer is down.
fn first_tokens(section: &TokensSection) -> Result<TokenRules, String> {
    match tokens::is_remote(section) {
        true => Ok(tokens::none_yet(section)),
        false => tokens::read(section, None),
    }
}

impl Closed {
    fn reload(&self) -> Result<bool, String> {
        let reloaded = [
            self.clients.reload(),
            self.nodes.reload(),
            self.dialing.reload(),
        ];
        let mut is_new = false;
        for reloaded in reloaded {
            is_new |= reloaded.map_err(|error| error.to_string())?;
        }
        Ok(is_new)
    }
}

/// The CAs that the console trusts for the client ports of brokers, besides the cluster's.
pub fn console_ca(settings: &SecuritySettings) -> Option<PathBuf> {
    let system = || ottla_tls::public_authorities().filter(|_| settings.clients != settings.nodes);
    settings.client_certificate_ca.clone().or_else(system)
}

/// Refuses a certificate that other nodes would not accept.
fn check_own(settings: &SecuritySettings, own: Option<NodeRef>, id: NodeId) -> Result<(), String> {
    let this = NodeRef(id.0);
    if own == Some(this) {
        return Ok(());
    }
    let file = settings.nodes.certificate.clone().unwrap_or_default();
    let file = file.display();
    let is = match own {
        Some(NodeRef(other)) => format!("is the certificate of node {other}"),
        None => "names no node".to_owned(),
    };
    Err(format!(
        "{file} (security.certificate) {is}; this is node {id}, whose certificate needs the URI {} \
         among its alternative names",
        this.uri()
    ))
}
