//! What a process makes of its certificates, and makes again when the files change.

use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::files::{Contents, Files, TlsError};

type Make<T> = Box<dyn Fn(&Files, &Contents) -> Result<T, TlsError> + Send + Sync>;

/// A value that is made of certificates. New connections use the latest one.
pub(crate) struct Loaded<T> {
    files: Files,
    extra_ca: Option<PathBuf>,
    make: Make<T>,
    contents: Mutex<Contents>,
    made: ArcSwap<T>,
}

impl<T> Loaded<T> {
    pub(crate) fn load(
        files: Files,
        make: impl Fn(&Files, &Contents) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Loaded<T>, TlsError> {
        Loaded::load_trusting(files, None, make)
    }

    /// Trusts the CAs in `extra_ca` in addition to those in `files`.
    pub(crate) fn load_trusting(
        files: Files,
        extra_ca: Option<PathBuf>,
        make: impl Fn(&Files, &Contents) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Loaded<T>, TlsError> {
        let contents = files.contents(extra_ca.as_ref())?;
        let made = make(&files, &contents)?;
        Ok(Loaded {
            files,
            extra_ca,
            make: Box::new(make),
            contents: Mutex::new(contents),
            made: ArcSwap::from_pointee(made),
        })
    }

    pub(crate) fn latest(&self) -> Arc<T> {
        self.made.load_full()
    }

    pub(crate) fn expiries(&self) -> Vec<(PathBuf, i64)> {
        crate::validity::expiries(&self.files, &self.contents.lock())
    }

    /// Uses the files as they are now. Returns whether they changed. On an error, the certificates
    /// before stay in use.
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        let mut known = self.contents.lock();
        let contents = self.files.contents(self.extra_ca.as_ref())?;
        if *known == contents {
            return Ok(false);
        }
        self.made
            .store(Arc::new((self.make)(&self.files, &contents)?));
        *known = contents;
        Ok(true)
    }
}
