//! A request that is being served, and its answer.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_broker_admin::Broker;
use ottla_broker_admin::login::Login;
use ottla_broker_base::Caller;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_service::fetch::FileBatches;
use ottla_broker_service::traced::ProduceTrace;
use ottla_kafka::messages::api_versions::ApiVersionsRequest;
use ottla_kafka::{Id, Message, Topic, response_header};
use ottla_metadata::MetadataImage;
use ottla_model::{ErrorCode, TopicId};

use super::errors;
use super::pause::Toll;
use super::sessions::FetchSession;

/// The name of this door in metrics.
pub const PROTOCOL: &str = "kafka";

/// A request on its way to the service.
pub struct Call {
    pub broker: Arc<Broker>,
    pub caller: Caller,
    /// The name of the API.
    pub api: &'static str,
    pub version: i16,
    pub correlation_id: i32,
    /// The memory budget of the connection's fetch responses.
    pub budget: CallBudget,
    pub session: Arc<FetchSession>,
    pub login: Arc<Login>,
    pub toll: Arc<Toll>,
    /// Set by a request that need not be begun if its client leaves.
    pub is_cancellable: Arc<std::sync::atomic::AtomicBool>,
}

impl Call {
    /// The response to this call. Its errors are counted.
    pub fn answer<M: Message>(&self, message: &M) -> Answer {
        message.each_error_code("", None, &mut |number, topic| {
            if number != errors::NONE {
                self.count_error(number, topic);
            }
        });
        let throttled = match self.toll.settle(&self.broker, &self.caller) {
            0 => None,
            ms => Some(message.throttled(ms)),
        };
        let message = throttled.as_ref().unwrap_or(message);
        let has_tags = self.version >= M::FLEXIBLE_FROM && M::KEY != ApiVersionsRequest::KEY;
        let mut writer = response_header(self.correlation_id, has_tags);
        message.encode(&mut writer, self.version);
        Answer::Send {
            pieces: writer.frame(),
            unread: None,
            trace: None,
            files: Vec::new(),
        }
    }

    fn count_error(&self, number: i16, topic: Option<Topic<'_>>) {
        let api = self.api;
        let code = ErrorCode::from_number(number).unwrap_or(ErrorCode::UnknownServerError);
        let requests = &self.broker.measures.requests;
        requests.failed(PROTOCOL, api, code.name());
        if let Some(connection) = &self.caller.connection
            && !errors::is_instruction(code)
        {
            let image = self.broker.image.current();
            let topic = topic_name(&image, topic);
            connection.usage().failed(api, code.name(), topic);
        }
    }
}

/// The name of a topic; empty if there is none.
fn topic_name<'a>(image: &'a MetadataImage, topic: Option<Topic<'a>>) -> &'a str {
    match topic {
        Some(Topic::Name(name)) => name,
        Some(Topic::Id(Id(id))) => {
            let topic = image.topic(TopicId::from_bytes(id));
            topic.map_or("", |topic| topic.name.as_str())
        }
        None => "",
    }
}

/// The end of a call.
pub enum Answer {
    Send {
        pieces: Vec<Bytes>,
        /// What is sent in place of each empty piece.
        files: Vec<FileBatches>,
        /// The reservation of the response's memory, held until it is sent.
        unread: Option<Unread>,
        /// The trace of a produce request, which ends when the response is sent.
        trace: Option<Box<ProduceTrace>>,
    },
    /// The client expects no response.
    Nothing,
    /// The client expects no response, and learns from the closed connection that it failed.
    Close(String),
}

/// An answer that may still take time. Answers of a connection are made at the same time, and leave
/// in the order of their requests.
pub type Answering = BoxFuture<'static, Answer>;
