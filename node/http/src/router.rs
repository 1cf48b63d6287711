//! Which path leads to which page.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use futures::FutureExt as _;
use http::header::{CONTENT_DISPOSITION, HeaderValue, WWW_AUTHENTICATE};
use http::{Method, StatusCode};
use ottla_client::Client;
use ottla_model::ErrorCode;
use ottla_shell::metrics::{CONTENT_TYPE, Metrics};
use ottla_views::timeseries::Scope;
use serde::Serialize;

use crate::answer::{Answer, Failure};
use crate::console::{Console, Consoles};
use crate::door::Site;
use crate::pages::layout::{self, segment};
use crate::pages::login::Login;
use crate::pages::{
    access, brokers, charts, clients, drills, groups, history, leaders, messages, mirrors,
    overview, quorum, reassignments, topic, topics, transactions,
};
use crate::request::{Fields, Request};
use crate::visitor::{Denied, Visitor, keep};

const STYLE: &str = include_str!("assets/console.css");
const SCRIPT: &str = include_str!("assets/console.js");

/// What a probe is told.
#[derive(Debug, Serialize)]
struct State {
    ok: bool,
    /// Why not.
    reason: Option<String>,
}

fn state(state: Result<(), String>) -> Answer {
    let status = match &state {
        Ok(()) => StatusCode::OK,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    Answer::json(
        status,
        &State {
            ok: state.is_ok(),
            reason: state.err(),
        },
    )
}

/// Whether a program asks here for the node's health. That takes neither time nor memory.
pub fn is_probe(method: &Method, path: &str) -> bool {
    method == Method::GET && matches!(path, "/livez" | "/startedz" | "/readyz")
}

/// Whether a request is a probe or a scrape. Those come under any DNS name of the node.
pub fn is_monitoring(method: &Method, path: &str) -> bool {
    let is_scrape = method == Method::GET && matches!(path, "/metrics" | "/metrics/kafka");
    is_scrape || is_probe(method, path)
}

/// The kind of a request, for its metrics.
pub fn api(request: &Request) -> &'static str {
    match request.path.first().map(String::as_str) {
        Some("livez" | "readyz" | "startedz") => "health",
        Some("metrics") => "metrics",
        _ if request.wants_json => "api",
        _ => "console",
    }
}

async fn metrics(site: &Site, text: fn(&Metrics) -> String) -> Result<Answer, Failure> {
    let metrics = site.node.metrics().clone();
    // Gathering reads the state of all partitions.
    let text = ottla_shell::env::spawn_blocking(move || text(&metrics)).await;
    let text = text.map_err(|_| Failure::unavailable("the metrics cannot be gathered"))?;
    Ok(Answer::new(StatusCode::OK, CONTENT_TYPE, text))
}

/// What is logged.
#[derive(Debug, Serialize)]
struct Log {
    filter: String,
}

/// Shows what the node logs, or changes it until it ends.
fn log(site: &Site, request: &Request) -> Result<Answer, Failure> {
    if request.method == Method::POST {
        if !site.is_writable {
            return Err(Failure::refused("console.enabled is false".to_owned()));
        }
        let filter = request.form.need("filter")?;
        site.node.set_log_filter(filter).map_err(Failure::invalid)?;
    }
    let filter = site.node.log_filter();
    Ok(Answer::json(StatusCode::OK, &Log { filter }))
}

/// Leads a browser to the form on which people log in. A program is told what it needs.
fn ask_to_log_in(request: &Request, denied: &Denied) -> Result<Answer, Failure> {
    let message = match denied {
        Denied::Unknown(message) => message,
        Denied::Forbidden(message) => return Err(Failure::refused(message.clone())),
        Denied::Unavailable(message) => return Err(Failure::unavailable(message)),
    };
    let is_page = api(request) == "console" && request.method == Method::GET;
    if !is_page {
        return Ok(unauthorized(message));
    }
    let path: Vec<String> = request.path.iter().map(|it| segment(it)).collect();
    let wanted = format!("/{}{}", path.join("/"), request.query.text());
    let query = Fields::default().with("to", Some(&wanted));
    Ok(Answer::see(&format!("/login{query}")))
}

/// Tells a program that it has to authenticate.
pub fn unauthorized(message: &str) -> Answer {
    let challenge = HeaderValue::from_static("Basic realm=\"ottla\"");
    Answer::json(StatusCode::UNAUTHORIZED, &state_of(message)).with(WWW_AUTHENTICATE, challenge)
}

fn state_of(reason: &str) -> State {
    State {
        ok: false,
        reason: Some(reason.to_owned()),
    }
}

/// Shows the form, checks a password, or ends a session.
async fn log_in(site: &Site, visitor: &Visitor, request: &Request) -> Result<Answer, Failure> {
    let fields = match request.method {
        Method::POST => &request.form,
        _ => &request.query,
    };
    let to = fields.get("to").filter(|to| is_here(to));
    let to = to.unwrap_or("/").to_owned();
    if request.method != Method::POST {
        return Ok(Answer::page(&Login { to, error: None }, request.wants_json));
    }
    let (user, password) = (fields.need("user")?, fields.need("password")?);
    let authorization = BASE64_STANDARD.encode(format!("{user}\0{password}"));
    let shown = Visitor {
        authorization: Some(format!("Plain {authorization}")),
        ..visitor.clone()
    };
    match site.node.open_session(&shown).await {
        Ok(session) => {
            let answer = Answer::see(&to);
            Ok(match keep(Some(&session)) {
                Some((name, value)) => answer.with(name, value),
                None => answer,
            })
        }
        Err(Denied::Unavailable(message)) => Err(Failure::unavailable(&message)),
        Err(Denied::Unknown(error) | Denied::Forbidden(error)) => {
            let error = Some(error);
            Ok(Answer::page(&Login { to, error }, request.wants_json))
        }
    }
}

/// Whether a link leads to a page of this node. Browsers read `\` as `/`, and skip tabs and line
/// ends.
fn is_here(link: &str) -> bool {
    let is_path = link.starts_with('/') && !link[1..].starts_with(['/', '\\']);
    is_path && !link.chars().any(char::is_control)
}

fn log_out() -> Answer {
    let answer = Answer::see("/login");
    match keep(None) {
        Some((name, value)) => answer.with(name, value),
        None => answer,
    }
}

/// Answers a request.
pub async fn route(site: &Site, visitor: &Visitor, request: Request) -> Result<Answer, Failure> {
    let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
    let is_read = matches!(request.method, Method::GET | Method::HEAD);
    if is_read {
        match path[..] {
            ["livez"] => return Ok(state(Ok(()))),
            ["startedz"] => return Ok(state(site.node.started())),
            ["readyz"] => return Ok(state(site.node.ready())),
            _ => {}
        }
    }
    if let ["metrics" | "log", ..] | ["drills", ..] = path[..]
        && let Err(denied) = site.node.admit(visitor, !is_read).await
    {
        return ask_to_log_in(&request, &denied);
    }
    match path[..] {
        ["metrics"] if is_read => return metrics(site, Metrics::text).await,
        ["metrics", "kafka"] if is_read => return metrics(site, Metrics::kafka_text).await,
        ["log"] => return log(site, &request),
        _ => {}
    }
    let Some(consoles) = &site.consoles else {
        return Err(Failure::not_found(
            "such page on this port; it has /livez, /readyz, /startedz and /metrics",
        ));
    };
    if is_read {
        match path[..] {
            ["assets", "console.css"] => {
                return Ok(Answer::new(
                    StatusCode::OK,
                    "text/css; charset=utf-8",
                    STYLE,
                ));
            }
            ["assets", "console.js"] => {
                return Ok(Answer::new(
                    StatusCode::OK,
                    "text/javascript; charset=utf-8",
                    SCRIPT,
                ));
            }
            _ => {}
        }
    }
    match path[..] {
        ["login"] => return log_in(site, visitor, &request).await,
        ["logout"] if !is_read => return Ok(log_out()),
        _ => {}
    }
    let user = match site.node.identify(visitor).await {
        Ok(user) => user,
        Err(denied) => return ask_to_log_in(&request, &denied),
    };
    let unknown = Visitor {
        connection: visitor.connection.clone(),
        authorization: None,
    };
    // Credentials that the node ignores are not sent on.
    let visitor = if user.is_some() { visitor } else { &unknown };
    layout::for_user(
        user.clone(),
        show_or_change(site, consoles, visitor, user.as_deref(), &path, &request),
    )
    .await
}

async fn show_or_change(
    site: &Site,
    consoles: &Consoles,
    visitor: &Visitor,
    user: Option<&str>,
    path: &[&str],
    request: &Request,
) -> Result<Answer, Failure> {
    if let ["drills", rest @ ..] = path {
        // Needs no cluster that answers.
        return drills::answer(site.drills.as_ref(), rest, request).await;
    }
    let user = user.filter(|_| visitor.credentials().is_some());
    let address = match (
        site.node.forwards_address(visitor, user),
        visitor.connection.peer(),
    ) {
        (Ok(forwards), Some(address)) => forwards.then_some(address),
        (Ok(_), None) => return Err(Failure::unavailable("the connection is closed")),
        (Err(denied), _) => return ask_to_log_in(request, &denied),
    };
    let console = consoles.of(visitor, address);
    let client = console.client().await?;
    match request.method {
        Method::GET | Method::HEAD => show(&console, &client, visitor, path, request).await,
        Method::POST => change(&client, path, request).await,
        _ => Err(Failure::invalid("only GET and POST are served".to_owned())),
    }
}

async fn show(
    console: &Console,
    client: &Client,
    visitor: &Visitor,
    path: &[&str],
    request: &Request,
) -> Result<Answer, Failure> {
    let json = request.wants_json;
    let query = request.query.clone();
    if let [of @ .., "charts"] = path
        && let Some(scope) = scope(of)?
    {
        let charts = charts::load(console, client, scope, &query).await?;
        charts.check_group(client).await?;
        return Ok(Answer::page(&charts, json));
    }
    if let Some(scope) = scope(path)? {
        // Unboxed, the type of the future exceeds the compiler's recursion limit.
        return show_with_charts(console, client, scope, request)
            .boxed()
            .await;
    }
    Ok(match *path {
        ["topics"] => Answer::page(&topics::list(client, query)?, json),
        ["topics", name, "messages"] => {
            Answer::page(&messages::load(client, name, query).await?, json)
        }
        ["topics", name, "messages", partition, offset] => {
            let record = message(client, name, partition, offset).await?;
            Answer::page(&record, json)
        }
        ["topics", name, "messages", partition, offset, "value"] => {
            let messages::Message(record) = message(client, name, partition, offset).await?;
            let file = format!("attachment; filename=\"{name}-{partition}-{offset}\"");
            let answer = Answer::new(
                StatusCode::OK,
                "application/octet-stream",
                record.value.unwrap_or_default(),
            );
            // Names of topics are plain.
            match HeaderValue::from_str(&file) {
                Ok(file) => answer.with(CONTENT_DISPOSITION, file),
                Err(_) => answer,
            }
        }
        ["groups"] => Answer::page(&groups::list(client, query).await?, json),
        ["groups", name, "reset"] => {
            Answer::page(&groups::reset(client, name, query, false).await?, json)
        }
        ["clients"] => Answer::page(&clients::list(console, client, query).await, json),
        ["brokers"] => Answer::page(&brokers::list(client), json),
        ["access", ref part @ ..] => access::show(client, visitor, part, request).await?,
        ["history"] => Answer::page(&history::load(client, query).await?, json),
        ["leaders"] => Answer::page(&leaders::load(client, query)?, json),
        ["mirrors"] => Answer::page(&mirrors::list(client, None).await?, json),
        ["mirrors", name] => Answer::page(&mirrors::list(client, Some(name)).await?, json),
        ["quorum"] => Answer::page(&quorum::load(client).await?, json),
        ["reassignments"] => Answer::page(&reassignments::list(client).await?, json),
        ["transactions"] => Answer::page(&transactions::list(client, query).await?, json),
        ["transactions", id] => Answer::page(&transactions::describe(client, id).await?, json),
        _ => return Err(Failure::not_found("such page")),
    })
}

/// What the page at a path is about, if it has charts.
fn scope(path: &[&str]) -> Result<Option<Scope>, Failure> {
    Ok(match *path {
        [] => Some(Scope::Cluster),
        ["brokers", id] => Some(Scope::Broker(number(id)?)),
        ["topics", name] => Some(Scope::Topic(name.to_owned())),
        ["groups", name] => Some(Scope::Group(name.to_owned())),
        _ => None,
    })
}

async fn show_with_charts(
    console: &Console,
    client: &Client,
    scope: Scope,
    request: &Request,
) -> Result<Answer, Failure> {
    let json = request.wants_json;
    let charts = charts::within(console, client, scope.clone(), request);
    Ok(match &scope {
        Scope::Cluster => match tokio::join!(overview::load(console, client), charts) {
            (Err(error), _)
                if !json && error.code() == Some(ErrorCode::ClusterAuthorizationFailed) =>
            {
                Answer::page(&overview::Hidden, json)
            }
            (page, charts) => Answer::page(&page?.with(charts?), json),
        },
        Scope::Broker(id) => {
            let (page, charts) = tokio::join!(brokers::describe(client, *id), charts);
            Answer::page(&page?.with(charts?), json)
        }
        Scope::Topic(name) => {
            let (page, charts) = tokio::join!(topic::describe(client, name), charts);
            Answer::page(&page?.with(charts?), json)
        }
        Scope::Group(name) => {
            let (page, charts) = tokio::join!(groups::describe(console, client, name), charts);
            Answer::page(&page?.with(charts?), json)
        }
    })
}

async fn message(
    client: &Client,
    topic: &str,
    partition: &str,
    offset: &str,
) -> Result<messages::Message, Failure> {
    let record = messages::one(client, topic, number(partition)?, number(offset)?).await?;
    Ok(messages::Message(record))
}

fn number<T: std::str::FromStr>(text: &str) -> Result<T, Failure> {
    let parsed = text.parse();
    parsed.map_err(|_| Failure::invalid(format!("'{text}' is no number")))
}

/// Makes a change. A program gets its result, and a browser is led to the page that shows it.
async fn change(client: &Client, path: &[&str], request: &Request) -> Result<Answer, Failure> {
    let (form, json) = (&request.form, request.wants_json);
    let topic = |name: &str| format!("/topics/{}", segment(name));
    let shown_at = match *path {
        ["topics"] => topic(&topics::create(client, form).await?),
        ["topics", name, "settings"] => {
            topic::alter(client, name, form).await?;
            topic(name)
        }
        ["topics", name, "partitions"] => {
            topic::grow(client, name, form).await?;
            topic(name)
        }
        ["topics", name, "delete"] => {
            confirmed(form, name)?;
            client.admin().delete_topic(name).await?;
            "/topics".to_owned()
        }
        ["topics", name, "messages"] => {
            let produced = messages::produce(client, name, form).await?;
            if json {
                return Ok(Answer::json(StatusCode::OK, &produced));
            }
            format!(
                "{}/messages/{}/{}",
                topic(name),
                produced.partition,
                produced.offset
            )
        }
        ["groups", name, "reset"] => {
            let reset = groups::reset(client, name, form.clone(), true).await?;
            return Ok(Answer::page(&reset, json));
        }
        ["groups", name, "delete"] => {
            client.groups().delete(name).await?;
            "/groups".to_owned()
        }
        ["transactions", id, "abort"] => {
            transactions::abort(client, id, form).await?;
            transactions::path(id)
        }
        ["mirrors", name, "pause"] => mirrors::set_paused(client, name, form, true).await?,
        ["mirrors", name, "resume"] => mirrors::set_paused(client, name, form, false).await?,
        ["reassignments", "cancel"] => {
            reassignments::cancel(client, form).await?;
            "/reassignments".to_owned()
        }
        ["access", ref part @ ..] => match access::change(client, part, request).await? {
            access::Outcome::Made(shown_at) => shown_at.to_owned(),
            access::Outcome::Refused(answer) => return Ok(answer),
        },
        _ => return Err(Failure::not_found("such change")),
    };
    match json {
        true => Ok(state(Ok(()))),
        false => Ok(Answer::see(&shown_at)),
    }
}

/// Records are only deleted by somebody who typed the topic's name.
fn confirmed(form: &Fields, name: &str) -> Result<(), Failure> {
    match form.get("name") == Some(name) {
        true => Ok(()),
        false => Err(Failure::invalid(format!(
            "nothing was deleted; to delete the topic, type its name, {name}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_logs_in_stays_on_this_node() {
        for link in ["/", "/topics/orders?partition=3", "/topics/a%2F%2Fb"] {
            assert!(is_here(link), "{link}");
        }
        for link in [
            "",
            "topics",
            "https://x.example",
            "//x.example",
            "/\\x.example",
            "/\t/x.example",
            "/\n\\x.example",
        ] {
            assert!(!is_here(link), "{link}");
        }
    }
}
