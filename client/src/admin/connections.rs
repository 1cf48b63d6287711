//! The clients that are connected to a broker.

use ottla_proto::v1;
use tonic::Request;

use crate::client::Client;
use crate::error::ClientError;
use crate::failure::Failure;
use crate::retry::Call;

/// Asks the broker at `endpoint`, page by page.
pub(super) async fn connections(
    client: &Client,
    endpoint: String,
    include_closed: bool,
) -> Result<Vec<v1::ClientConnection>, ClientError> {
    let mut all = Vec::new();
    let mut request = v1::ListConnectionsRequest {
        include_closed,
        ..v1::ListConnectionsRequest::default()
    };
    loop {
        let call = Call::new(client, "listing the connected clients").once_at(endpoint.clone());
        let page = call.run(|connections, endpoint, limit| {
            let mut request = Request::new(request.clone());
            request.set_timeout(limit);
            async move {
                let mut client = connections.admin(&endpoint)?;
                let listed = client.list_connections(request).await;
                let listed = listed.map_err(|status| Failure::classify(&status));
                Ok(listed?.into_inner())
            }
        });
        let page = page.await?;
        all.extend(page.connections);
        // A token that does not move on would never end.
        if page.next_page_token.is_empty() || page.next_page_token == request.page_token {
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}
