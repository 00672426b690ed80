//! The fields of `node ls --usage`.

use api_types::hosts::NodeUsage;
use api_types::swarm::Node;
use client::Result;
use console::listing::Row;
use console::session::Session;
use notation::units::human_size;

const FIELDS: [&str; 3] = ["Memory", "Disk", "Largest"];
const SIZE_DIGITS: usize = 3;

pub(super) fn is_named_in(template: &str) -> bool {
    FIELDS.iter().any(|it| template.contains(&format!(".{it}")))
}

/// Adds the fields to each node's row. They are empty for a node that the leader has not heard.
pub(super) async fn add<'a>(
    session: &Session,
    rows: impl Iterator<Item = (&'a Node, &'a mut Row)>,
) -> Result<()> {
    let all: Vec<NodeUsage> = session.client.get("/swarm/usage", &[]).await?;
    for (node, row) in rows {
        let values = all.iter().find(|it| it.node_id == node.id).map(values);
        for (field, value) in FIELDS.into_iter().zip(values.unwrap_or_default()) {
            row.insert(field.into(), value.into());
        }
    }
    Ok(())
}

fn values(usage: &NodeUsage) -> [String; 3] {
    let size = |bytes: u64| human_size(i64::try_from(bytes).unwrap_or(i64::MAX), SIZE_DIGITS);
    let used = |total: u64, available: u64| {
        let used = total.saturating_sub(available);
        let percent = (u128::from(used) * 100).checked_div(total.into());
        percent.map_or_else(String::new, |it| {
            format!("{} / {} ({it}%)", size(used), size(total))
        })
    };
    let largest = usage
        .largest
        .iter()
        .map(|it| format!("{} {}", it.name, size(it.bytes)));
    [
        used(usage.memory_total, usage.memory_available),
        used(usage.disk_total, usage.disk_available),
        Vec::from_iter(largest).join(", "),
    ]
}
