//! Kafka's protocol on the controller listener, for `--bootstrap-controller`: it describes and
//! changes the quorum.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use ottla_access::{Operation, Principal};
use ottla_broker::{Quorum, for_controllers};
use ottla_kafka::messages::api_versions::ApiVersionsRequest;
use ottla_kafka::messages::cluster::{
    AddRaftVoterRequest, DescribeClusterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest,
};
use ottla_kafka::messages::sasl::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_kafka::{Message, Reader, RequestHeader, Text, response_header};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_shell::env::{self, Socket};
use ottla_shell::link::{Door, Link};
use ottla_shell::transport::Transport;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout_at};

use super::server::{Exchange, Gate, HANDSHAKE_TIMEOUT, WRONG_LOGIN};
use super::wire::refusal;

const REQUEST_BYTES_MAX: u32 = 64 * 1024;
/// For a request to arrive and be answered.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

const fn api<Q: Message>() -> (i16, i16) {
    (Q::KEY, Q::FLEXIBLE_FROM)
}

/// The keys that are served, each with its first flexible version.
const APIS: [(i16, i16); 7] = [
    api::<ApiVersionsRequest>(),
    api::<SaslHandshakeRequest>(),
    api::<SaslAuthenticateRequest>(),
    api::<DescribeClusterRequest>(),
    api::<DescribeQuorumRequest>(),
    api::<AddRaftVoterRequest>(),
    api::<RemoveRaftVoterRequest>(),
];

fn flexible_from(key: i16) -> Option<i16> {
    APIS.iter().find(|it| it.0 == key).map(|it| it.1)
}

fn decode<Q: Message>(header: &RequestHeader, body: Reader) -> io::Result<Q> {
    Q::decode(body, header.api_version).map_err(|_| refusal("a request is malformed"))
}

struct Session<'g> {
    gate: &'g Gate,
    stream: Transport,
    peer: IpAddr,
    /// `None` until the client has logged in.
    who: Option<Principal>,
    exchange: Option<Exchange>,
}

impl Gate {
    /// Serves a connection until it ends.
    pub(super) async fn serve_tool(
        &self,
        stream: Box<dyn Socket>,
        door: Door,
        peer: IpAddr,
    ) -> io::Result<()> {
        let protocol = self.links.controller.settings.protocol();
        if !self.links.roles.controller {
            return Err(refusal("this port is for nodes; clients use a listener"));
        }
        if protocol.has_tls() != (door == Door::Tls) {
            return Err(refusal(format!(
                "the controller listener has the protocol {}",
                protocol.name()
            )));
        }
        let login_deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        let (stream, who) = self.encrypt(stream, Link::Controller).await?;
        let who = (!protocol.has_sasl()).then_some(who);
        let mut session = Session {
            gate: self,
            stream,
            peer,
            who,
            exchange: None,
        };
        loop {
            let deadline = session
                .who
                .as_ref()
                .map_or(login_deadline, |_| Instant::now() + IDLE_TIMEOUT);
            timeout_at(deadline, session.serve_request()).await??;
        }
    }
}

impl Session<'_> {
    async fn serve_request(&mut self) -> io::Result<()> {
        let length = self.stream.read_u32().await?;
        if length > REQUEST_BYTES_MAX {
            return Err(refusal(
                "a request is too large, or not of Kafka's protocol",
            ));
        }
        let mut frame = vec![0; length as usize];
        self.stream.read_exact(&mut frame).await?;
        let (mut header, body) = RequestHeader::read(frame.into(), flexible_from)
            .map_err(|_| refusal("a request is malformed"))?;
        let mut versions = for_controllers::versions(0, header.api_version);
        versions
            .api_keys
            .retain(|it| flexible_from(it.api_key).is_some());
        let is_served = versions.api_keys.iter().any(|it| {
            it.api_key == header.api_key
                && (it.min_version..=it.max_version).contains(&header.api_version)
        });
        match (header.api_key, self.who.clone()) {
            (ApiVersionsRequest::KEY, _) => {
                if !is_served {
                    (versions.error_code, header.api_version) =
                        (ErrorCode::UnsupportedVersion.number(), 0);
                }
                self.answer(&header, versions).await
            }
            _ if !is_served => Err(refusal(
                "this is a controller listener; clients use a broker's listener",
            )),
            (SaslHandshakeRequest::KEY, None) => self.choose_mechanism(&header, body).await,
            (SaslAuthenticateRequest::KEY, None) => self.authenticate(&header, body).await,
            (_, None) => Err(refusal("the controller listener needs a SASL login")),
            (_, Some(who)) => self.serve_quorum(&header, body, &who).await,
        }
    }

    async fn answer<R: Message>(&mut self, header: &RequestHeader, response: R) -> io::Result<()> {
        let has_tags = header.api_version >= R::FLEXIBLE_FROM && R::KEY != ApiVersionsRequest::KEY;
        let mut writer = response_header(header.correlation_id, has_tags);
        response.encode(&mut writer, header.api_version);
        self.stream.write_all(&writer.frame().concat()).await?;
        self.stream.flush().await
    }

    async fn choose_mechanism(&mut self, header: &RequestHeader, body: Reader) -> io::Result<()> {
        let request: SaslHandshakeRequest = decode(header, body)?;
        self.exchange = self.gate.begin(Link::Controller, &request.mechanism).ok();
        let response = SaslHandshakeResponse {
            error_code: self
                .exchange
                .as_ref()
                .map_or(ErrorCode::UnsupportedSaslMechanism.number(), |_| 0),
            mechanisms: self
                .gate
                .mechanisms(Link::Controller)
                .iter()
                .map(|it| Text::from_static(it.name()))
                .collect(),
        };
        self.answer(header, response).await
    }

    async fn authenticate(&mut self, header: &RequestHeader, body: Reader) -> io::Result<()> {
        let request: SaslAuthenticateRequest = decode(header, body)?;
        let exchange = self
            .exchange
            .take()
            .ok_or_else(|| refusal("no SASL mechanism was chosen"))?;
        let mut response = SaslAuthenticateResponse::default();
        match self.gate.step(exchange, request.auth_bytes.to_vec()).await {
            Ok((answer, next)) => {
                match next {
                    Ok(who) => self.who = Some(who),
                    Err(next) => self.exchange = Some(next),
                }
                response.auth_bytes = answer.into();
                self.answer(header, response).await
            }
            Err(error) => {
                response.error_code = ErrorCode::SaslAuthenticationFailed.number();
                response.error_message = Some(Text::from_static(WRONG_LOGIN));
                self.answer(header, response).await.and(Err(error))
            }
        }
    }

    async fn serve_quorum(
        &mut self,
        header: &RequestHeader,
        body: Reader,
        who: &Principal,
    ) -> io::Result<()> {
        let (gate, peer) = (self.gate, self.peer);
        let quorum = async |operation| -> Result<Quorum, ApiError> {
            gate.permit(who, Some(peer), operation)
                .map_err(|it| ApiError::new(ErrorCode::ClusterAuthorizationFailed, it))?;
            gate.quorum.describe().await
        };
        let change = |it| gate.quorum.change(Some(who), it);
        match header.api_key {
            DescribeClusterRequest::KEY => {
                let response = for_controllers::describe_controllers(
                    &decode(header, body)?,
                    quorum(Operation::Describe).await,
                );
                self.answer(header, response).await
            }
            DescribeQuorumRequest::KEY => {
                let now_ms = crate::node::millis(env::since_epoch());
                self.answer(
                    header,
                    for_controllers::describe_quorum(quorum(Operation::Describe).await, now_ms),
                )
                .await
            }
            AddRaftVoterRequest::KEY => {
                let request: AddRaftVoterRequest = decode(header, body)?;
                let (quorum, id, timeout_ms) = (
                    quorum(Operation::Alter).await,
                    request.voter_id,
                    request.timeout_ms,
                );
                let change = |it| async move {
                    change(it).await?;
                    gate.quorum.await_voter(id, timeout_ms).await
                };
                self.answer(
                    header,
                    for_controllers::add_voter(&request, quorum, change).await,
                )
                .await
            }
            RemoveRaftVoterRequest::KEY => {
                let (request, quorum) = (decode(header, body)?, quorum(Operation::Alter).await);
                self.answer(
                    header,
                    for_controllers::remove_voter(&request, quorum, change).await,
                )
                .await
            }
            _ => Err(refusal(
                "the controller listener expects no SASL login here",
            )),
        }
    }
}
