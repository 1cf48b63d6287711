//! All limits that are not settings. Every queue, buffer and message has a limit here or in the
//! configuration.

/// The longest topic name, in bytes. It is Kafka's limit, which leaves room for a directory name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// The longest host name, rack or version of a node, in bytes.
pub const NODE_TEXT_BYTES_MAX: usize = 255;
/// The most listeners of a broker.
pub const LISTENERS_MAX: usize = 32;
/// The most partitions of one topic.
pub const PARTITIONS_PER_TOPIC_MAX: usize = 100_000;
/// The most replicas of one partition.
pub const REPLICATION_FACTOR_MAX: usize = 32;
/// The most metadata records that one admin request may create, as in Kafka.
pub const METADATA_RECORDS_PER_REQUEST_MAX: usize = 10_000;
/// The most partitions that one request reassigns. Each has a record for its begin and, if nothing
/// has to be copied, one for its end.
pub const REASSIGNMENTS_PER_REQUEST_MAX: usize = METADATA_RECORDS_PER_REQUEST_MAX / 2;
/// The most metadata records in one Raft entry.
pub const METADATA_RECORDS_PER_ENTRY_MAX: usize = 20_000;
/// The most metadata requests that wait for the active controller's decision.
pub const CONTROLLER_QUEUE_MAX: usize = 4_096;
/// The longest configuration value, in bytes, as in Kafka.
pub const CONFIG_VALUE_BYTES_MAX: usize = i16::MAX as usize;
/// The most groups with settings of their own.
pub const CONFIGURED_GROUPS_MAX: usize = 100_000;

/// The largest request on the client port, in bytes, unless it carries record batches.
pub const CLIENT_MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The largest produce request, in bytes.
pub const PRODUCE_MESSAGE_BYTES_MAX: usize = BATCH_BYTES_MAX + 1024 * 1024;
/// The largest fetch response, in bytes. Its last batch may exceed what was asked for.
pub const FETCH_MESSAGE_BYTES_MAX: usize = BATCH_BYTES_MAX + CLIENT_MESSAGE_BYTES_MAX;
/// The largest message from a leader to a follower, in bytes. It may end with a batch of any size,
/// and so may its part for refills.
pub const REPLICA_MESSAGE_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX + INTERNAL_MESSAGE_BYTES_MAX;
/// The largest admin request, in bytes. It has room for the most partitions that one request may
/// create, each with the most replicas.
pub const ADMIN_MESSAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The largest request to the cluster service, in bytes. It has room for the names of thousands of
/// topics.
pub const CLUSTER_MESSAGE_BYTES_MAX: usize = 256 * 1024;
/// The largest request for health or reflection, in bytes.
pub const SMALL_MESSAGE_BYTES_MAX: usize = 16 * 1024;
/// The largest gRPC message accepted on the inter-node port, in bytes.
pub const INTERNAL_MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The largest record batch a topic's `max.message.bytes` can allow, in bytes.
pub const BATCH_BYTES_MAX: usize = 100 * 1024 * 1024;
/// The largest batch that fits all buffers and journal files, and that nodes of every version
/// accept, in bytes. Coordinators write no larger ones.
pub const ORDINARY_BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The default of `max.message.bytes`, in bytes (Kafka's).
pub const BATCH_BYTES_DEFAULT: usize = 1_048_588;
/// The most records in one batch.
pub const RECORDS_PER_BATCH_MAX: usize = 1_000_000;
/// The most bytes that a produced batch may decompress to. Compaction and lookups by time hold that
/// much in memory.
pub const DECOMPRESSED_BYTES_MAX: usize = 128 * 1024 * 1024;
/// The most partitions in one produce or fetch message.
pub const PARTITIONS_PER_MESSAGE_MAX: usize = 10_000;
/// The most records that the response to a produce request names as the reason of refusals.
pub const REFUSED_RECORDS_MAX: usize = 10_000;
/// The most bytes one fetch response carries, unless `fetch.max.bytes` allows more.
pub const FETCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The most that it can allow.
pub const LARGE_FETCH_BYTES_MAX: usize = FETCH_BYTES_PER_HOST / 2;
/// The most produce requests in flight on one stream.
pub const PRODUCE_IN_FLIGHT_MAX: usize = 1_024;
/// The default limit of connections on one client port. It is half of a usual limit of open files,
/// so that the log can always open its files.
pub const CONNECTIONS_MAX: usize = 10_000;
/// The most connections on one internal port.
pub const INTERNAL_CONNECTIONS_MAX: usize = 2_000;
/// The most bytes of batches that are buffered for one stream of a consumer.
pub const FETCH_BYTES_PER_STREAM: usize = 16 * 1024 * 1024;
/// The most bytes of batches that are buffered for one connection, over all its calls. The limit
/// leaves memory for other clients.
pub const FETCH_BYTES_PER_CONNECTION: usize = 32 * 1024 * 1024;
/// The same limit before a connection has read its first response: two batches of default size.
pub const FETCH_BYTES_PER_CONNECTION_AT_FIRST: usize = 2 * BATCH_BYTES_DEFAULT;
/// The most bytes of batches that are buffered for the connections of one host.
pub const FETCH_BYTES_PER_HOST: usize = FETCH_BYTES_IN_FLIGHT / 2;
/// The most bytes of batches that a broker buffers for all consumers.
pub const FETCH_BYTES_IN_FLIGHT: usize = 256 * 1024 * 1024;
/// The most bytes of cluster views that a broker buffers for clients. Shared parts are counted for
/// each client.
pub const VIEW_BYTES_IN_FLIGHT: usize = 64 * 1024 * 1024;
/// The same limit for one host.
pub const VIEW_BYTES_PER_HOST: usize = VIEW_BYTES_IN_FLIGHT / 2;
/// The most bytes of responses that a broker buffers for producers.
pub const ANSWER_BYTES_IN_FLIGHT: usize = 64 * 1024 * 1024;
/// The same limit for one host.
pub const ANSWER_BYTES_PER_HOST: usize = ANSWER_BYTES_IN_FLIGHT / 2;
/// The most bytes of produce requests that are partly received.
pub const INCOMING_BYTES_IN_FLIGHT: usize = 256 * 1024 * 1024;
/// The same limit for one host.
pub const INCOMING_BYTES_PER_HOST: usize = INCOMING_BYTES_IN_FLIGHT / 2;
/// The most fields of a request. Each entry of a repeated field counts.
pub const FIELDS_PER_MESSAGE_MAX: usize = PARTITIONS_PER_MESSAGE_MAX + 100;
/// The most streams that watch the cluster on one broker: one for each connection.
pub const WATCHES_MAX: usize = CONNECTIONS_MAX;
/// The same limit for one host.
pub const WATCHES_PER_HOST_MAX: usize = WATCHES_MAX / 2;
/// The most concurrent streams on one connection.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 1_024;
/// The most unacknowledged bytes in flight on one replication stream.
pub const REPLICATION_WINDOW_BYTES: usize = 8 * 1024 * 1024;
/// The most bytes of batches in one replication message.
pub const REPLICATION_MESSAGE_BYTES: usize = 1024 * 1024;
/// The most idempotent producers a partition remembers.
pub const PRODUCERS_PER_PARTITION_MAX: usize = 100_000;
/// The number of recent batches that a partition remembers for each producer (KIP-98).
pub const PRODUCER_BATCHES: usize = 5;
/// The number of producer ids that a broker requests from the controller at a time.
pub const PRODUCER_ID_BLOCK: i64 = 1_000;

/// HTTP/2 stream window, in bytes.
pub const H2_STREAM_WINDOW: u32 = 4 * 1024 * 1024;
/// HTTP/2 connection window, in bytes. It is large enough that h2's limit for small unread data
/// frames does not apply.
pub const H2_CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;
/// HTTP/2 frame size, in bytes.
pub const H2_FRAME_SIZE: u32 = 256 * 1024;
/// HTTP/2 frame size between brokers, in bytes. Batches up to the usual size fit into one frame. By
/// this setting, a node tells the connections that carry records from those of the controllers.
pub const H2_INTERNAL_FRAME_SIZE: u32 = 1024 * 1024 + 64 * 1024;

/// How long before a certificate expires the log and the cluster's health warn of it.
pub const CERTIFICATE_EXPIRY_NOTICE: std::time::Duration =
    std::time::Duration::from_secs(14 * 86_400);

const _: () = assert!(
    METADATA_RECORDS_PER_REQUEST_MAX * (REPLICATION_FACTOR_MAX * 6 + 4) <= ADMIN_MESSAGE_BYTES_MAX
);
const _: () = assert!(1_000 * (TOPIC_NAME_BYTES_MAX + 3) <= CLUSTER_MESSAGE_BYTES_MAX);
const _: () = assert!(BATCH_BYTES_DEFAULT <= ORDINARY_BATCH_BYTES_MAX);
const _: () = assert!(BATCH_BYTES_MAX <= DECOMPRESSED_BYTES_MAX);
const _: () = assert!(FETCH_BYTES_MAX + ORDINARY_BATCH_BYTES_MAX <= CLIENT_MESSAGE_BYTES_MAX);
const _: () = assert!(ORDINARY_BATCH_BYTES_MAX <= REPLICATION_WINDOW_BYTES);
const _: () = assert!(FETCH_BYTES_MAX + ORDINARY_BATCH_BYTES_MAX <= FETCH_BYTES_PER_STREAM);
const _: () = assert!(FETCH_MESSAGE_BYTES_MAX <= FETCH_BYTES_PER_HOST);
const _: () = assert!(FETCH_BYTES_PER_STREAM <= FETCH_BYTES_PER_CONNECTION);
const _: () = assert!(FETCH_BYTES_PER_CONNECTION_AT_FIRST <= FETCH_BYTES_PER_CONNECTION);
const _: () = assert!(FETCH_BYTES_PER_CONNECTION <= FETCH_BYTES_PER_HOST);
const _: () = assert!(FETCH_BYTES_MAX <= VIEW_BYTES_PER_HOST);
const _: () = assert!(PRODUCE_MESSAGE_BYTES_MAX <= INCOMING_BYTES_PER_HOST);
const _: () = assert!(METADATA_RECORDS_PER_REQUEST_MAX <= METADATA_RECORDS_PER_ENTRY_MAX);
