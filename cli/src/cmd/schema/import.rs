//! `ottla schema import`: copies a running registry.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use ottla_schema::registry::{GLOBAL, Imported, Version};
use ottla_schema::{Code, Schema};
use ottla_schema_rest::{Client, Copier, Http, Socket, Url};
use ottla_views::schemas::registry;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::args::RequestArgs;
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, counted};
use crate::session;

#[derive(Debug, Args)]
pub struct ImportArgs {
    /// The registry to copy, such as http://registry:8081
    #[arg(value_parser = Url::parse)]
    url: Url,
    /// Only subjects that begin with this. The default compatibility level is then not copied
    #[arg(long)]
    prefix: Option<String>,
    /// For basic authentication at the source
    #[arg(
        long,
        value_name = "USER:PASSWORD",
        env = "OTTLA_SOURCE_CREDENTIALS",
        hide_env_values = true
    )]
    source_credentials: Option<String>,
    /// A bearer token for the source
    #[arg(
        long,
        value_name = "TOKEN",
        env = "OTTLA_SOURCE_TOKEN",
        hide_env_values = true,
        conflicts_with = "source_credentials"
    )]
    source_token: Option<String>,
    /// The CA of the source's certificate, in PEM; by default the public ones
    #[arg(long, value_name = "FILE")]
    source_ca: Option<PathBuf>,
    /// The certificate for mTLS at the source, in PEM
    #[arg(long, value_name = "FILE", requires = "source_key")]
    source_certificate: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE", requires = "source_certificate")]
    source_key: Option<PathBuf>,
    /// Only say what would be copied, and what conflicts
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    request: RequestArgs,
}

async fn connect(url: Url, tls: Option<TlsConnector>) -> io::Result<Box<dyn Socket>> {
    let socket = TcpStream::connect((&*url.host, url.port)).await?;
    socket.set_nodelay(true)?;
    let Some(tls) = tls else {
        return Ok(Box::new(socket));
    };
    let name = ServerName::try_from(url.host).map_err(io::Error::other)?;
    Ok(Box::new(tls.connect(name, socket).await?))
}

impl ImportArgs {
    fn source(&self) -> CommandResult<Client> {
        let files = ottla_tls::Files {
            certificate: self.source_certificate.clone(),
            key: self.source_key.clone(),
            authorities: self
                .source_ca
                .clone()
                .or_else(ottla_tls::public_authorities),
        };
        let tls = self
            .url
            .is_tls
            .then(|| ottla_tls::kafka_client(&files, Default::default()))
            .transpose();
        let tls = tls
            .map_err(CommandError::usage)?
            .map(|it| TlsConnector::from(Arc::new(it)));
        let token = self.source_token.as_ref().map(|it| format!("Bearer {it}"));
        let authorization = self
            .source_credentials
            .as_deref()
            .map(Http::basic)
            .or(token);
        let http = Http::new(
            self.url.clone(),
            authorization,
            Box::new(move |url| Box::pin(connect(url, tls.clone()))),
        );
        Ok(Client(Arc::new(http)))
    }
}

/// An import copies any text, but only a schema that parses can be compared or decode records.
async fn warn_of_unparsable(source: &Client, versions: &[Version]) {
    for it in versions.iter().filter(|it| !it.deleted) {
        let bundle = source.bundle(Arc::clone(&it.definition)).await;
        if let Err(error) = bundle.and_then(|it| Schema::parse(&it)) {
            output::note(format_args!(
                "warning: version {} of {} is served as it is, but cannot be compared or validate records: {error}",
                it.version,
                it.subject.escape_debug()
            ));
        }
    }
}

pub async fn run(args: ImportArgs) -> CommandResult {
    let (source, target) = (
        args.source()?,
        registry(&session::open(&args.request).await?),
    );
    let unreadable = |error: ottla_schema::Error| {
        let context = match error.error_code.status() == Code::UNAUTHENTICATED.status() {
            true => "cannot read the source without valid --source-credentials or a --source-token",
            false => "cannot read the source",
        };
        CommandError::from(error).context(context)
    };
    let (mut copier, mut imported) = (Copier::default(), Imported::default());
    let is_wanted = |subject: &str| subject.starts_with(args.prefix.as_deref().unwrap_or_default());
    let subjects = copier
        .begin(&source, &is_wanted, args.prefix.is_none())
        .await
        .map_err(unreadable)?;
    while let Some(dump) = copier.next(&source).await.map_err(unreadable)? {
        imported.add(target.import(&dump, args.dry_run).await?);
        warn_of_unparsable(&source, &dump.versions).await;
    }
    for subject in &imported.kept_configs {
        let of = match subject == GLOBAL {
            true => "the registry",
            false => subject,
        };
        output::note(format_args!(
            "warning: {} keeps its own compatibility settings, which differ from the source's",
            of.escape_debug()
        ));
    }
    for note in copier.notes.iter().chain(&imported.conflicts) {
        output::note(format_args!("warning: {note}"));
    }
    output::print(args.request.output.output, &imported, |it| {
        let verb = if args.dry_run {
            "would import"
        } else {
            "imported"
        };
        let (added, subjects) = (counted(it.added, "version"), counted(subjects, "subject"));
        let deleted = match it.deleted {
            0 => String::new(),
            count => format!(", of which {count} soft-deleted as at the source"),
        };
        format!(
            "{verb} {added} of {subjects}; {} present already{deleted}\n",
            it.present
        )
    })?;
    if imported.refused == 0 {
        return Ok(());
    }
    let reason = anyhow::anyhow!(
        "{} cannot be imported; for a taken version, delete it here permanently; for a taken id, import into a new cluster",
        counted(imported.refused, "version")
    );
    Err(CommandError::new(Exit::Partly, reason))
}
