//! Adds partitions to a topic, changes its replication factor, and deletes it.

use maud::{Markup, html};
use ottla_views::text::counted;

use super::{check_topic_id, describe, header, overview, path};
use crate::answer::Answer;
use crate::pages::forms;
use crate::visit::{Outcome, Visit};

/// A form that is posted to `action`, below the topic's path.
fn form_page(visit: &Visit<'_>, action: &str, title: &str, fields: &Markup) -> Answer {
    let name = visit.name();
    let content = html! {
        (header(name, ""))
        form.card method="post" action={ (path(name)) "/" (action) } { h2 { (title) } (fields) }
    };
    Answer::form(&format!("Topics: {name}"), content)
}

/// Says what a posted change would destroy, and offers the same form without the field `ask`.
pub fn confirmation(visit: &Visit<'_>, action: &str, losses: &[String]) -> Answer {
    let fields = html! {
        @for loss in losses { p.verdict.bad { "With this change, " (loss) "." } }
        (forms::hidden(visit.form(), &["setting", "value", "replication_factor"]))
        (forms::destroy("Make the change", &format!("{}/{action}", path(visit.name()))))
    };
    form_page(visit, action, "Nothing has been changed yet", &fields)
}

pub async fn partitions_form(visit: &Visit<'_>) -> Outcome {
    let count = describe(visit.client, visit.name())
        .await?
        .described
        .partitions
        .len();
    let fields = html! {
        p {
            "The topic has " (counted(count, "partition")) ". Partitions cannot be removed again. \
             New records of a key may go to another partition than the key's earlier records."
        }
        label { "Partitions in total"
            input name="partitions" type="number" min=(count + 1) required
                value=[visit.form().get("partitions")];
        }
        (forms::submit("Add partitions", &path(visit.name())))
    };
    Ok(form_page(visit, "partitions", "Add partitions", &fields))
}

pub async fn add_partitions(visit: &Visit<'_>) -> Outcome {
    let total = visit.form().need_parsed("partitions")?;
    visit
        .client
        .admin()
        .create_partitions(visit.name(), total)
        .await?;
    visit.changed(&path(visit.name()))
}

pub async fn replication_factor_form(visit: &Visit<'_>) -> Outcome {
    let factor = describe(visit.client, visit.name())
        .await?
        .replication_factor();
    let fields = html! {
        p {
            "The replication factor is " (factor) ". New replicas are copied in the background. "
            a href="/reassignments" { "Reassignments" } " has their progress and their throttle."
        }
        label { "New replication factor"
            input name="replication_factor" type="number" min="1" required
                value=[visit.form().get("replication_factor")];
        }
        input type="hidden" name="ask" value="true";
        (forms::submit("Change", &path(visit.name())))
    };
    Ok(form_page(
        visit,
        "replication-factor",
        "Change the replication factor",
        &fields,
    ))
}

pub async fn set_replication_factor(visit: &Visit<'_>) -> Outcome {
    let (name, form) = (visit.name(), visit.form());
    let factor: u16 = form.need_parsed("replication_factor")?;
    if form.is_on("ask")?
        && usize::from(factor) < describe(visit.client, name).await?.replication_factor()
    {
        let kept = counted(factor, "replica");
        let loss = format!("each partition keeps {kept}, and its other replicas will be deleted");
        let mut losses = vec![loss];
        if factor < 3 {
            losses
                .push("the failure of one broker can stop writes (see min.insync.replicas)".into());
        }
        return Ok(confirmation(visit, "replication-factor", &losses));
    }
    visit
        .client
        .admin()
        .alter_replication_factor(name, factor.into())
        .await?;
    visit.changed(&path(name))
}

pub async fn delete_form(visit: &Visit<'_>) -> Outcome {
    let topic = overview(visit, visit.name()).await?;
    let fields = html! {
        p.verdict.bad { "This deletes the topic with all its records." }
        (topic.facts())
        input type="hidden" name="topic_id" value=[&topic.described.topic_id];
        (forms::typed_name("topic"))
        (forms::destroy("Delete the topic", &path(visit.name())))
    };
    Ok(form_page(visit, "delete", "Delete the topic", &fields))
}

pub async fn delete(visit: &Visit<'_>) -> Outcome {
    check_topic_id(visit).await?;
    visit.check_typed_name("the topic")?;
    visit.client.admin().delete_topic(visit.name()).await?;
    visit.changed("/topics")
}
