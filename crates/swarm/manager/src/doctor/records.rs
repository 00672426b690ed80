//! Finds the A or AAAA records that stay behind when the swarm moves the other record of a name.

use crate::name_servers::{A, AAAA, Zone};
use futures_util::future::join_all;
use model::doctor::{Diagnosis, Finding};
use model::provider::Purpose;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use store::Store;
use tokio::time::timeout;

/// The time for all questions, which is within that of an examination.
const LIMIT: Duration = Duration::from_secs(5);
/// The names that are checked. Each takes two sockets for each address of its name servers.
const MAX_NAMES: usize = 32;

/// The names that the swarm points at a node, each with that address, by zone.
pub(super) type Records = BTreeMap<String, Vec<(String, IpAddr)>>;

pub(super) fn of_swarm(view: &Store) -> Records {
    let providers = view
        .cluster()
        .into_iter()
        .flat_map(|it| &it.routing.providers);
    let records = providers.flat_map(|provider| {
        let goals = provider.calls.iter().map(|it| &it.goal);
        let goals = goals.filter(|it| it.purpose == Purpose::Record);
        goals.filter_map(|it| {
            Some((
                provider.spec.zone_of(&it.subject)?,
                &it.subject,
                it.value.parse().ok()?,
            ))
        })
    });
    let mut all = Records::new();
    for (zone, name, address) in records.take(MAX_NAMES) {
        all.entry(zone.into())
            .or_default()
            .push((name.clone(), address));
    }
    all
}

/// The address of the other family, or `Err` if no server answers.
async fn left_behind(zone: &Zone, name: &str, own: IpAddr) -> Result<Option<IpAddr>, ()> {
    let (v4, v6) = tokio::join!(zone.addresses(name, A), zone.addresses(name, AAAA));
    let all = [v4.ok_or(())?, v6.ok_or(())?].concat();
    // Without its own address, the name has those of a proxy.
    let other = all.iter().find(|it| it.is_ipv4() != own.is_ipv4());
    Ok(other.copied().filter(|_| all.contains(&own)))
}

async fn of_zone(apex: &str, names: &[(String, IpAddr)]) -> Vec<Result<Option<IpAddr>, ()>> {
    let all = async {
        let zone = Zone::find(apex).await;
        let each = names.iter().map(|it| left_behind(&zone, &it.0, it.1));
        join_all(Vec::from_iter(each)).await
    };
    (timeout(LIMIT, all).await).unwrap_or_else(|_| vec![Err(()); names.len()])
}

/// Has only findings, and what could not be checked.
pub(super) async fn examine(records: Records) -> Diagnosis {
    let zones = Vec::from_iter(records.iter().map(|(apex, names)| of_zone(apex, names)));
    let results = join_all(zones).await.into_iter().flatten();
    let mut found = Diagnosis::default();
    for ((name, _), result) in records.values().flatten().zip(results) {
        match result {
            Ok(None) => {}
            Ok(Some(other)) => found.findings.push(Finding {
                severe: false,
                check: "addresses".into(),
                from: Vec::new(),
                to: Vec::new(),
                problem: format!("{name} also has the address {other}, which the swarm does not move, so its clients would stay with a lost host"),
                remedy: "remove that record at the provider".into(),
            }),
            Err(()) => (found.unchecked).push(format!("the records of {name}: the leader gets no answer from its name servers")),
        }
    }
    found
}
