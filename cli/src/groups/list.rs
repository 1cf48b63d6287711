//! A list of groups as text.

use ottla_views::groups::list::Listed;

use crate::output::{self, Table};

pub fn text(groups: &[Listed]) -> String {
    let mut table = Table::new(["NAME", "STATE", "PROTOCOL", "MEMBERS", "LAG"]);
    for group in groups {
        table.row([
            group.name.clone(),
            group.state.clone(),
            group.protocol.clone(),
            output::or_dash(group.members),
            output::or_dash(group.lag) + if group.lag_is_partial { "+" } else { "" },
        ]);
    }
    table.render()
}
