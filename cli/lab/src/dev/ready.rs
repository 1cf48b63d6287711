//! Waits until a cluster that was started can be used.

use std::time::Duration;

use ottla_client::{Client, ClientConfig};
use ottla_model::units::show_measured;
use ottla_views::health::{Finding, FindingKind, Verdict};
use ottla_views::observe::{self, Expected};
use tokio::time::{Instant, sleep};

use crate::error::timed_out;

/// How often a starting cluster is checked.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// A cluster that can be used.
#[derive(Debug)]
pub struct Ready {
    pub client: Client,
    /// Descriptions of its problems, if it is not healthy.
    pub warnings: Vec<String>,
}

/// Waits until the cluster answers and is healthy.
pub async fn wait_healthy(
    config: &ClientConfig,
    expected: Expected,
    at_most: Duration,
) -> anyhow::Result<Client> {
    let ready = wait(config, expected, at_most, |verdict, _| verdict.healthy);
    Ok(ready.await?.client)
}

/// Waits until every node serves. The cluster may still be unhealthy: a topic that fills the disk
/// or has lost its data can be deleted only while the cluster runs.
pub async fn wait_ready(
    config: &ClientConfig,
    expected: Expected,
    at_most: Duration,
) -> anyhow::Result<Ready> {
    wait(config, expected, at_most, is_ready).await
}

/// Whether all nodes serve and waiting longer does not help.
fn is_ready(verdict: &Verdict, is_late: bool) -> bool {
    let any = |holds: fn(FindingKind) -> bool| verdict.findings.iter().any(|it| holds(it.kind));
    let waits_for_nobody = !any(FindingKind::is_about_absence);
    verdict.healthy || (waits_for_nobody && (is_late || any(FindingKind::needs_a_person)))
}

async fn wait(
    config: &ClientConfig,
    expected: Expected,
    at_most: Duration,
    accepts: fn(&Verdict, bool) -> bool,
) -> anyhow::Result<Ready> {
    let text = |finding: Finding| finding.text;
    let deadline = Instant::now() + at_most;
    let mut client = None;
    loop {
        let is_late = Instant::now() >= deadline;
        let problem = match &client {
            None => {
                let config = ClientConfig {
                    request_timeout: Duration::from_secs(2),
                    ..config.clone()
                };
                match Client::connect(config).await {
                    Ok(connected) => {
                        client = Some(connected);
                        continue;
                    }
                    Err(error) => error.to_string(),
                }
            }
            Some(connected) => match observe::look(connected, expected).await {
                Ok(look) => {
                    let accepted = accepts(&look.verdict, is_late);
                    let findings = look.verdict.findings.into_iter().map(text);
                    let findings: Vec<_> = findings.collect();
                    if accepted {
                        let client = connected.clone();
                        let warnings = findings;
                        return Ok(Ready { client, warnings });
                    }
                    findings.join("; ")
                }
                Err(error) => error.to_string(),
            },
        };
        if is_late {
            let waited = show_measured(at_most);
            return Err(timed_out(format_args!(
                "the cluster did not become healthy within {waited}: {problem}"
            )));
        }
        sleep(LOOK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::ClusterView;
    use ottla_views::health::{Observed, verdict};

    use super::*;

    #[test]
    fn a_cluster_that_needs_a_person_is_ready_and_one_that_lacks_a_node_is_not() {
        let view = ClusterView {
            active_controller_id: Some(1),
            answered_by: 1,
            brokers: vec![ottla_client::v1::BrokerView {
                node_id: 1,
                ..Default::default()
            }],
            ..ClusterView::default()
        };
        let mut observed = Observed::default();
        assert!(is_ready(&verdict(&view, &observed), false));
        observed.not_led_yet = vec!["t-0".to_owned()];
        assert!(!is_ready(&verdict(&view, &observed), false));
        assert!(is_ready(&verdict(&view, &observed), true));
        observed.full_brokers = [1].into();
        assert!(is_ready(&verdict(&view, &observed), false));
        observed.expected_brokers = 2;
        assert!(!is_ready(&verdict(&view, &observed), true));
    }
}
