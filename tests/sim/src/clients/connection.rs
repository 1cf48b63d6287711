//! A connection of Kafka's protocol.

use std::io;

use bytes::Bytes;
use ottla_kafka::{Message, Reader, Text, Version, Wire as _, Writer};
use ottla_node::env::{Network as _, Socket};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::world::net::Interface;
use crate::world::socket::address;
use crate::world::trace;

/// The encoding of the fields of a header.
pub const FIXED: Version = Version {
    number: 0,
    is_flexible: false,
};

pub struct Connection {
    socket: Box<dyn Socket>,
    name: String,
    next_id: i32,
}

impl Connection {
    pub async fn open(interface: &Interface, node: i32, port: u16) -> io::Result<Connection> {
        let host = address(node as u8).to_string();
        let socket = interface.connect(&host, port).await?;
        Ok(Connection {
            socket,
            name: format!("client {} -> {node}", interface.process),
            next_id: 0,
        })
    }

    pub async fn exchange<Q: Message, R: Message>(
        &mut self,
        version: i16,
        requests: &[Q],
        responses: &mut Vec<R>,
    ) -> io::Result<()> {
        let first = self.next_id;
        for request in requests {
            let mut writer = Writer::default();
            Q::KEY.write(&mut writer, FIXED);
            version.write(&mut writer, FIXED);
            self.next_id.write(&mut writer, FIXED);
            Text::from_static("sim").write(&mut writer, FIXED);
            if version >= Q::FLEXIBLE_FROM {
                // No tagged fields.
                0_i8.write(&mut writer, FIXED);
            }
            request.encode(&mut writer, version);
            self.next_id += 1;
            tracing::trace!("{} {}", self.name, shown(request));
            self.socket.write_all(&writer.frame().concat()).await?;
        }
        for id in first..self.next_id {
            let mut frame = vec![0; self.socket.read_u32().await? as usize];
            self.socket.read_exact(&mut frame).await?;
            let has_id = frame.starts_with(&id.to_be_bytes());
            let body = Bytes::from(frame).split_off(4 + usize::from(version >= R::FLEXIBLE_FROM));
            let response = R::decode(Reader::new(body), version)
                .ok()
                .filter(|_| has_id);
            let Some(response) = response else {
                trace::violation(
                    "fatal to a client",
                    format_args!("a malformed response to API {}", Q::KEY),
                );
                return Err(io::ErrorKind::InvalidData.into());
            };
            tracing::trace!("{} {}", self.name, shown(&response));
            responses.push(response);
        }
        Ok(())
    }
}

/// A message without its bytes of batches.
fn shown(message: &impl Message) -> String {
    let text = format!("{message:?}");
    text.split(" b\"")
        .next()
        .unwrap_or_default()
        .split("[b\"")
        .next()
        .unwrap_or_default()
        .to_owned()
}
