//! The public keys with which tokens are checked: from a file, or from the issuer's address.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_auth::{KeySet, TokenRules};
use ottla_model::Backoff;
use ottla_shell::env::spawn_blocking;
use ottla_shell::error_chain;
use ottla_tls::{ClientTls, Files};
use tokio::runtime::Builder;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::config::TokensSection;

/// How long the issuer may take to answer.
const PATIENCE: Duration = Duration::from_secs(10);
/// The most bytes that are read of an answer.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// Anybody can send tokens with unknown keys. They cause at most one fetch in this time.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(5);
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// Fetches the keys for ever: regularly, after a failure, and when a token has an unknown key.
pub async fn refresh(
    fetch: impl FnOnce() -> Result<TokenRules, String> + Clone + Send + 'static,
    current: &ArcSwap<TokenRules>,
    unknown_key: &Notify,
) {
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    loop {
        let fetched = spawn_blocking(fetch.clone()).await;
        match fetched.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(rules) => {
                if **current.load() != rules || backoff.attempts() > 0 {
                    tracing::info!("fetched the JWKS of the token issuer");
                    current.store(Arc::new(rules));
                }
                backoff.on_success();
                sleep(REFRESH_INTERVAL_MIN).await;
                let rest = REFRESH_INTERVAL - REFRESH_INTERVAL_MIN;
                let _ = timeout(rest, unknown_key.notified()).await;
            }
            Err(error) => {
                if backoff.attempts() == 0 {
                    tracing::warn!(%error, "cannot fetch the JWKS of the token issuer; retrying");
                }
                sleep(backoff.on_failure()).await;
            }
        }
    }
}

/// Whether the keys come over the network, so that they are not asked for often.
pub fn is_remote(section: &TokensSection) -> bool {
    section.keys.starts_with("https://") || section.keys.starts_with("http://")
}

/// Which tokens are accepted before the keys are known: none.
pub fn none_yet(section: &TokensSection) -> TokenRules {
    rules(section, KeySet::default())
}

/// Reads the keys. Blocks. `authorities` are trusted in addition to those of the operating system.
pub fn read(section: &TokensSection, authorities: Option<&Path>) -> Result<TokenRules, String> {
    let text = match is_remote(section) {
        true => fetch(&section.keys, authorities),
        false => ottla_text::read(&section.keys).map_err(|error| error.to_string()),
    };
    let keys = text.and_then(|text| KeySet::parse(&text).map_err(|error| error.to_string()));
    let keys = keys.map_err(|error| {
        let from = &section.keys;
        format!("cannot use {from} (security.tokens.keys): {error}")
    })?;
    Ok(rules(section, keys))
}

fn rules(section: &TokensSection, keys: KeySet) -> TokenRules {
    TokenRules {
        audiences: section.audiences.clone(),
        user_claim: section.user_claim.clone(),
        ..TokenRules::new(&section.issuer, "", keys)
    }
}

/// Blocks on a runtime of its own, so it must not be called from a task.
fn fetch(address: &str, authorities: Option<&Path>) -> Result<String, String> {
    let own = authorities.map(Path::to_owned);
    let files = Files {
        certificate: None,
        key: None,
        authorities: ottla_tls::public_authorities().or(own.clone()),
    };
    let tls = ClientTls::load_trusting(files, own, Default::default())
        .map_err(|error| error.to_string())?;
    let mut tls = (*tls.config()).clone();
    tls.alpn_protocols.clear();
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .https_only(address.starts_with("https://"))
        .user_agent(concat!("ottla/", env!("CARGO_PKG_VERSION")))
        .timeout(PATIENCE);
    let fetching = async {
        let response = client.build()?.get(address).send().await?;
        let (mut response, mut body) = (response.error_for_status()?, Vec::new());
        while body.len() < ANSWER_BYTES_MAX
            && let Some(chunk) = response.chunk().await?
        {
            body.extend_from_slice(&chunk);
        }
        Ok::<_, reqwest::Error>(body)
    };
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let body = runtime.block_on(fetching);
    // A lookup of the issuer's name may still hang.
    runtime.shutdown_background();
    let body = body.map_err(|error| error_chain(&error))?;
    String::from_utf8(body).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::thread;

    use ottla_tls::issue::{Folder, Validity};
    use ottla_tls::{ClientCertificates, ServerTls};
    use rustls::{ServerConnection, StreamOwned};

    use super::*;

    /// The public key of RFC 8037, appendix A.
    const KEYS: &str = r#"{"keys": [{"kty": "OKP", "crv": "Ed25519",
        "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

    /// Serves the keys to one client.
    fn issuer(files: Files) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let tls = ServerTls::load(files, ClientCertificates::Ignored).unwrap();
        thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            let session = ServerConnection::new(tls.config()).unwrap();
            let mut stream = StreamOwned::new(session, stream);
            let mut said = [0; 1024];
            // A client that does not trust the issuer sends nothing.
            if stream.read(&mut said).is_ok() {
                let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", KEYS.len());
                stream.write_all((head + KEYS).as_bytes()).unwrap();
                stream.conn.send_close_notify();
                stream.flush().unwrap();
            }
        });
        format!("https://127.0.0.1:{port}/keys")
    }

    #[test]
    fn keys_come_from_an_issuer_that_an_authority_vouches_for() {
        let folder = tempfile::tempdir().unwrap();
        let made = |name: &str| {
            let path = folder.path().join(name);
            let validity = Validity::from_now(1);
            let certs = Folder::new(&path, false);
            certs.init(validity).unwrap();
            let hosts = ["127.0.0.1".parse().unwrap()];
            certs.node(1, &hosts, validity).unwrap();
            path
        };
        let (trusted, foreign) = (made("trusted"), made("foreign"));
        let files = Files {
            certificate: Some(trusted.join("node-1/node.crt")),
            key: Some(trusted.join("node-1/node.key")),
            authorities: None,
        };
        let section = |keys| TokensSection {
            keys,
            issuer: "https://issuer.example".to_owned(),
            audiences: vec!["ottla".to_owned()],
            user_claim: "sub".to_owned(),
        };

        let remote = section(issuer(files.clone()));
        let rules = read(&remote, Some(&trusted.join("ca.crt"))).unwrap();
        let file = folder.path().join("keys.json");
        fs::write(&file, KEYS).unwrap();
        let local = section(file.display().to_string());
        assert_eq!(rules, read(&local, None).unwrap());
        assert_ne!(rules, none_yet(&remote));

        let remote = section(issuer(files));
        let refused = read(&remote, Some(&foreign.join("ca.crt"))).unwrap_err();
        assert!(refused.contains("security.tokens.keys"), "{refused}");
    }

    #[tokio::test(start_paused = true)]
    async fn keys_are_fetched_after_a_failure_and_for_an_unknown_key() {
        let rules = |keys| TokenRules::new("issuer", "ottla", keys);
        let (current, unknown_key) = (
            ArcSwap::from_pointee(rules(KeySet::default())),
            Notify::new(),
        );
        let began = tokio::time::Instant::now();
        let (sender, times) = std::sync::mpsc::channel();
        let fetch = move || {
            let ms = began.elapsed().as_millis();
            sender.send(ms).unwrap();
            let keys = KeySet::parse(if ms < 300 { "" } else { KEYS });
            keys.map(rules).map_err(|error| error.to_string())
        };
        let clients = async {
            for seconds in [60, 1, 1] {
                sleep(Duration::from_secs(seconds)).await;
                unknown_key.notify_one();
            }
        };
        let refreshing = refresh(fetch, &current, &unknown_key);
        let _ = tokio::join!(timeout(Duration::from_secs(400), refreshing), clients);
        let times: Vec<_> = times.try_iter().collect();
        assert_eq!(times, [0, 100, 300, 60_000, 65_000, 365_000]);
        assert_eq!(current.load().keys, KeySet::parse(KEYS).unwrap());
    }
}
