//! `ottla schema`: the schema registry.

mod file;
mod import;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use ottla_schema::registry::{Config, GLOBAL, Level, Policy};
use ottla_schema::wire::SchemaId;
use ottla_schema::{Bundle, Code, Definition, Schema};
use ottla_views::schemas::{self, Listed, registry};
use ottla_views::timestamp;
use serde_json::json;

use self::file::FileArgs;
use crate::args::RequestArgs;
use crate::confirm::confirm;
use crate::exit::{CommandError, CommandResult};
use crate::output::{self, Table, counted};
use crate::session;

/// Commands under `ottla schema`.
#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// List the subjects with their latest versions
    List(ListArgs),
    /// Print a schema: a version of a subject, or the one with an id
    Get(GetArgs),
    /// Register a schema file as the next version of a subject, unless the subject has it
    Register(SubmitArgs),
    /// Say whether a schema file is compatible with a subject; the exit code is 3 if not
    Check(SubmitArgs),
    /// Show how two versions of a subject differ, or a version and a file
    Diff(DiffArgs),
    /// Delete a subject or one of its versions
    ///
    /// A deleted schema is still served by its id, so its records stay readable. --permanent
    /// removes one that is deleted already
    Delete(DeleteArgs),
    /// Show or set the compatibility level of a subject, or that of the registry
    Config(ConfigArgs),
    /// Copy a running schema registry, with its ids and GUIDs
    ///
    /// Run it again to copy what is new. Nothing is changed at the source
    Import(import::ImportArgs),
    /// List the clients whose records have failed schema validation
    Violations(ViolationsArgs),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Only subjects that begin with this
    #[arg(long)]
    prefix: Option<String>,
    /// Also those that are deleted
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
#[command(disable_version_flag = true)]
pub struct GetArgs {
    /// The subject
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// The version: a number, or latest
    #[arg(long, value_name = "N", value_parser = version, default_value = "latest")]
    version: Version,
    /// The id or the GUID of a schema
    #[arg(long, value_parser = schema_id, conflicts_with_all = ["subject", "version"])]
    id: Option<SchemaId>,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct SubmitArgs {
    /// The subject, such as orders-value
    subject: String,
    /// The schema file; - for standard input
    file: PathBuf,
    #[command(flatten)]
    described: FileArgs,
    /// Ignore the order of properties
    #[arg(long)]
    normalize: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct DiffArgs {
    /// The subject
    subject: String,
    /// The old version; by default the one before TO, or the latest with --file
    from: Option<i32>,
    /// The new version; by default the latest
    #[arg(conflicts_with = "file")]
    to: Option<i32>,
    /// A schema file in place of the new version
    #[arg(long)]
    file: Option<PathBuf>,
    #[command(flatten)]
    described: FileArgs,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
#[command(disable_version_flag = true)]
pub struct DeleteArgs {
    /// The subject
    subject: String,
    /// Only this version
    #[arg(long, value_name = "N")]
    version: Option<i32>,
    /// Remove for good what is deleted already. Its records can no longer be decoded
    #[arg(long)]
    permanent: bool,
    /// Do not ask before a permanent deletion
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct ConfigArgs {
    /// The subject; without one, the default of all
    subject: Option<String>,
    /// none, backward, forward or full; the last three also with -transitive
    #[arg(long, value_name = "LEVEL", value_parser = named::<Level>)]
    compatibility: Option<Level>,
    /// strict, or lenient, which lets open JSON objects gain optional properties
    #[arg(long, value_parser = named::<Policy>)]
    policy: Option<Policy>,
    /// Remove these settings, so that the defaults apply
    #[arg(long, conflicts_with_all = ["compatibility", "policy"])]
    reset: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct ViolationsArgs {
    /// Only this topic
    topic: Option<String>,
    #[command(flatten)]
    request: RequestArgs,
}

/// `None` is the latest.
type Version = Option<i32>;

fn version(text: &str) -> Result<Version, &'static str> {
    let number = (text != "latest").then(|| text.parse()).transpose();
    number.map_err(|_| "it is neither a number nor latest")
}

fn schema_id(text: &str) -> Result<SchemaId, String> {
    let guid = |_| {
        text.parse()
            .map(SchemaId::Guid)
            .map_err(|_| "it is neither a number nor a GUID".to_owned())
    };
    text.parse().map(SchemaId::Number).or_else(guid)
}

/// A name of the REST API, in any case and with hyphens.
fn named<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_value(json!(text.to_uppercase().replace('-', "_")))
        .map_err(|it| it.to_string())
}

/// Runs a command under `ottla schema`.
pub async fn run(command: SchemaCommand) -> CommandResult {
    match command {
        SchemaCommand::List(args) => list(args).await,
        SchemaCommand::Get(args) => get(args).await,
        SchemaCommand::Register(args) => register(args).await,
        SchemaCommand::Check(args) => check(args).await,
        SchemaCommand::Diff(args) => diff(args).await,
        SchemaCommand::Delete(args) => delete(args).await,
        SchemaCommand::Config(args) => config(args).await,
        SchemaCommand::Import(args) => import::run(args).await,
        SchemaCommand::Violations(args) => violations(args).await,
    }
}

async fn list(args: ListArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let all = schemas::list(
        &client,
        &args.prefix.unwrap_or_default(),
        args.deleted,
        (0, usize::MAX),
    )
    .await?;
    Ok(output::print(args.request.output.output, &all, |all| {
        let mut table = Table::new(["SUBJECT", "FORMAT", "VERSION", "ID"]);
        for Listed {
            subject,
            version,
            id,
            format,
            deleted,
        } in all
        {
            let version = if *deleted {
                format!("{version} (deleted)")
            } else {
                version.to_string()
            };
            table.row([
                subject.clone(),
                (*format).to_owned(),
                version,
                id.to_string(),
            ]);
        }
        table.render()
    })?)
}

async fn get(args: GetArgs) -> CommandResult {
    let (registry, format) = (
        registry(&session::open(&args.request).await?),
        args.request.output.output,
    );
    Ok(match args.id {
        Some(id) => output::print(format, &registry.definition(id).await?, Definition::pretty),
        None => {
            let found = registry
                .version(&args.subject.unwrap_or_default(), args.version)
                .await?;
            if found.deleted {
                output::note(format_args!("version {} is soft-deleted", found.version));
            }
            output::print(format, &found, |it| it.definition.pretty())
        }
    }?)
}

async fn register(args: SubmitArgs) -> CommandResult {
    let definition = args.described.read(&args.file)?;
    let registry = registry(&session::open(&args.request).await?);
    let registered = registry
        .register(&args.subject, &definition, args.normalize)
        .await?;
    Ok(output::print(
        args.request.output.output,
        &registered,
        |it| {
            format!(
                "{} version {} has the id {}\n",
                it.subject, it.version, it.id
            )
        },
    )?)
}

async fn check(args: SubmitArgs) -> CommandResult {
    let definition = args.described.read(&args.file)?;
    let registry = registry(&session::open(&args.request).await?);
    let messages = registry
        .check(&args.subject, &definition, args.normalize)
        .await?;
    if registry
        .versions(&args.subject, false)
        .await
        .is_err_and(|it| it.is_not_found())
    {
        output::note(format_args!(
            "{} has no version to compare with",
            args.subject
        ));
    }
    let verdict = json!({"is_compatible": messages.is_empty(), "messages": messages});
    output::print(args.request.output.output, &verdict, |_| {
        match messages.is_empty() {
            true => "compatible\n".to_owned(),
            false => format!("incompatible:\n  {}\n", messages.join("\n  ")),
        }
    })?;
    messages
        .is_empty()
        .then_some(())
        .ok_or_else(|| CommandError::condition_told("the schema is incompatible"))
}

async fn diff(args: DiffArgs) -> CommandResult {
    let (subject, file) = (&args.subject, args.file.as_ref());
    let given = file.map(|it| args.described.read(it)).transpose()?;
    let registry = registry(&session::open(&args.request).await?);
    let (new, new_name, from) = match (given, file) {
        (Some(mut given), Some(file)) => {
            for it in given.references.iter_mut().filter(|it| it.version == -1) {
                it.version = registry.version(&it.subject, None).await?.version;
            }
            // As it would be stored.
            let bundle: Bundle = registry.bundle(given.clone().into()).await?;
            given.schema = Schema::parse(&bundle)?.text(false);
            (given.into(), file.display().to_string(), args.from)
        }
        _ => {
            let new = registry.version(subject, args.to).await?;
            let before = registry
                .versions(subject, true)
                .await?
                .into_iter()
                .rfind(|it| *it < new.version);
            let from = args.from.or(before).ok_or_else(|| {
                anyhow::anyhow!("{subject} has no version before {}", new.version)
            })?;
            (
                new.definition,
                format!("{subject} version {}", new.version),
                Some(from),
            )
        }
    };
    let old = registry.version(subject, from).await?;
    let (old_name, diff) = (
        format!("{subject} version {}", old.version),
        schemas::diff(&old.definition, &new),
    );
    let shown = json!({"from": old_name, "to": new_name, "diff": diff});
    Ok(output::print(
        args.request.output.output,
        &shown,
        |_| match diff.is_empty() {
            true => String::new(),
            false => format!("--- {old_name}\n+++ {new_name}\n{diff}"),
        },
    )?)
}

async fn delete(args: DeleteArgs) -> CommandResult {
    let subject = &args.subject;
    if args.permanent && !args.yes {
        let consequence = "records with these schemas can no longer be decoded";
        confirm(
            &format!("Delete them for good? Then {consequence}."),
            consequence,
        )?;
    }
    let registry = registry(&session::open(&args.request).await?);
    let versions = registry
        .delete(subject, args.version, args.permanent)
        .await
        .map_err(|error| match error.error_code {
            Code::SUBJECT_SOFT_DELETED | Code::VERSION_SOFT_DELETED => error
                .error_code
                .with("it is soft-deleted already; --permanent removes it"),
            Code::SUBJECT_NOT_SOFT_DELETED | Code::VERSION_NOT_SOFT_DELETED => {
                Code::NOT_PERMITTED.with("it is still live; first delete it without --permanent")
            }
            _ => error,
        })?;
    let deleted = json!({"subject": subject, "versions": versions, "permanent": args.permanent});
    let how = if args.permanent { " permanently" } else { "" };
    Ok(output::print(args.request.output.output, &deleted, |_| {
        format!(
            "deleted {} of {subject}{how}\n",
            counted(versions.len(), "version")
        )
    })?)
}

async fn config(args: ConfigArgs) -> CommandResult {
    let registry = registry(&session::open(&args.request).await?);
    let subject = args.subject.as_deref().unwrap_or(GLOBAL);
    let set = Config {
        compatibility_level: args.compatibility,
        compatibility_policy: args.policy,
        ..Config::default()
    };
    if set != Config::default() {
        registry.set_config(subject, &set).await?;
    }
    match registry.own_config(subject).await? {
        Some(_) if args.reset => registry.delete_config(subject).await?,
        None if subject != GLOBAL => output::note(format_args!("{subject} inherits the default")),
        _ => {}
    }
    Ok(output::print(
        args.request.output.output,
        &registry.config(subject).await?,
        |it| {
            let policy = if it.compatibility_policy == Some(Policy::Lenient) {
                ", lenient"
            } else {
                ""
            };
            format!(
                "{}{policy}\n",
                it.compatibility_level.unwrap_or_default().name()
            )
        },
    )?)
}

async fn violations(args: ViolationsArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let found = schemas::violations(&client, args.topic.as_deref()).await;
    if let Some(topic) = args.topic.as_ref().filter(|_| found.violations.is_empty()) {
        client.admin().describe_topic(topic).await?;
    }
    output::print(args.request.output.output, &found, |found| {
        let mut table = Table::new([
            "TOPIC", "CLIENT", "USER", "ADDRESS", "RECORDS", "OUTCOME", "LAST", "REASON",
        ]);
        for it in found.violations.iter().cloned() {
            let (outcome, last) = (
                if it.refused { "refused" } else { "reported" },
                timestamp::show(it.last_timestamp_ms),
            );
            table.row([
                it.topic,
                it.client_id,
                it.user,
                it.address,
                it.records.to_string(),
                outcome.to_owned(),
                last,
                it.last_message,
            ]);
        }
        table.render()
    })?;
    match found.silent.first() {
        Some(it) => Err(CommandError::new(
            crate::exit::Exit::Partly,
            anyhow::anyhow!("broker {} is missing: {}", it.broker, it.reason),
        )),
        None => Ok(()),
    }
}
