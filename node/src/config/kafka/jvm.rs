//! The options of the JVM that mean something without one.

use std::net::{SocketAddr, ToSocketAddrs as _};

use super::Translation;
use super::settings::text_of;

pub(super) const USE: &str = "only its JAAS file and the port of the JMX exporter";

impl Translation {
    /// What follows a prefix in the options that begin with it, each with its variable. The last
    /// one takes precedence.
    pub(super) fn jvm_options(&self, prefix: &str) -> Vec<(&'static str, String)> {
        let options = ["extra.args", "jmx.opts", "opts"]
            .into_iter()
            .flat_map(|variable| {
                let words = self
                    .settings
                    .peek(variable)
                    .unwrap_or_default()
                    .split_whitespace();
                words.filter_map(move |it| {
                    Some((
                        variable,
                        it.trim_matches(['"', '\''])
                            .strip_prefix(prefix)?
                            .to_owned(),
                    ))
                })
            });
        options.collect()
    }

    /// The address in `-javaagent:jmx_prometheus_javaagent.jar=[HOST:]PORT:RULES`.
    pub(super) fn exporter(&mut self) -> Option<SocketAddr> {
        let agents = self.jvm_options("-javaagent:");
        let (variable, argument) = agents.iter().find_map(|(variable, agent)| {
            let (jar, argument) = agent.split_once('=')?;
            ["jmx", "prometheus"]
                .iter()
                .any(|it| jar.contains(it))
                .then_some((*variable, argument))
        })?;
        let (address, rules) = argument.rsplit_once(':')?;
        let is_protection = |line: &str| {
            line.starts_with(' ') && ["authentication:", "ssl:"].contains(&line.trim())
        };
        if text_of(rules).is_ok_and(|it| it.lines().any(is_protection)) {
            self.warnings.push(format!(
                "the port of the JMX exporter stays closed, because {rules} asks for a login or \
                 TLS; scrape /metrics/kafka on a listener"
            ));
            return None;
        }
        let any = if self.has_ipv6 { "[::]" } else { "0.0.0.0" };
        let address = if address.contains(':') {
            address.to_owned()
        } else {
            format!("{any}:{address}")
        };
        let address = address
            .to_socket_addrs()
            .ok()?
            .min_by_key(SocketAddr::is_ipv6)?;
        self.settings.take(variable, USE);
        Some(address)
    }
}
