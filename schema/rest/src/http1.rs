//! HTTP/1.1 to another registry, over one connection at a time. Redirects are not followed.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{Method, Request, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use ottla_schema::{Code, Result};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::client::Transport;
use crate::routes;

const TIMEOUT: Duration = Duration::from_secs(20);
const RESPONSE_BYTES_MAX: usize = 64 << 20;

pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Opens a connection, with TLS if the URL has it.
pub type Connect =
    Box<dyn Fn(Url) -> BoxFuture<'static, std::io::Result<Box<dyn Socket>>> + Send + Sync>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Url {
    pub is_tls: bool,
    pub host: String,
    pub port: u16,
    /// Without a slash at its end.
    pub path: String,
}

impl Url {
    /// Of several, separated by commas, the first one counts.
    pub fn parse(text: &str) -> Result<Url, String> {
        let first = text.split(',').next().unwrap_or_default().trim();
        if text.contains('@') {
            return Err("the URL of a schema registry must not have credentials".to_owned());
        }
        let url = first.parse::<Uri>().ok().and_then(|uri| {
            let is_tls = ["http", "https"]
                .iter()
                .position(|it| Some(*it) == uri.scheme_str())?
                == 1;
            Some(Url {
                is_tls,
                host: uri.host()?.trim_matches(['[', ']']).to_owned(),
                port: uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 }),
                path: uri.path().trim_end_matches('/').to_owned(),
            })
        });
        url.ok_or_else(|| format!("'{first}' is no URL such as http://registry:8081"))
    }

    fn authority(&self) -> String {
        match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        }
    }
}

pub struct Http {
    url: Url,
    authorization: Option<String>,
    connect: Connect,
    idle: Mutex<Option<SendRequest<Full<Bytes>>>>,
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Http {
    pub fn new(url: Url, authorization: Option<String>, connect: Connect) -> Http {
        Http {
            url,
            authorization,
            connect,
            idle: Mutex::default(),
        }
    }

    /// The header for `user:password`.
    pub fn basic(credentials: &str) -> String {
        format!("Basic {}", BASE64_STANDARD.encode(credentials))
    }

    async fn send(
        &self,
        method: Method,
        target: &str,
        body: Bytes,
    ) -> Result<(u16, Bytes), Failure> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{target}", self.url.path))
            .header(HOST, self.url.authority())
            .header(
                ACCEPT,
                format!("{}, application/json", routes::CONTENT_TYPE),
            )
            .header(CONTENT_TYPE, routes::CONTENT_TYPE);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let mut idle = self.idle.lock().await;
        let mut sender = match idle.take() {
            Some(sender) => sender,
            None => self.open().await?,
        };
        // The server may have closed it meanwhile.
        if sender.ready().await.is_err() {
            sender = self.open().await?;
        }
        let (head, body) = sender
            .send_request(request.body(Full::new(body))?)
            .await?
            .into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX)
            .collect()
            .await?
            .to_bytes();
        *idle = Some(sender);
        Ok((head.status.as_u16(), body))
    }

    async fn open(&self) -> Result<SendRequest<Full<Bytes>>, Failure> {
        let socket = (self.connect)(self.url.clone()).await?;
        let (sender, connection) = handshake(TokioIo::new(socket)).await?;
        // Ends with the sender.
        tokio::spawn(connection);
        Ok(sender)
    }
}

impl Transport for Http {
    fn exchange<'a>(
        &'a self,
        method: Method,
        target: &'a str,
        body: Bytes,
    ) -> BoxFuture<'a, Result<(u16, Bytes)>> {
        Box::pin(async move {
            let reason = match timeout(TIMEOUT, self.send(method, target, body)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "the request timed out".to_owned(),
            };
            Err(Code::NO_LEADER.with(format!("{}: {reason}", self.url.authority())))
        })
    }
}
