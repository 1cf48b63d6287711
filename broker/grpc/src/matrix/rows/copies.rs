//! The rows of mirrors and restores.

use super::{Operation, ResourceKind, Right, Row, Stranger, cluster, row, v1};

pub fn mirror_rows() -> Vec<(&'static str, Row)> {
    let (alter, configure) = (cluster(Operation::Alter), cluster(Operation::AlterConfigs));
    let read = (Operation::Read, ResourceKind::Topic, "t");
    let calls: [(_, &[Right]); 10] = [
        ("MirrorService/CreateMirror", &[alter, configure]),
        ("MirrorService/AlterMirror", &[alter, configure]),
        ("MirrorService/DeleteMirror", &[alter]),
        (
            "MirrorService/DescribeMirrors",
            &[cluster(Operation::Describe)],
        ),
        ("MirrorService/PauseMirror", &[alter]),
        ("MirrorService/ResumeMirror", &[alter]),
        ("MirrorService/PromoteMirror", &[alter]),
        ("MirrorService/FailOverMirror", &[alter]),
        ("MirrorService/VerifyMirrorGroups", &[alter]),
        ("MirrorService/CheckMirror", &[alter]),
    ];
    let rows = calls
        .into_iter()
        .map(|(call, rights)| (call, row(Stranger::IsRefused, rights, &())));
    let verify = v1::VerifyMirrorPartitionRequest {
        name: "m".to_owned(),
        topic: "t".to_owned(),
        partition: 0,
    };
    // These requests begin with the same fields.
    let of_partition = [
        ("MirrorService/VerifyMirrorPartition", read),
        ("MirrorService/ReadMirrorSource", read),
        (
            "MirrorService/WriteMirrorSource",
            (Operation::Write, ResourceKind::Topic, "t"),
        ),
    ];
    rows.chain(
        of_partition
            .map(|(call, right)| (call, row(Stranger::IsRefused, &[alter, right], &verify))),
    )
    .collect()
}

pub fn restore_rows() -> [(&'static str, Row); 2] {
    let alter = cluster(Operation::Alter);
    let [read, create] =
        [Operation::Read, Operation::Create].map(|it| (it, ResourceKind::Topic, "t"));
    let restore = v1::RestoreTopicRequest {
        topic: "t".to_owned(),
        ..Default::default()
    };
    [
        (
            "OperationsService/RestoreTopic",
            row(Stranger::IsRefused, &[alter, read, create], &restore),
        ),
        (
            "OperationsService/ClaimObjectStore",
            row(Stranger::IsRefused, &[alter], &()),
        ),
    ]
}
