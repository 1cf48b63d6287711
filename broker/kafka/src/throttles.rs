//! Below feature level 4, a cluster has one replication throttle. Kafka's three rates, also those
//! of a single broker, then stand for that one. Pure.

use ottla_model::config::{FOLLOWER_RATE, REFILL_RATE, THROTTLES};

/// Whether a setting of a single broker limits the copying of replicas.
pub fn is_limit(name: &str) -> bool {
    THROTTLES.contains(&name)
}

/// Replaces Kafka's limits by that of the cluster: by the lowest, if there are several. A value
/// that is no number is kept, to be refused.
pub fn of_cluster(set: &mut Vec<(String, String)>, unset: &mut Vec<String>) {
    let is_rate = |name: &str| name == REFILL_RATE || name == FOLLOWER_RATE;
    let rates = set.iter().filter(|(name, _)| is_rate(name));
    let lowest = rates.min_by_key(|(_, value)| value.parse::<i64>().unwrap_or(i64::MIN));
    let lowest = lowest.map(|(_, value)| (REFILL_RATE.to_owned(), value.clone()));
    let is_unset = lowest.is_none() && unset.iter().any(|name| is_rate(name));
    set.retain(|(name, _)| !is_limit(name));
    unset.retain(|name| !is_limit(name));
    set.extend(lowest);
    unset.extend(is_unset.then(|| REFILL_RATE.to_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_limits_become_that_of_the_cluster() {
        let changed = |set: &[(&str, &str)], unset: &[&str]| {
            let own = |(name, value): &(&str, &str)| (String::from(*name), String::from(*value));
            let mut set: Vec<_> = set.iter().map(own).collect();
            let mut unset: Vec<_> = unset.iter().map(|name| String::from(*name)).collect();
            of_cluster(&mut set, &mut unset);
            let set = set.iter().map(|(name, value)| format!("{name}={value}"));
            set.chain(unset).collect::<Vec<_>>().join(" ")
        };
        let (sent, other) = (REFILL_RATE, ottla_model::config::LOG_DIRS_RATE);
        let limit = |value: &str| format!("{sent}={value}");
        assert_eq!(
            changed(&[(sent, "9"), (FOLLOWER_RATE, "7")], &[]),
            limit("7")
        );
        assert_eq!(changed(&[(FOLLOWER_RATE, "x")], &[sent]), limit("x"));
        assert_eq!(changed(&[], &[sent, FOLLOWER_RATE, other]), sent);
        assert_eq!(changed(&[(other, "7")], &[other]), "");
        let kept = changed(&[("num.partitions", "2")], &["balancer.enable"]);
        assert_eq!(kept, "num.partitions=2 balancer.enable");
    }
}
