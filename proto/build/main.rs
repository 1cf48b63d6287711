//! Generates the types and services from the `.proto` files, without a `protoc` binary.

mod handlers;

use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=ottla");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let mut files: Vec<_> = std::fs::read_dir(Path::new("ottla/v1"))?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<_, _>>()?;
    files.sort();
    let descriptors = protox::compile(&files, ["."])?;
    std::fs::write(out.join("handlers.rs"), handlers::generate(&descriptors))?;
    // What a client may know of: its own services, and what the details of an error are made of.
    let client = [
        "ottla/v1/access.proto",
        "ottla/v1/admin.proto",
        "ottla/v1/cluster.proto",
        "ottla/v1/drill.proto",
        "ottla/v1/group.proto",
        "ottla/v1/log.proto",
        "ottla/v1/mirror.proto",
        "ottla/v1/operations.proto",
        "ottla/v1/schema.proto",
        "ottla/v1/share.proto",
        "ottla/v1/transaction.proto",
        "google/protobuf/any.proto",
        "google/protobuf/duration.proto",
    ];
    let client = protox::compile(client, ["."])?;
    std::fs::write(
        out.join("client.bin"),
        prost::Message::encode_to_vec(&client),
    )?;
    // Commands and the console print these as JSON.
    let printed = [
        "BackupPartition",
        "BackupTopic",
        "DescribeBackupResponse",
        "RestoreClusterResponse",
        "RestorePoint",
        "RestoreTopicResponse",
        "RestoredOffset",
        "CheckMirrorResponse",
        "CheckedTopic",
        "Mirror",
        "MirrorLag",
        "MirrorPartition",
        "MirrorTopic",
        "SchemaViolation",
        "SwitchMirrorResponse",
    ];
    let ordered = [
        "Mirror",
        "CheckMirrorRequest",
        "CreateMirrorRequest",
        "AlterMirrorRequest",
        "ReadRequest",
        "ReadResponse",
        "SubscribeRequest",
        "SubscribeResponse",
    ];
    let builder = tonic_prost_build::configure().bytes(".");
    let builder = (ordered.iter()).fold(builder, |it, name| {
        it.btree_map(format!(".ottla.v1.{name}"))
    });
    let builder = printed.iter().fold(builder, |builder, name| {
        builder.type_attribute(format!(".ottla.v1.{name}"), "#[derive(serde::Serialize)]")
    });
    builder.compile_fds(descriptors)?;
    Ok(())
}
