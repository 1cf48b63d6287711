//! A certificate authority for a cluster, and the certificates that it issues to nodes and users.

mod authority;
mod client_files;
mod folder;

pub use authority::{Authority, Host, Issued, Validity};
pub use client_files::{ClientLogin, client_files};
pub use folder::{Folder, FolderError, Made, is_user_name};
