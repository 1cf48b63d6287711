//! What only the page of a share group has: start offsets, and the records that are in flight.

use maud::{Markup, html};
use ottla_views::groups::describe::Described;
use ottla_views::groups::share::State;
use ottla_views::text::{age, counted};

use crate::pages::layout::{or_dash, segment};

/// How many ranges of records in flight are listed.
const IN_FLIGHT_MAX: usize = 200;

/// Why dead letters cannot be written.
pub fn dead_letter_errors(group: &Described) -> Markup {
    html! {
        @for (it, share) in group.shares() {
            @if let Some(error) = &share.dead_letter_error {
                p.verdict.bad {
                    "The dead letters of " (it.topic) "-" (it.partition) " cannot be written: "
                    (error)
                }
            }
        }
    }
}

pub fn partitions(group: &Described) -> Markup {
    html! {
        h2 { "Partitions" }
        div.scroll { table {
            thead { tr {
                th { "Topic" } th.n { "Partition" } th.n { "Start offset" } th.n { "End" }
                th.n { "Lag" } th.n { "Waiting for" } th.n { "Acquired" } th.n { "In back-off" }
                th.n { "Awaiting dead letter" }
            } }
            tbody { @for (it, share) in group.shares() { tr {
                td { a href={ "/topics/" (segment(&it.topic)) } { (it.topic) } }
                td.n { (it.partition) }
                td.n { (or_dash(share.start_offset)) } td.n { (or_dash(it.end)) }
                td.n.warn[it.lag > Some(0)] { (or_dash(it.lag)) }
                td.n { (or_dash(it.lag_ms.map(age))) }
                @for state in [State::Acquired, State::BackOff, State::Archiving] {
                    td.n { (share.count(state)) }
                }
            } } }
        } }
        (in_flight(group))
    }
}

/// The records that are held longest come first.
fn in_flight(group: &Described) -> Markup {
    let all = group.shares();
    let all = all.flat_map(|(it, share)| share.in_flight.iter().map(move |records| (it, records)));
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(_, records)| std::cmp::Reverse(records.held_ms));
    html! {
        h2 { "Records in flight" }
        @if all.is_empty() {
            p.quiet { "All records that were delivered are finished." }
        } @else {
            div.scroll { table {
                thead { tr {
                    th { "Topic" } th.n { "Partition" } th.n { "Offsets" } th { "State" }
                    th.n { "Deliveries" } th { "Held by" } th.n { "Held for" }
                    th.n { "Time left" }
                } }
                tbody { @for (it, records) in all.iter().take(IN_FLIGHT_MAX) { tr {
                    td { (it.topic) } td.n { (it.partition) }
                    td.n {
                        a href={
                            "/topics/" (segment(&it.topic)) "/messages/" (it.partition) "/"
                            (records.first_offset)
                        } { (records.offsets()) }
                    }
                    td { (records.state.text()) } td.n { (records.delivery_count) }
                    td { (or_dash(records.member.as_ref())) }
                    td.n { (or_dash(records.held_ms.map(age))) }
                    td.n { (or_dash(records.remaining_ms.map(age))) }
                } } }
            } }
        }
        @if all.len() > IN_FLIGHT_MAX {
            p.quiet { "And " (counted(all.len() - IN_FLIGHT_MAX, "more range")) "." }
        }
    }
}
