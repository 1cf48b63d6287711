//! Connects commands to a cluster.

use std::path::Path;
use std::time::Duration;

use ottla_client::v1::{ClusterView, ControllerView};
use ottla_client::{Client, ClientConfig, ClientError, FailedAttempt};
use ottla_model::ErrorCode;
use ottla_proto::convert::endpoint_text;

use crate::args::{ConnectArgs, RequestArgs};
use crate::client_file::ClientSettings;
use crate::exit::{CommandError, CommandResult, Exit};

/// The environment variable with the password of the client configuration's user.
const PASSWORD: &str = "OTTLA_PASSWORD";
/// How long a broker may take to list the controllers after none of them answered.
const CONTROLLERS_PATIENCE: Duration = Duration::from_secs(2);

/// Reads a client configuration.
pub fn client_settings(file: &Path) -> CommandResult<ClientSettings> {
    let password = std::env::var(PASSWORD).ok().filter(|it| !it.is_empty());
    ClientSettings::load(file, password).map_err(|error| CommandError::new(Exit::Usage, error))
}

/// How to reach the cluster. The command line takes precedence over the client configuration.
fn config(args: &ConnectArgs, timeout: Duration) -> CommandResult<ClientConfig> {
    let settings = args.client_config.as_deref().map(client_settings);
    let settings = settings.transpose()?.unwrap_or_default();
    let defaults = ClientConfig::default();
    let named = [&args.bootstrap, &settings.bootstrap, &defaults.bootstrap];
    let bootstrap = named
        .into_iter()
        .find(|addresses| addresses.iter().any(|it| !it.is_empty()));
    Ok(ClientConfig {
        bootstrap: bootstrap.cloned().unwrap_or_default(),
        client_id: concat!("ottla/", env!("CARGO_PKG_VERSION")).to_owned(),
        request_timeout: timeout,
        security: settings.security,
        ..defaults
    })
}

/// Connects to the cluster. `timeout` applies to each later call.
pub async fn connect(args: &ConnectArgs, timeout: Duration) -> CommandResult<Client> {
    let config = config(args, timeout)?;
    Client::connect(config.clone()).await.map_err(|error| {
        let advice = match &error {
            ClientError::Bootstrap { tried } => advice(tried, &config),
            _ => None,
        };
        let error = CommandError::from(error);
        match advice {
            Some(advice) => error.advised(advice),
            None => error,
        }
    })
}

/// Fails if the topic does not exist, as writing a record to it would.
pub async fn check_topic(client: &Client, topic: &str) -> CommandResult {
    if client.cluster().topic(topic).is_none() {
        client.admin().describe_topic(topic).await?;
    }
    Ok(())
}

/// Whether all addresses are on this machine.
fn is_here(bootstrap: &[String]) -> bool {
    let local = ["127.", "localhost", "[::1]"];
    let is_here = |address: &String| local.iter().any(|start| address.starts_with(start));
    bootstrap.iter().all(is_here)
}

/// Whether no broker answered at any address. One that answers gives an error code, and one that
/// refuses a certificate is there, too.
fn found_nobody(tried: &[FailedAttempt]) -> bool {
    let is_code = |text: &str| text.bytes().all(|it| it.is_ascii_uppercase() || it == b'_');
    let answered = |reason: &str| {
        reason
            .split_once(": ")
            .is_some_and(|(code, _)| is_code(code))
            || ["certificate", "encrypt"]
                .iter()
                .any(|it| reason.contains(it))
    };
    !tried.iter().any(|it| answered(&it.reason))
}

/// What to do after no address could be used.
fn advice(tried: &[FailedAttempt], config: &ClientConfig) -> Option<&'static str> {
    let refusal = ErrorCode::SaslAuthenticationFailed.to_string();
    let has = |part: &str| tried.iter().any(|it| it.reason.contains(part));
    let is_encrypted = config.security.tls.is_some();
    if has(&refusal) && config.security.credentials.is_some() {
        return Some("check the user and the password, or the token");
    }
    if has(&refusal) || (!is_encrypted && has("without encryption")) {
        return Some(
            "name a client configuration that says who you are with --client-config FILE or \
             OTTLA_CLIENT_CONFIG",
        );
    }
    match (found_nobody(tried), is_here(&config.bootstrap)) {
        (true, true) => Some(
            "name brokers that run with --bootstrap HOST:PORT or OTTLA_BOOTSTRAP, or start a \
             cluster here with `ottla dev`",
        ),
        (true, false) => {
            Some("start the brokers, or name others with --bootstrap HOST:PORT or OTTLA_BOOTSTRAP")
        }
        (false, _) => None,
    }
}

/// Connects for a command that sends a request and prints the answer.
pub async fn open(args: &RequestArgs) -> CommandResult<Client> {
    connect(&args.connect, args.timeout).await
}

/// Turns a refusal into the command's error. If no controller answered, the broker names only the
/// last one that it asked, so this adds the list of all controllers.
pub async fn refused(client: &Client, error: ClientError) -> CommandError {
    let nobody_answered = error.code() == Some(ErrorCode::NoControllerQuorum);
    let error = CommandError::from(error);
    if !nobody_answered {
        return error;
    }
    let admin = client.admin();
    let looking = tokio::time::timeout(CONTROLLERS_PATIENCE, admin.describe_cluster());
    match looking.await {
        Ok(Ok(view)) if !view.controllers.is_empty() => error.advised(controllers(&view)),
        _ => error,
    }
}

fn controllers(view: &ClusterView) -> String {
    let one = |controller: &ControllerView| match &controller.internal_endpoint {
        Some(endpoint) => format!("{} ({})", controller.node_id, endpoint_text(endpoint)),
        None => controller.node_id.to_string(),
    };
    let all: Vec<String> = view.controllers.iter().map(one).collect();
    format!("the controllers are {}", all.join(", "))
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::Endpoint;

    use super::*;

    #[test]
    fn what_to_do_depends_on_why_nobody_could_be_used() {
        let advice = |reason: &str, bootstrap: &str| {
            let endpoint = bootstrap.to_owned();
            let reason = reason.to_owned();
            let tried = [FailedAttempt { endpoint, reason }];
            advice(&tried, &ClientConfig::new([bootstrap])).unwrap_or_default()
        };
        let here = "127.0.0.1:9092";
        assert!(advice("nothing listens there", here).contains("`ottla dev`"));
        assert!(advice("nothing listens there", "b1:9092").starts_with("start the brokers"));
        for closed in [
            "it does not speak gRPC without encryption",
            "SASL_AUTHENTICATION_FAILED: authentication failed",
        ] {
            assert!(advice(closed, here).contains("--client-config"), "{closed}");
        }
        for there in ["NODE_STARTING: wait", "its certificate has expired"] {
            assert_eq!(advice(there, here), "", "{there}");
        }
    }

    #[test]
    fn whoever_has_sent_a_password_is_told_to_check_the_password() {
        let mut config = ClientConfig::new(["b1:9092"]);
        config.security.credentials = Some(ottla_client::Credentials::Password {
            user: "shop".to_owned(),
            password: "wrong".to_owned(),
        });
        let tried = [FailedAttempt {
            endpoint: "b1:9092".to_owned(),
            reason: "SASL_AUTHENTICATION_FAILED: authentication failed".to_owned(),
        }];
        let advice = advice(&tried, &config).unwrap();
        assert!(advice.contains("password"), "{advice}");
    }

    #[test]
    fn every_controller_is_named_with_its_address() {
        let controller = |node_id| ControllerView {
            node_id,
            internal_endpoint: Some(Endpoint {
                host: "c".to_owned(),
                port: 9090 + node_id as u32,
            }),
        };
        let view = ClusterView {
            controllers: vec![controller(1), controller(2), controller(3)],
            ..ClusterView::default()
        };
        let said = "the controllers are 1 (c:9091), 2 (c:9092), 3 (c:9093)";
        assert_eq!(controllers(&view), said);
    }
}
