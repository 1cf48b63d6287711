//! The rows of the schema registry.

use super::{Operation, ResourceKind, Row, Stranger, row, v1};

pub fn rows() -> [(&'static str, Row); 2] {
    let call = v1::CallRegistryRequest {
        method: "GET".to_owned(),
        path: "/subjects/s/versions/1".to_owned(),
        ..Default::default()
    };
    let read = [(Operation::Read, ResourceKind::Subject, "s")];
    let describe = [(
        Operation::Describe,
        ResourceKind::Cluster,
        ottla_access::CLUSTER,
    )];
    [
        (
            "SchemaService/CallRegistry",
            row(Stranger::IsRefused, &read, &call),
        ),
        (
            "SchemaService/ListSchemaViolations",
            row(
                Stranger::IsRefused,
                &describe,
                &v1::ListSchemaViolationsRequest {},
            ),
        ),
    ]
}
