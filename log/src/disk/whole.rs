//! A node's directories, and small files that are read and written as a whole.

use std::io::{self, IoSlice};
use std::path::Path;

use super::{Disk, OpenMode};

impl dyn Disk {
    /// Creates a directory, and makes every name on its path durable, whoever created it.
    pub fn create_synced_path(&self, dir: &Path) -> io::Result<()> {
        self.create_dir_all(dir)?;
        for (above, parent) in dir.ancestors().skip(1).enumerate() {
            let is_current = parent.as_os_str().is_empty();
            let synced = self.sync_dir(if is_current { Path::new(".") } else { parent });
            // Further up, a directory may be unreadable, or on a file system that cannot sync.
            if above == 0 {
                synced?;
            }
        }
        Ok(())
    }

    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Existing)?;
        let mut bytes = vec![0; usize::try_from(file.size()?).map_err(io::Error::other)?];
        let read = file.read_at(&mut bytes, 0)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Gives a file this content, durably. After a crash it has the old content or the new. The
    /// temporary file has the extension `tmp`.
    pub fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let temporary = path.with_extension("tmp");
        let file = self.open(&temporary, OpenMode::CreateEmpty)?;
        file.write_at(&[IoSlice::new(bytes)], 0)?;
        file.sync_data()?;
        self.rename(&temporary, path)?;
        path.parent().map_or(Ok(()), |dir| self.sync_dir(dir))
    }
}
