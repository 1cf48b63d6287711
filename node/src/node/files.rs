//! Divides the open files that the process may have between connections and segments. Without a
//! share of its own the log could not open its files when clients use them all, and the node would
//! fail.

use ottla_model::limits::INTERNAL_CONNECTIONS_MAX;

/// Segments that can stay open before clients get more connections.
const SEGMENTS_BEFORE_CLIENTS: usize = 1_024;
/// The most segments that stay open. Opening one again for each batch costs more than keeping it
/// open, so there are enough for all partitions that are written to in turn.
const SEGMENTS_MAX: usize = 16_384;
/// The most files that everything else needs.
const OTHERS: usize = 512;
/// With fewer files a node cannot serve.
const FILES_MIN: usize = 256;

/// The shares of the open files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenFiles {
    /// Connections of clients.
    pub clients: usize,
    /// Connections of other nodes.
    pub internal: usize,
    /// Segments that the log keeps open.
    pub segments: usize,
}

impl OpenFiles {
    /// Gives clients the number of connections that is asked for, or as many as the limit of open
    /// files leaves.
    fn below(limit: usize, clients: usize) -> OpenFiles {
        let internal = INTERNAL_CONNECTIONS_MAX.min(limit / 8);
        let left = limit.saturating_sub(internal + OTHERS + SEGMENTS_BEFORE_CLIENTS);
        let clients = clients.min(left.max(limit / 4));
        let left = limit.saturating_sub(internal + clients + OTHERS);
        OpenFiles {
            clients,
            internal,
            segments: left.min(SEGMENTS_MAX),
        }
    }
}

/// Raises the process's limit of open files as far as the system allows, and divides them.
///
/// # Errors
/// If the limit is too low for a node.
pub fn divide_open_files(clients: usize) -> Result<OpenFiles, String> {
    let limit = usize::try_from(ottla_platform::raise_open_files_limit()).unwrap_or(usize::MAX);
    if limit < FILES_MIN {
        return Err(format!(
            "this process may open only {limit} files, and a node needs at least {FILES_MIN}: \
             raise the limit (ulimit -Hn, LimitNOFILE)"
        ));
    }
    let files = OpenFiles::below(limit, clients);
    if files.clients < clients {
        tracing::warn!(
            open_files = limit,
            connections = files.clients,
            "the limit of open files leaves fewer connections to clients than the {clients} of \
             limits.connections; raise it (ulimit -Hn, LimitNOFILE) to have them all"
        );
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_the_log_its_files() {
        let divided = |limit, clients| {
            let files = OpenFiles::below(limit, clients);
            let OpenFiles {
                clients,
                internal,
                segments,
            } = files;
            assert!(clients + internal + segments + OTHERS <= limit);
            (clients, internal, segments)
        };
        assert_eq!(divided(1 << 20, 10_000), (10_000, 2_000, 16_384));
        assert_eq!(divided(usize::MAX, 10_000), (10_000, 2_000, 16_384));
        assert_eq!(divided(20_000, 10_000), (10_000, 2_000, 7_488));
        assert_eq!(divided(8_192, 10_000), (5_632, 1_024, 1_024));
        assert_eq!(divided(4_096, 10_000), (2_048, 512, 1_024));
        assert_eq!(divided(1_024, 10_000), (256, 128, 128));
        assert_eq!(divided(4_096, 100), (100, 512, 2_972));
    }
}
