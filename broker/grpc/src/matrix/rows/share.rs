//! The rows of share groups.

use super::{Operation, ResourceKind, Right, Row, Stranger, row, v1};

pub fn rows() -> [(&'static str, Row); 6] {
    use Operation::{Delete, Describe, Read};
    let of_group = |operation| {
        [
            (operation, ResourceKind::Group, "g"),
            (Read, ResourceKind::Topic, "t"),
        ]
    };
    let (group, member) = (|| "g".to_owned(), || "m".to_owned());
    let receive = v1::ReceiveRequest {
        group: group(),
        member: member(),
        topics: vec!["t".to_owned()],
        ..Default::default()
    };
    // All requests begin with the group.
    let named = v1::DescribeShareGroupRequest { group: group() };
    let refused = |rights: &[Right]| row(Stranger::IsRefused, rights, &named);
    [
        (
            "ShareService/Receive",
            row(Stranger::IsRefused, &of_group(Read), &receive),
        ),
        ("ShareService/Acknowledge", refused(&of_group(Read))),
        (
            "ShareService/LeaveShareGroup",
            refused(&of_group(Read)[..1]),
        ),
        (
            "ShareService/DescribeShareGroup",
            refused(&of_group(Describe)[..1]),
        ),
        ("ShareService/AlterShareOffsets", refused(&of_group(Read))),
        (
            "ShareService/DeleteShareOffsets",
            refused(&of_group(Delete)),
        ),
    ]
}
