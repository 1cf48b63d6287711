//! Spans as OpenTelemetry's messages.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::{Link, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span as WireSpan, Status};
use ottla_broker::TraceContext;
use ottla_broker::traces::{Span, Value};

use crate::config::NodeConfig;

/// The flag of a recorded span.
const SAMPLED: u32 = 1;

/// The node, as the source of the spans.
pub fn resource(config: &NodeConfig) -> Resource {
    let text = |key, text: String| attribute(key, Value::Text(text));
    Resource {
        attributes: vec![
            text("service.name", "ottla".to_owned()),
            text("service.version", env!("CARGO_PKG_VERSION").to_owned()),
            text("service.instance.id", config.advertise.client.to_string()),
            attribute("ottla.node.id", Value::Number(config.id.0.into())),
        ],
        ..Resource::default()
    }
}

pub fn message(resource: Resource, spans: impl Iterator<Item = Span>) -> ExportTraceServiceRequest {
    let scope = InstrumentationScope {
        name: "ottla".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..InstrumentationScope::default()
    };
    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans {
            resource: Some(resource),
            scope_spans: vec![ScopeSpans {
                scope: Some(scope),
                spans: spans.map(span).collect(),
                schema_url: String::new(),
            }],
            schema_url: String::new(),
        }],
    }
}

fn span(span: Span) -> WireSpan {
    let kind = match span.is_request {
        true => SpanKind::Server,
        false => SpanKind::Internal,
    };
    let attributes = span.attributes.into_iter();
    WireSpan {
        trace_id: span.context.trace.to_vec(),
        span_id: span.context.span.to_vec(),
        parent_span_id: span.parent.map_or_else(Vec::new, |parent| parent.to_vec()),
        flags: SAMPLED,
        name: span.name,
        kind: kind.into(),
        start_time_unix_nano: span.began,
        end_time_unix_nano: span.ended,
        attributes: attributes
            .map(|(key, value)| attribute(key, value))
            .collect(),
        links: span.links.iter().map(link).collect(),
        status: span.error.map(|message| Status {
            message,
            code: StatusCode::Error.into(),
        }),
        ..WireSpan::default()
    }
}

fn link(context: &TraceContext) -> Link {
    Link {
        trace_id: context.trace.to_vec(),
        span_id: context.span.to_vec(),
        flags: SAMPLED,
        ..Link::default()
    }
}

fn attribute(key: &str, value: Value) -> KeyValue {
    let value = match value {
        Value::Text(text) => any_value::Value::StringValue(text),
        Value::Number(number) => any_value::Value::IntValue(number),
    };
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}
