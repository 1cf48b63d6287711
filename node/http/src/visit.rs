//! A request for a page of the console, or for a change that one of its forms makes.

use std::sync::Arc;

use http::header::{CONTENT_DISPOSITION, HeaderValue};
use http::{Method, StatusCode};
use ottla_client::Client;
use ottla_model::ErrorCode;
use ottla_schema::worker::Workers;
use ottla_views::timeseries::Scope;

use crate::answer::{Answer, Failure, Page};
use crate::console::Console;
use crate::door::Node;
use crate::node::state;
use crate::pages::{
    access, brokers, charts, groups, mirrors, overview, reassignments, records, topic, transactions,
};
use crate::request::{Fields, Request};
use crate::visitor::{Denied, Visitor};

pub type Outcome = Result<Answer, Failure>;

pub struct Visit<'a> {
    pub node: &'a dyn Node,
    pub console: &'a Console,
    pub client: &'a Client,
    pub visitor: &'a Visitor,
    /// `None` for an anonymous user.
    pub user: Option<String>,
    pub request: &'a Request,
    /// The parameters of the route.
    pub path: Fields,
}

impl Visit<'_> {
    /// What the page is about.
    pub fn name(&self) -> &str {
        self.path.get("name").unwrap_or_default()
    }

    pub fn number<T: std::str::FromStr>(&self, parameter: &str) -> Result<T, Failure> {
        let text = self.path.get(parameter).unwrap_or_default();
        text.parse()
            .map_err(|_| Failure::invalid(format!("'{text}' is no number")))
    }

    pub fn query(&self) -> Fields {
        self.request.query.clone()
    }

    pub fn form(&self) -> &Fields {
        &self.request.form
    }

    /// What a form is filled with: the posted fields, or else the query.
    pub fn fields(&self) -> &Fields {
        match self.request.method {
            Method::POST => &self.request.form,
            _ => &self.request.query,
        }
    }

    /// After an error, a browser gets its form again, with the error and with what was typed.
    pub async fn or_form(&self, outcome: Outcome, form: impl Future<Output = Outcome>) -> Outcome {
        match outcome {
            Err(failure) if !self.request.wants_json => match form.await {
                Ok(form) => Ok(form.with_error(failure)),
                Err(_) => Err(failure),
            },
            outcome => outcome,
        }
    }

    /// Data is only deleted for a user who has typed its name.
    pub fn check_typed_name(&self, what: &str) -> Result<(), Failure> {
        let name = self.name();
        match self.form().get("name") == Some(name) {
            true => Ok(()),
            false => Err(Failure::invalid(format!(
                "nothing was deleted; to delete {what}, type the name {name}"
            ))),
        }
    }

    /// Writes a change to the audit log that brokers do not log for other clients.
    pub fn audit(&self, change: &str) {
        let user = self.user.as_deref().unwrap_or("ANONYMOUS");
        tracing::info!(
            target: "ottla::audit",
            user = %format_args!("User:{user}"),
            address = self.visitor.connection.peer().map(tracing::field::display),
            client_id = ?crate::console::CLIENT_ID,
            change,
            "changed"
        );
    }

    pub fn page(&self, page: &impl Page) -> Outcome {
        Ok(Answer::page(page, self.request.wants_json))
    }

    /// A program gets the result of a change, and a browser is led to the page that shows it.
    pub fn changed(&self, shown_at: &str) -> Outcome {
        Ok(if self.request.wants_json {
            state(Ok(()))
        } else {
            Answer::see(shown_at)
        })
    }

    pub async fn charts(&self, scope: Scope) -> Outcome {
        let charts = charts::load(self.console, self.client, scope, &self.request.query).await?;
        charts.check_group(self.client).await?;
        self.page(&charts)
    }

    pub async fn with_charts(&self, scope: Scope) -> Outcome {
        let Visit {
            console,
            client,
            request,
            ..
        } = *self;
        let charts = charts::within(console, client, scope.clone(), request);
        match &scope {
            Scope::Cluster => match tokio::join!(overview::load(console, client), charts) {
                (Err(error), _)
                    if !request.wants_json
                        && error.code() == Some(ErrorCode::ClusterAuthorizationFailed) =>
                {
                    self.page(&overview::Hidden)
                }
                (page, charts) => self.page(&page?.with(charts?)),
            },
            Scope::Broker(id) => {
                let (page, charts) = tokio::join!(brokers::describe(client, *id), charts);
                self.page(&page?.with(charts?))
            }
            Scope::Topic(name) => {
                let (page, charts) = tokio::join!(topic::overview(self, name), charts);
                self.page(&page?.with(charts?))
            }
            Scope::Group(name) => {
                let (page, charts) = tokio::join!(groups::describe(console, client, name), charts);
                self.page(&page?.with(charts?))
            }
        }
    }

    /// The schema workers, on the visitor's account.
    pub async fn workers(&self) -> Result<Arc<dyn Workers>, Failure> {
        match self.node.schema_registry(self.visitor).await {
            Ok(registry) => Ok(registry),
            Err(Denied::Unavailable(reason)) => Err(Failure::unavailable(&reason)),
            Err(Denied::Unknown(reason) | Denied::Forbidden(reason)) => {
                Err(Failure::refused(reason))
            }
        }
    }

    pub async fn download(&self) -> Outcome {
        let record = records::one(self).await?.record;
        let file = format!(
            "attachment; filename=\"{}-{}-{}\"",
            self.name(),
            record.partition,
            record.offset
        );
        let answer = Answer::new(
            StatusCode::OK,
            "application/octet-stream",
            record.value.unwrap_or_default(),
        );
        // Names of topics are plain.
        Ok(match HeaderValue::from_str(&file) {
            Ok(file) => answer.with(CONTENT_DISPOSITION, file),
            Err(_) => answer,
        })
    }

    pub async fn access(&self) -> Outcome {
        let part = self.request.rest();
        if self.request.method != Method::POST {
            return access::show(self.client, self.visitor, &part, self.request).await;
        }
        match access::change(self.client, &part, self.request).await? {
            access::Outcome::Made(shown_at) => self.changed(shown_at),
            access::Outcome::Refused(answer) => Ok(answer),
        }
    }

    pub async fn delete_group(&self) -> Outcome {
        self.client.groups().delete(self.name()).await?;
        self.changed("/groups")
    }

    pub async fn abort_transaction(&self) -> Outcome {
        transactions::abort(self.client, self.name(), self.form()).await?;
        self.changed(&transactions::path(self.name()))
    }

    pub async fn pause_mirror(&self, is_paused: bool) -> Outcome {
        self.changed(&mirrors::set_paused(self.client, self.name(), self.form(), is_paused).await?)
    }

    pub async fn cancel_reassignment(&self) -> Outcome {
        reassignments::cancel(self.client, self.form()).await?;
        self.changed("/reassignments")
    }
}
