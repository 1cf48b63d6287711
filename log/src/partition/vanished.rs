//! Finds the open segments whose files another program has removed. Such a segment still serves
//! reads and takes appends, and is lost when it is closed. A repair copies it from its open file.

use crate::disk::OpenMode;
use crate::error::IoContext as _;
use crate::shared::Shared;

/// Notes these segments as corrupt. Blocks.
pub(crate) fn find_vanished_segments(shared: &Shared) {
    let serials = shared.handles.without_file();
    if serials.is_empty() {
        return;
    }
    let logs: Vec<_> = shared.catalog.lock().values().cloned().collect();
    for log in logs {
        let segments = log.written().into_iter().map(|written| written.segment);
        for segment in segments.filter(|it| serials.contains(&it.serial)) {
            log.check_segment(&segment, |path| {
                let opened = shared.handles.open_anew(path, OpenMode::Existing);
                opened.map(drop).or_read("open", path)
            });
        }
    }
}
