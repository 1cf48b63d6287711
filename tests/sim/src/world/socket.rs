//! The simulated network behind the traits that a node uses.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_log::disk::DiskFile;
use ottla_node::env::{Acceptor, Detached, Network, Socket};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::sleep;

use super::net::{Host, Interface, Port, Segment, wake};
use super::{dice, trace};

/// How often an unanswered connection attempt is repeated.
const SYN_INTERVAL: Duration = Duration::from_secs(1);

pub fn address(host: Host) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, host)
}

impl Network for Interface {
    fn bind(&self, address: SocketAddr) -> io::Result<Detached<dyn Acceptor>> {
        let port = Port {
            process: self.process,
            backlog: VecDeque::new(),
            acceptor: None,
        };
        self.net
            .lock()
            .ports
            .insert((self.host, address.port()), port);
        Ok(Detached::unbound(Box::new(Listener(
            self.clone(),
            address.port(),
        ))))
    }

    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let host = host.parse::<Ipv4Addr>().map_err(io::Error::other)?.octets()[3];
            let links = || {
                let state = self.net.lock();
                [state.link(self.host, host), state.link(host, self.host)]
            };
            let round_trip = links().iter().map(|it| it.delay_ms).sum();
            sleep(Duration::from_millis(round_trip)).await;
            while links().iter().any(|it| it.is_cut) {
                sleep(SYN_INTERVAL).await;
            }
            let number = self.net.lock().open(self, host, port);
            let number = number.ok_or(ErrorKind::ConnectionRefused)?;
            Ok(Box::new(Stream {
                interface: self.clone(),
                number,
            }) as Box<dyn Socket>)
        })
    }
}

struct Listener(Interface, u16);

impl Acceptor for Listener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Detached<dyn Socket>, SocketAddr)>> {
        Box::pin(poll_fn(|context| {
            let mut state = self.0.net.lock();
            let port = state
                .ports
                .get_mut(&(self.0.host, self.1))
                .expect("a bound port");
            let Some(number) = port.backlog.pop_front() else {
                port.acceptor = Some(context.waker().clone());
                return Poll::Pending;
            };
            drop(state);
            let stream = Box::new(Stream {
                interface: self.0.clone(),
                number,
            });
            let peer = stream.peer_addr()?;
            Poll::Ready(Ok((stream.detach()?, peer)))
        }))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let mut state = self.0.net.lock();
        let port = state.ports.remove(&(self.0.host, self.1));
        port.into_iter()
            .flat_map(|it| it.backlog)
            .for_each(|it| state.close(it));
    }
}

#[derive(Debug)]
struct Stream {
    interface: Interface,
    number: u64,
}

impl Socket for Stream {
    fn poll_peek(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>> {
        let mut state = self.interface.net.lock();
        let end = state.end(self.number);
        if end.incoming.is_empty() && !end.got_fin {
            if end.got_reset {
                return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
            }
            end.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = end.incoming.len().min(buffer.remaining());
        buffer.put_slice(&end.incoming.make_contiguous()[..count]);
        Poll::Ready(Ok(count))
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        let host = self.interface.net.lock().end(self.number).peer_host;
        Ok((address(host), 32_768 | self.number as u16).into())
    }

    fn poll_send_file(
        &mut self,
        context: &mut Context<'_>,
        file: &dyn DiskFile,
        range: Range<u64>,
    ) -> Poll<io::Result<usize>> {
        trace::count("sendfile");
        let bytes = file.read_to_vec(range.start, (range.end - range.start) as usize)?;
        Pin::new(self).poll_write(context, &bytes)
    }

    fn detach(self: Box<Self>) -> io::Result<Detached<dyn Socket>> {
        Ok(Detached::unbound(self))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let count = ready!(self.poll_peek(context, buffer))?;
        let mut state = self.interface.net.lock();
        state.end(self.number).incoming.drain(..count);
        wake(&mut state.end(self.number ^ 1).writer);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.interface.disk.is_without_power() {
            return Poll::Pending;
        }
        let mut state = self.interface.net.lock();
        let (window, unread) = (state.window, state.end(self.number ^ 1).incoming.len());
        let end = state.end(self.number);
        if end.got_reset {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        let mut count = bytes
            .len()
            .min(window.saturating_sub(end.outgoing_bytes + unread));
        if count == 0 && !bytes.is_empty() {
            end.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        if count > 1 && dice::percent(2) {
            count = dice::range(1..count);
        }
        state.send(
            self.number,
            Segment::Data(Bytes::copy_from_slice(&bytes[..count])),
        );
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.interface.net.lock().send(self.number, Segment::Fin);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if !self.interface.disk.is_without_power() {
            self.interface.net.lock().close(self.number);
        }
    }
}
