//! Creates a topic with its settings.

use std::collections::BTreeMap;

use maud::html;
use ottla_client::NewTopic;
use ottla_views::topics::effects::CLEANUP_POLICY;
use ottla_views::topics::{MIN_ISR, typed_setting};

use crate::answer::{Answer, Failure};
use crate::pages::{forms, topic};
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

/// The pattern of a field that is a setting of the topic.
pub const SETTING: &str = "*.*";

/// The settings of a form: the fields with a dot in their names, and the lines of `configs`.
pub fn configs(form: &Fields) -> Result<BTreeMap<String, String>, Failure> {
    let (lines, mut configs) = (form.pairs("configs")?, BTreeMap::new());
    let named = form
        .iter()
        .filter(|(name, value)| name.contains('.') && !value.is_empty());
    for (name, typed) in named.chain(lines.iter()) {
        let value = typed_setting(name, typed.trim()).map_err(Failure::invalid)?;
        if configs.insert(name.to_owned(), value).is_some() {
            return Err(Failure::invalid(format!("{name} is given twice")));
        }
    }
    Ok(configs)
}

pub async fn create(visit: &Visit<'_>) -> Outcome {
    let form = visit.form();
    let name = form.need("name")?;
    let topic = NewTopic {
        partitions: form.parsed("partitions")?,
        replication_factor: form.parsed("replication_factor")?,
        configs: configs(form)?.into_iter().collect(),
        ..NewTopic::new(name)
    };
    visit.client.admin().create_topic(topic).await?;
    visit.console.forget_usage().await;
    visit.changed(&topic::path(name))
}

pub fn form(visit: &Visit<'_>) -> Answer {
    let typed = visit.fields();
    let setting = |name, placeholder| forms::text(typed, name, name, placeholder);
    let choice = |name, values: &[&str]| {
        let options = [("", "default")]
            .into_iter()
            .chain(values.iter().map(|it| (*it, *it)));
        forms::select(typed.get(name), name, name, &Vec::from_iter(options))
    };
    let content = html! {
        h1 { "Create a topic" }
        form.card method="post" action="/topics" {
            label { "Name"
                input name="name" value=[typed.get("name")] required maxlength="249" autofocus
                    autocapitalize="off";
            }
            (forms::text(typed, "partitions", "Partitions", "default"))
            (forms::text(typed, "replication_factor", "Replication factor", "default"))
            h2 { "Settings" }
            (choice(CLEANUP_POLICY, &["delete", "compact", "compact,delete"]))
            (setting("retention.ms", "such as 7d, or unlimited"))
            (setting("retention.bytes", "per partition, such as 10GiB"))
            (setting(MIN_ISR, "default"))
            (setting("max.message.bytes", "such as 2MiB"))
            (choice("value.schema.validation", &["off", "report", "id", "payload"]))
            (forms::area(typed, "configs", "Further settings, one in each line", "segment.ms=1d"))
            (forms::submit("Create", "/topics"))
        }
    };
    Answer::form("Topics: create", content)
}
