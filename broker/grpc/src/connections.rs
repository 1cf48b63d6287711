//! `ListConnections`: who is connected to this broker.

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::v1;
use ottla_shell::metrics::{Clients, Connected};

const PAGE_SIZE_MAX: usize = 10_000;

/// A page of the connections. Its token is the number of the next one.
pub fn list(
    broker_id: i32,
    clients: &Clients,
    request: &v1::ListConnectionsRequest,
) -> Result<v1::ListConnectionsResponse, ApiError> {
    let size = match usize::try_from(request.page_size) {
        Ok(size) if size > 0 => size.min(PAGE_SIZE_MAX),
        _ => PAGE_SIZE_MAX,
    };
    let from = match request.page_token.as_str() {
        "" => 0,
        token => token.parse().map_err(|_| {
            let message = format!("'{}' is no page token", token.escape_debug());
            ApiError::new(ErrorCode::InvalidRequest, message).in_field("page_token")
        })?,
    };
    let mut page = clients.connections(from, size + 1, request.include_closed);
    let next = page.get(size).map(|(number, _)| number.to_string());
    page.truncate(size);
    Ok(v1::ListConnectionsResponse {
        broker_id,
        connections: page.iter().map(|(_, it)| connection(it)).collect(),
        next_page_token: next.unwrap_or_default(),
    })
}

fn connection(connected: &Connected) -> v1::ClientConnection {
    let counts = connected.usage.counts();
    v1::ClientConnection {
        client_id: counts.client_id.to_string(),
        address: connected.usage.peer.map(|peer| v1::Endpoint {
            host: peer.ip().to_string(),
            port: u32::from(peer.port()),
        }),
        protocol: connected.protocol.to_owned(),
        library: connected.library.clone(),
        library_version: connected.version.clone(),
        connected_at_ms: connected.usage.opened_at.0,
        requests: counts.requests,
        received_bytes: counts.received_bytes,
        sent_bytes: counts.sent_bytes,
        errors: counts.errors,
        closed_at_ms: connected.usage.closed_at().map_or(0, |at| at.0),
        last_error: counts.last_error.map(|last| v1::ConnectionError {
            api: last.api.to_string(),
            reason: last.code.to_string(),
            timestamp_ms: last.at.0,
            topic: last.topic.to_string(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use ottla_shell::Connection;

    use super::*;

    #[test]
    fn pages_follow_each_other_until_all_connections_are_told() {
        let clients = Clients::default();
        let open: Vec<_> = (0..5)
            .map(|number| {
                let connection = Connection::new(None);
                connection.usage().name(&format!("client-{number}"));
                connection.introduce(|| {
                    clients.enter_listed("kafka", "library", "1", connection.usage())
                });
                connection
            })
            .collect();
        open[2].usage().failed("Produce", "MESSAGE_TOO_LARGE", "t");
        let mut request = v1::ListConnectionsRequest {
            page_size: 2,
            ..v1::ListConnectionsRequest::default()
        };
        let (mut told, mut pages) = (Vec::new(), 0);
        loop {
            let page = list(1, &clients, &request).unwrap();
            told.extend(page.connections);
            pages += 1;
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
        let names: Vec<_> = told.iter().map(|it| it.client_id.as_str()).collect();
        let expected = ["client-0", "client-1", "client-2", "client-3", "client-4"];
        assert_eq!((names.as_slice(), pages), (&expected[..], 3));
        let last = told[2].last_error.as_ref().unwrap();
        assert_eq!(
            (last.api.as_str(), last.reason.as_str(), last.topic.as_str()),
            ("Produce", "MESSAGE_TOO_LARGE", "t")
        );
        request.page_token = "x".to_owned();
        assert_eq!(
            list(1, &clients, &request).unwrap_err().code,
            ErrorCode::InvalidRequest
        );
    }
}
