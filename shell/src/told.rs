//! Formats errors for people: all causes on one line, and a remedy if the operating system's reason
//! suggests one.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter::successors;
use std::sync::Arc;

/// An error with its causes on one line, and the remedy if one is known. The remedies are for the
/// operator of a node that ends or cannot start.
pub fn told(error: &(dyn Error + 'static)) -> String {
    let text = error_chain(error);
    match successors(Some(error), |&it| it.source()).find_map(remedy_of) {
        Some(remedy) => format!("{text}; {remedy}"),
        None => text,
    }
}

/// An error with its causes on one line.
pub fn error_chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in successors(error.source(), |&it| it.source()) {
        let said = cause.to_string();
        // A cause that its parent already quotes is not said twice.
        if !text.contains(&said) {
            text.push_str(": ");
            text.push_str(&said);
        }
    }
    text.replace('\n', " ")
}

fn remedy_of(error: &(dyn Error + 'static)) -> Option<&'static str> {
    let shared = || error.downcast_ref::<Arc<io::Error>>().map(Arc::as_ref);
    let io = error.downcast_ref::<io::Error>().or_else(shared)?;
    remedy(io.kind())
}

/// The remedy for a file that cannot be used.
pub fn remedy(kind: ErrorKind) -> Option<&'static str> {
    Some(match kind {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "free space there or give the node a larger disk, then start it again"
        }
        ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied => {
            "allow the node's user to write there, or give the node another directory"
        }
        ErrorKind::AlreadyExists | ErrorKind::NotADirectory | ErrorKind::IsADirectory => {
            "another file or directory has that name: move it away, or give the node another directory"
        }
        ErrorKind::NotFound => "create that directory, or give the node another one",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Outer(Arc<io::Error>);

    impl std::fmt::Display for Outer {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("could not write /data/x")
        }
    }

    impl Error for Outer {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(&self.0)
        }
    }

    #[test]
    fn a_full_disk_is_told_with_its_file_and_what_to_do() {
        let full = Outer(Arc::new(ErrorKind::StorageFull.into()));
        assert_eq!(
            told(&full),
            "could not write /data/x: no storage space; free space there or give the node a \
             larger disk, then start it again"
        );
    }

    #[test]
    fn nothing_is_advised_where_nothing_is_known() {
        let odd = io::Error::other("strange\nthings");
        assert_eq!(told(&odd), "strange things");
    }
}
