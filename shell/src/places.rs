//! Counts the open connections of ports, in all and by address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The name of a listener for clients. `None` stands for the client port, and for the internal one.
pub type ListenerName = Option<Arc<str>>;

/// The open connections of the ports that share a limit.
#[derive(Clone, Default)]
pub struct Places(Arc<Mutex<Open>>);

#[derive(Default)]
struct Open {
    all: usize,
    /// Up to when the limit of new connections is used up.
    paced_until: Option<Instant>,
    by_address: HashMap<IpAddr, usize>,
}

/// The limit that a connection would exceed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Exceeded {
    All,
    OfAddress,
}

/// One place among the open connections. Dropping it releases the place.
pub struct Place {
    places: Places,
    address: IpAddr,
    pub(crate) listener: ListenerName,
}

impl Places {
    /// How long a new connection waits, so that only so many are served a second. A second's worth
    /// may come at once. `None` if the wait would be too long.
    pub(crate) fn pace(&self, per_second: u32, now: Instant) -> Option<Duration> {
        const BURST: Duration = Duration::from_secs(1);
        const WAIT_MAX: Duration = Duration::from_secs(10);
        let mut open = self.0.lock();
        let until = open.paced_until.map_or(now, |it| it.max(now)) + BURST / per_second.max(1);
        let wait = Some((until - now).saturating_sub(BURST)).filter(|it| *it <= WAIT_MAX)?;
        open.paced_until = Some(until);
        Some(wait)
    }

    pub(crate) fn take(
        &self,
        listener: ListenerName,
        address: IpAddr,
        most: usize,
        most_of_address: usize,
    ) -> Result<Place, Exceeded> {
        let mut open = self.0.lock();
        let of_address = open.by_address.get(&address).copied().unwrap_or(0);
        if of_address >= most_of_address {
            return Err(Exceeded::OfAddress);
        }
        if open.all >= most {
            return Err(Exceeded::All);
        }
        open.all += 1;
        open.by_address.insert(address, of_address + 1);
        Ok(Place {
            places: self.clone(),
            address,
            listener,
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut open = self.places.0.lock();
        open.all -= 1;
        if let Some(count @ 2..) = open.by_address.remove(&self.address) {
            open.by_address.insert(self.address, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_taken_as_long_as_its_connection_lives() {
        let places = Places::default();
        let take = |host| places.take(None, IpAddr::from([10, 0, 0, host]), 3, 2);
        let (first, second) = (take(1).unwrap(), take(1).unwrap());
        assert_eq!(take(1).err(), Some(Exceeded::OfAddress));
        let third = take(2).unwrap();
        assert_eq!(take(3).err(), Some(Exceeded::All));
        drop(first);
        drop((take(1).unwrap(), second, third));
        assert!(places.0.lock().by_address.is_empty());
    }

    #[test]
    fn new_connections_wait_after_a_burst_and_not_for_ever() {
        let (places, now) = (Places::default(), Instant::now());
        let waits = std::iter::from_fn(|| places.pace(2, now)).map(|it| it.as_millis());
        let waits = Vec::from_iter(waits);
        assert_eq!(
            (&waits[..4], waits.last()),
            (&[0, 0, 500, 1_000][..], Some(&10_000))
        );
    }
}
