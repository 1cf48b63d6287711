//! The network: TCP between hosts `10.0.0.N`. Bytes arrive in order or not at all. A link that is
//! cut holds them back, as retransmission does; a host that has restarted answers with a reset.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use ottla_log::SimDisk;
use parking_lot::{Mutex, MutexGuard};

use super::dice::{self, Delay};
use super::{os, trace};

/// The last byte of an address.
pub type Host = u8;

/// One direction between two hosts, or the sum of the faults that it has.
#[derive(Debug, Clone, Copy, Default)]
pub struct Impairment {
    pub is_cut: bool,
    pub delay_ms: u64,
    /// For each connection.
    pub bytes_per_ms: Option<usize>,
}

#[derive(Debug, Clone)]
pub struct Net(Arc<Mutex<State>>);

#[derive(Debug)]
pub struct State {
    pub latency: Delay,
    /// The most bytes that a connection buffers in one direction.
    pub window: usize,
    /// By the number of the fault, with the links that it concerns.
    impairments: BTreeMap<u64, (Vec<(Host, Host)>, Impairment)>,
    pub without_power: BTreeSet<Host>,
    pub ports: BTreeMap<(Host, u16), Port>,
    /// The peer of an end has its number with the last bit flipped.
    pub ends: BTreeMap<u64, End>,
    /// The ends that have something to deliver.
    sending: BTreeSet<u64>,
    next_number: u64,
}

#[derive(Debug)]
pub struct Port {
    pub process: u64,
    pub backlog: VecDeque<u64>,
    pub acceptor: Option<Waker>,
}

/// One end of a connection.
#[derive(Debug, Default)]
pub struct End {
    pub host: Host,
    pub peer_host: Host,
    pub process: u64,
    pub is_closed: bool,
    outgoing: VecDeque<(u64, Segment)>,
    pub outgoing_bytes: usize,
    pub incoming: VecDeque<u8>,
    pub got_fin: bool,
    pub got_reset: bool,
    pub reader: Option<Waker>,
    pub writer: Option<Waker>,
}

#[derive(Debug, Hash)]
pub enum Segment {
    Data(Bytes),
    Fin,
    Reset,
}

/// The network as one process sees it.
#[derive(Debug, Clone)]
pub struct Interface {
    pub net: Net,
    pub host: Host,
    pub process: u64,
    /// Once it has lost power, in the middle of a step, nothing more is sent.
    pub disk: SimDisk,
}

pub fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

impl Net {
    pub fn new(latency: Delay, window: usize) -> Net {
        Net(Arc::new(Mutex::new(State {
            latency,
            window,
            impairments: BTreeMap::new(),
            without_power: BTreeSet::new(),
            ports: BTreeMap::new(),
            ends: BTreeMap::new(),
            sending: BTreeSet::new(),
            next_number: 0,
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// The interface of a new process. Its host has power from now on.
    pub fn interface(&self, host: Host, disk: SimDisk) -> Interface {
        let mut state = self.lock();
        state.without_power.remove(&host);
        Interface {
            net: self.clone(),
            host,
            process: state.number(),
            disk,
        }
    }
}

impl State {
    fn number(&mut self) -> u64 {
        self.next_number += 2;
        self.next_number
    }

    /// Impairs links until [`State::repair`] gets the returned number.
    pub fn impair(&mut self, links: Vec<(Host, Host)>, impairment: Impairment) -> u64 {
        let number = self.number();
        self.impairments.insert(number, (links, impairment));
        number
    }

    pub fn repair(&mut self, number: u64) {
        self.impairments.remove(&number);
    }

    pub fn link(&self, from: Host, to: Host) -> Impairment {
        let is_cut = self.without_power.contains(&to);
        let faults = self
            .impairments
            .values()
            .filter(|(links, _)| links.contains(&(from, to)));
        faults.fold(
            Impairment {
                is_cut,
                ..Impairment::default()
            },
            |sum, (_, it)| Impairment {
                is_cut: sum.is_cut || it.is_cut,
                delay_ms: sum.delay_ms + it.delay_ms,
                bytes_per_ms: sum.bytes_per_ms.or(it.bytes_per_ms),
            },
        )
    }

    /// Opens a connection, and returns the caller's end. `None` if nothing listens.
    pub fn open(&mut self, from: &Interface, host: Host, port: u16) -> Option<u64> {
        let number = self.number();
        let port = self.ports.get_mut(&(host, port))?;
        port.backlog.push_back(number ^ 1);
        wake(&mut port.acceptor);
        let end = |host, peer_host, process| End {
            host,
            peer_host,
            process,
            ..End::default()
        };
        self.ends
            .insert(number ^ 1, end(host, from.host, port.process));
        self.ends.insert(number, end(from.host, host, from.process));
        Some(number)
    }

    pub fn end(&mut self, number: u64) -> &mut End {
        self.ends
            .get_mut(&number)
            .expect("an end whose connection is in use")
    }

    pub fn send(&mut self, number: u64, segment: Segment) {
        let End {
            host, peer_host, ..
        } = *self.end(number);
        let at = os::now() + self.latency.draw() + self.link(host, peer_host).delay_ms;
        let end = self.end(number);
        if let Segment::Data(bytes) = &segment {
            end.outgoing_bytes += bytes.len();
        }
        end.outgoing.push_back((at, segment));
        self.sending.insert(number);
    }

    /// As Linux does: with a reset if bytes are unread.
    pub fn close(&mut self, number: u64) {
        let Some(end) = self.ends.get_mut(&number).filter(|it| !it.is_closed) else {
            return;
        };
        end.is_closed = true;
        let is_read = std::mem::take(&mut end.incoming).is_empty();
        self.send(
            number,
            if is_read {
                Segment::Fin
            } else {
                Segment::Reset
            },
        );
    }

    fn open_ends(&self, accepts: impl Fn(&End) -> bool) -> Vec<u64> {
        let open = self
            .ends
            .iter()
            .filter(|(_, it)| !it.is_closed && accepts(it));
        open.map(|(number, _)| *number).collect()
    }

    pub fn connections_of(&self, process: u64) -> usize {
        self.open_ends(|it| it.process == process).len()
    }

    /// Resets the connections to `clients` whose other end was closed without a word.
    pub fn reset_half_open(&mut self, process: u64, clients: &[Host]) {
        for number in self.open_ends(|it| it.process == process && !it.got_fin) {
            let peer = &self.ends[&(number ^ 1)];
            if clients.contains(&peer.host) && peer.is_closed {
                let own = self.end(number);
                own.got_reset = true;
                wake(&mut own.reader);
                wake(&mut own.writer);
            }
        }
    }

    /// The kernel closes the sockets of a process that has ended.
    pub fn close_all(&mut self, process: u64) {
        self.ports.retain(|_, it| it.process != process);
        self.open_ends(|it| it.process == process)
            .into_iter()
            .for_each(|it| self.close(it));
    }

    /// The peers learn nothing until they send something to the restarted host.
    pub fn cut_power(&mut self, host: Host) {
        self.without_power.insert(host);
        self.ports.retain(|(at, _), _| *at != host);
        for end in self.ends.values_mut().filter(|it| it.host == host) {
            end.is_closed = true;
            end.incoming.clear();
            end.outgoing.truncate(dice::range(0..=end.outgoing.len()));
        }
    }

    /// Resets some of a host's connections, as a firewall that has lost its state does.
    pub fn reset_some(&mut self, host: Host) {
        for number in self.open_ends(|it| it.host == host && dice::percent(50)) {
            for number in [number, number ^ 1] {
                let end = self.end(number);
                end.outgoing.truncate(dice::range(0..=end.outgoing.len()));
                self.send(number, Segment::Reset);
            }
        }
    }

    /// Delivers what is due.
    pub fn deliver(&mut self) {
        for number in self.sending.clone() {
            let Some(&End {
                host, peer_host, ..
            }) = self.ends.get(&number)
            else {
                continue;
            };
            let link = self.link(host, peer_host);
            let mut budget = if link.is_cut {
                0
            } else {
                link.bytes_per_ms.unwrap_or(usize::MAX)
            };
            while let Some(segment) = self.end(number).take_due(&mut budget) {
                trace::hash((number, &segment));
                self.receive(number ^ 1, segment);
            }
            if self.end(number).outgoing.is_empty() {
                self.sending.remove(&number);
                self.forget_if_done(number);
            }
        }
    }

    fn receive(&mut self, number: u64, segment: Segment) {
        let end = self.end(number);
        match segment {
            Segment::Data(_) if end.is_closed => return self.send(number, Segment::Reset),
            Segment::Data(bytes) if !end.got_reset => end.incoming.extend(&bytes[..]),
            Segment::Data(_) => {}
            Segment::Fin => end.got_fin = true,
            Segment::Reset => {
                end.got_reset = true;
                wake(&mut end.writer);
            }
        }
        wake(&mut end.reader);
    }

    fn forget_if_done(&mut self, number: u64) {
        let both = [number, number ^ 1];
        if both
            .iter()
            .all(|it| self.ends[it].is_closed && self.ends[it].outgoing.is_empty())
        {
            for number in both {
                self.ends.remove(&number);
                self.sending.remove(&number);
            }
        }
    }
}

impl End {
    fn take_due(&mut self, budget: &mut usize) -> Option<Segment> {
        let (_, first) = self
            .outgoing
            .front_mut()
            .filter(|(at, _)| *at <= os::now() && *budget > 0)?;
        let segment = match first {
            Segment::Data(bytes) if bytes.len() > *budget => Segment::Data(bytes.split_to(*budget)),
            _ => self.outgoing.pop_front()?.1,
        };
        if let Segment::Data(bytes) = &segment {
            *budget -= bytes.len();
            self.outgoing_bytes -= bytes.len();
        }
        Some(segment)
    }
}
