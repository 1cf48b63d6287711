//! `ottla certs`: makes a certificate authority, and certificates for nodes and users.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use ottla_tls::issue::{Folder, Host, Made, Validity, is_user_name};

use crate::args::OutputArgs;
use crate::exit::CommandResult;
use crate::output::{self, shell_word};

/// Commands under `ottla certs`.
#[derive(Debug, Subcommand)]
pub enum CertsCommand {
    /// Make a certificate authority (CA)
    ///
    /// Keep its key, DIR/ca.key, where nobody else can read it: with it, anybody can be made an
    /// administrator. With --force, the certificates that the previous CA has issued are no
    /// longer valid
    Init(InitArgs),
    /// Make the certificate of a node, in DIR/node-ID
    Node(NodeArgs),
    /// Make the mTLS certificate of a user, in DIR/NAME, with a configuration for clients
    User(UserArgs),
}

#[derive(Debug, Args)]
struct FolderArgs {
    /// The directory of the CA
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Replace files that exist, for instance to renew a certificate
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    output: OutputArgs,
}

impl FolderArgs {
    fn folder(&self) -> Folder {
        Folder::new(&self.directory, self.force)
    }

    fn tell(&self, made: &Made) -> anyhow::Result<()> {
        output::print(self.output.output, made, |made| {
            let line = |file| format!("{}\n", made.directory.join(file).display());
            made.files.iter().map(line).collect()
        })
    }
}

#[derive(Debug, Args)]
pub struct InitArgs {
    #[command(flatten)]
    folder: FolderArgs,
    /// How many days the CA is valid
    #[arg(long, default_value_t = 3_650, value_parser = days())]
    days: u32,
}

#[derive(Debug, Args)]
pub struct NodeArgs {
    #[command(flatten)]
    folder: FolderArgs,
    /// The node's number, node.id in its configuration
    #[arg(long, value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,
    /// A host name or an IP address at which clients reach the node; may be repeated
    #[arg(long = "host", value_name = "HOST", required = true)]
    hosts: Vec<Host>,
    /// How many days the certificate is valid. Some browsers accept no more than 825
    #[arg(long, default_value_t = 825, value_parser = days())]
    days: u32,
}

#[derive(Debug, Args)]
pub struct UserArgs {
    #[command(flatten)]
    folder: FolderArgs,
    /// The user's name
    #[arg(value_parser = user_name)]
    name: String,
    /// Brokers that the configuration names, host:port[,host:port…]
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT")]
    bootstrap: Vec<String>,
    /// How many days the certificate is valid
    #[arg(long, default_value_t = 365, value_parser = days())]
    days: u32,
}

fn days() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=36_500)
}

fn user_name(text: &str) -> Result<String, String> {
    match is_user_name(text) {
        true => Ok(text.to_owned()),
        false => Err("a name has 1 to 64 characters, no slash, and no dot at its start".to_owned()),
    }
}

/// Makes certificates.
pub fn run(command: &CertsCommand) -> CommandResult {
    match command {
        CertsCommand::Init(args) => {
            let made = args.folder.folder().init(Validity::from_now(args.days))?;
            args.folder.tell(&made)?;
        }
        CertsCommand::Node(args) => {
            let folder = args.folder.folder();
            let made = folder.node(args.id, &args.hosts, Validity::from_now(args.days))?;
            args.folder.tell(&made)?;
            output::note(section(&made.directory));
        }
        CertsCommand::User(args) => {
            let folder = args.folder.folder();
            let made = folder.user(&args.name, &args.bootstrap, Validity::from_now(args.days))?;
            args.folder.tell(&made)?;
            output::note(format_args!("\nTo use it:\n  {}", export(&made.directory)?));
        }
    }
    Ok(())
}

/// The section of a node's configuration that names its certificate.
fn section(directory: &Path) -> String {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    format!(
        "\nCopy {} beside the node's configuration file, and add to that:\n  [security]\n  \
         certificate = \"{name}/node.crt\"\n  key = \"{name}/node.key\"\n  \
         authorities = \"{name}/ca.crt\"",
        directory.display()
    )
}

/// The line by which a shell's commands use the client configuration in a directory.
fn export(directory: &Path) -> std::io::Result<String> {
    let file = std::path::absolute(directory.join("client.toml"))?;
    Ok(format!("export OTTLA_CLIENT_CONFIG={}", shell_word(&file)))
}
