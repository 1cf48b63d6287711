//! Notices clients that cannot connect to the addresses that brokers advertise.
//!
//! A client connects to a broker that it was given, and then to the addresses that this one names.
//! If those are loopback addresses, a client on another machine fails although its first connection
//! succeeds.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_broker_base::Caller;

use super::Broker;

/// Whether the broker has warned of its address. It does so once.
#[derive(Debug, Default)]
pub struct AddressWarning(AtomicBool);

/// Logs a warning if a client that was just given the brokers' addresses cannot use this broker's.
pub fn check(broker: &Broker, caller: &Caller) {
    let image = broker.image.current();
    let own = image.broker(broker.config.node_id);
    let (Some(own), Some(client)) = (own, caller.address) else {
        return;
    };
    // A further listener on loopback is how ports of containers are forwarded.
    let (advertised, None) = (&own.client_endpoint, caller.listener_name()) else {
        return;
    };
    if !is_out_of_reach(&advertised.host, client) {
        return;
    }
    if !broker.address_warning.0.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            %client,
            advertised = %format_args!("{}:{}", advertised.host, advertised.port),
            "a client on another machine was given an address that only this machine can reach; \
             set advertise.client, unless the port is forwarded"
        );
    }
}

/// Whether the host is this machine only, and the client is elsewhere.
fn is_out_of_reach(host: &str, client: IpAddr) -> bool {
    let address = host.parse::<IpAddr>();
    let is_local = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
    is_local && !client.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_addresses_are_for_clients_on_this_machine() {
        let elsewhere = "10.0.0.7".parse().unwrap();
        for host in ["localhost", "127.0.0.1", "::1"] {
            assert!(is_out_of_reach(host, elsewhere), "{host}");
            for here in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
                assert!(!is_out_of_reach(host, here.parse().unwrap()), "{host}");
            }
        }
        for host in ["broker-1", "10.0.0.1", "localhost.example"] {
            assert!(!is_out_of_reach(host, elsewhere), "{host}");
        }
    }
}
