//! Volume claims and copies, as `volume` and `node` show them.

use super::moves::summary;
use super::{backup, standbys};
use api_types::Timestamp;
use api_types::starling::{ProblemList, StarlingVolumeList, VolumeClaim, VolumeCopy};
use api_types::swarm::Node;
use api_types::volume::{Volume, VolumeList};
use client::{Error, Result};
use console::listing::{Format, Layout, Row, natural_order, row};
use console::session::{Session, object};
use notation::units::{human_duration, human_size};
use std::collections::BTreeMap;
use std::time::Duration;

/// The query parameter with which a manager adds the claims to its volume list. Other daemons ignore it.
pub(crate) const WITH_CLAIMS: (&str, &str) = ("claims", "1");

const SIZE_DIGITS: usize = 3;
/// How long the context's own host may take to respond before a manager is asked: enough for a slow SSH login.
const OWN_HOST_LIMIT: Duration = Duration::from_secs(4);

const CLAIMS: Layout = Layout {
    headings: &[
        ("Name", "VOLUME NAME"),
        ("Host", "HOST"),
        ("Status", "STATUS"),
        ("Service", "SERVICE"),
        ("NodeID", "NODE ID"),
        ("Phase", "PHASE"),
        ("Move", "MOVE"),
        ("Retired", "RETIRED"),
        ("Backup", "BACKUP"),
        ("Standby", "STANDBY"),
    ],
    table: r"{{.Name}}\t{{.Host}}\t{{.Status}}\t{{.Service}}\t{{.Retired}}\t{{.Move}}",
};

const CLAIMS_WITH_BACKUPS: Layout = Layout {
    table: r"{{.Name}}\t{{.Host}}\t{{.Status}}\t{{.Service}}\t{{.Retired}}\t{{.Move}}\t{{.Backup}}",
    ..CLAIMS
};

const CLAIMS_WITH_STANDBYS: Layout = Layout {
    table: r"{{.Name}}\t{{.Host}}\t{{.Status}}\t{{.Service}}\t{{.Retired}}\t{{.Move}}\t{{.Backup}}\t{{.Standby}}",
    ..CLAIMS
};

const BOTH: Layout = Layout {
    headings: &[
        ("Driver", "DRIVER"),
        ("Name", "VOLUME NAME"),
        ("Claim", "CLAIM"),
        ("Size", "SIZE"),
        ("Age", "AGE"),
        ("Backup", "BACKUP"),
        ("Standby", "STANDBY"),
    ],
    table: r"{{.Driver}}\t{{.Name}}\t{{.Claim}}\t{{.Size}}\t{{.Age}}",
};

const BOTH_WITH_BACKUPS: Layout = Layout {
    table: r"{{.Driver}}\t{{.Name}}\t{{.Claim}}\t{{.Size}}\t{{.Age}}\t{{.Backup}}",
    ..BOTH
};

const BOTH_WITH_STANDBYS: Layout = Layout {
    table: r"{{.Driver}}\t{{.Name}}\t{{.Claim}}\t{{.Size}}\t{{.Age}}\t{{.Backup}}\t{{.Standby}}",
    ..BOTH
};

/// Whether the default tables have a column for standbys, and with it one for backups.
pub(super) fn has_standbys(ours: &StarlingVolumeList) -> bool {
    ours.claims.iter().any(|it| it.standbys.is_some())
}

/// Switches to another manager if the context's host does not respond. A host that responds is kept even if it is a worker,
/// so that it lists its own volumes.
pub(super) async fn leave_silent_host(session: &mut Session) {
    if client::Failover::of(session.client.host()).is_none() {
        return;
    }
    let ping = session.client.get_bytes("/_ping", &[]);
    if !matches!(tokio::time::timeout(OWN_HOST_LIMIT, ping).await, Ok(Ok(_))) {
        session.client.use_any_manager(session.console.notifier());
    }
}

/// The note that says how to remove the retired copies that do not expire, because one may have the only good data.
pub(super) fn retired(ours: &StarlingVolumeList) -> Option<String> {
    let copies = Vec::from_iter(
        ours.copies
            .iter()
            .filter(|it| it.state == "retired" && it.expires_at.is_none()),
    );
    let largest = copies.iter().max_by_key(|it| it.size)?;
    let bytes = (copies.iter()).fold(0, |sum: i64, it| sum.saturating_add(it.size.max(0)));
    let size = (bytes > 0).then(|| format!(", with {}", human_size(bytes, SIZE_DIGITS)));
    Some(format!(
        "Old copies stay until you remove them ({} now{}). If one is no longer needed: starling volume rm --node {} {}",
        copies.len(),
        size.unwrap_or_default(),
        largest.host,
        largest.name
    ))
}

/// Prints what the table of claims cannot show: data that is split, or that a label fails to protect.
pub(super) async fn warn_of_unclaimed(session: &mut Session) {
    let list: ProblemList = match session.client.get("/swarm/problems", &[]).await {
        Ok(list) => list,
        // Docker's daemon has no list, and the table is right without it.
        Err(error) if error.is_not_found() => return,
        Err(error) => {
            return session.console.line_err(format!(
                "WARNING: cannot tell whether a volume is split or lacks its protection: {error}"
            ));
        }
    };
    for problem in list.problems {
        let kinds = ["volume-split", "backup-label", "standby-label"];
        if kinds.contains(&problem.kind.as_str()) && problem.severity != "note" {
            (session.console).line_err(format!("WARNING: {}; {}", problem.problem, problem.remedy));
        }
    }
}

/// `volume ls --cluster`. With `backups_at`, it has the age of each last backup at that time.
pub(crate) fn list(
    session: &mut Session,
    format: &Format,
    answer: VolumeList,
    backups_at: Option<Timestamp>,
    with_standbys: bool,
) -> Result<()> {
    let Some(ours) = answer.starling else {
        return Err(Error::Failed(
            "this host does not know the cluster's volume claims: run the command on a manager that has a leader"
                .into(),
        ));
    };
    let mut claims = ours.claims;
    claims.sort_by(|a, b| natural_order(&a.volume, &b.volume));
    let line = |claim: VolumeClaim| {
        let retired = claim
            .retired
            .iter()
            .map(|it| format!("{}:{}", it.host, it.volume));
        let phase = claim.moved.as_ref().map(|it| it.phase.clone());
        let last = backups_at.map(|now| backup::summary(claim.backups.as_ref(), now));
        let standby = with_standbys.then(|| standbys::summary(&claim));
        let mut row = row([
            ("Phase", phase.unwrap_or_default().into()),
            ("Move", summary(&claim).unwrap_or_default().into()),
            ("Retired", Vec::from_iter(retired).join(",").into()),
            ("Name", claim.volume.into()),
            ("Host", claim.host.into()),
            ("Status", claim.status.into()),
            ("Service", claim.service.into()),
            ("NodeID", claim.node_id.into()),
        ]);
        row.extend(last.map(|it| ("Backup".into(), it.into())));
        row.extend(standby.map(|it| ("Standby".into(), it.into())));
        row
    };
    let layout = match backups_at {
        Some(_) if with_standbys => &CLAIMS_WITH_STANDBYS,
        Some(_) => &CLAIMS_WITH_BACKUPS,
        None => &CLAIMS,
    };
    format.write(session, layout, claims.into_iter().map(line).collect())
}

fn on(what: &str, host: &str, status: &str) -> String {
    match status {
        "ready" => format!("{what} on {host}"),
        status => format!("{what} on {host} ({status})"),
    }
}

fn size(copy: &VolumeCopy) -> Option<String> {
    (copy.size >= 0).then(|| human_size(copy.size, SIZE_DIGITS))
}

/// A row of the default table of `volume ls`.
struct Line<'a> {
    driver: &'a str,
    name: &'a str,
    /// The text of the column CLAIM.
    text: String,
    /// The copy as its node has reported it.
    copy: Option<&'a VolumeCopy>,
    /// The volume's claim, if this row is the claimed copy.
    claim: Option<&'a VolumeClaim>,
}

/// The default table of `volume ls`: this host's volumes, and the claimed ones of all hosts with their other copies.
pub(crate) fn table(
    volumes: &[Volume],
    ours: &StarlingVolumeList,
    with_backups: bool,
    now: Timestamp,
) -> Result<String> {
    let mut copies =
        BTreeMap::from_iter(ours.copies.iter().map(|it| ((&it.name, &it.node_id), it)));
    let mut local = BTreeMap::from_iter(volumes.iter().map(|it| (&it.name, it)));
    let mut lines: Vec<Line<'_>> = Vec::new();
    for claim in &ours.claims {
        let key = (&claim.volume, &claim.node_id);
        let copy = copies.get(&key).copied().filter(|it| it.state == "claimed");
        if copy.is_some() {
            copies.remove(&key);
        }
        if claim.local {
            local.remove(&claim.volume);
        }
        let moving = summary(claim).map(|it| format!(", {it}"));
        let text = on(&claim.service, &claim.host, &claim.status) + &moving.unwrap_or_default();
        lines.push(Line {
            driver: "local",
            name: &claim.volume,
            text,
            copy,
            claim: Some(claim),
        });
        // A node may not have reported its copies yet. A lost host's copy is listed under the volume's name, which it still has.
        for old in &claim.retired {
            let is_named = |name: &String| {
                *name == old.volume || (*name == claim.volume && old.host != claim.host)
            };
            let mut named = ours.copies.iter().filter(|it| is_named(&it.name));
            if !named.any(|it| it.host == old.host) {
                local.remove(&old.volume);
                lines.push(Line {
                    driver: "local",
                    name: &old.volume,
                    text: on("retired", &old.host, "ready"),
                    copy: None,
                    claim: None,
                });
            }
        }
    }
    for copy in copies.into_values() {
        if copy.local {
            local.remove(&copy.name);
        }
        let text = on(&copy.state, &copy.host, &copy.status);
        lines.push(Line {
            driver: "local",
            name: &copy.name,
            text,
            copy: Some(copy),
            claim: None,
        });
    }
    let plain = local.into_values();
    let plain = plain.map(|volume| Line {
        driver: &volume.driver,
        name: &volume.name,
        text: String::new(),
        copy: None,
        claim: None,
    });
    let mut lines = Vec::from_iter(plain.chain(lines));
    lines.sort_by(|a, b| natural_order(a.name, b.name));
    let line = |line: Line<'_>| -> Row {
        let Line {
            driver,
            name,
            text,
            copy,
            claim,
        } = line;
        let last = claim.map(|it| backup::summary(it.backups.as_ref(), now));
        let standby = claim.map(standbys::summary);
        let written_at = copy.and_then(|it| it.written_at);
        let age = written_at.map(|at| human_duration(now.since(at)));
        row([
            ("Driver", driver.into()),
            ("Name", name.into()),
            ("Claim", text.into()),
            ("Size", copy.and_then(size).unwrap_or_default().into()),
            ("Age", age.unwrap_or_default().into()),
            ("Backup", last.unwrap_or_default().into()),
            ("Standby", standby.unwrap_or_default().into()),
        ])
    };
    let layout = if has_standbys(ours) {
        &BOTH_WITH_STANDBYS
    } else if with_backups {
        &BOTH_WITH_BACKUPS
    } else {
        &BOTH
    };
    Format::default().render(layout, lines.into_iter().map(line).collect())
}

/// The warnings about the volumes that the swarm loses with a node. An error in reading them is ignored, because the
/// removal of the node then fails too, and reports it.
pub(crate) async fn warnings_of_removal(session: &Session, node: &str) -> Vec<String> {
    let read = async {
        let volumes: VolumeList = session.client.get("/volumes", &[WITH_CLAIMS]).await?;
        let Some(ours) = volumes
            .starling
            .filter(|it| *it != StarlingVolumeList::default())
        else {
            return Ok(Vec::new());
        };
        let node: Node = session
            .client
            .get(&object("/nodes", node, "")?, &[])
            .await?;
        let host = &node.description.hostname;
        let claims = ours.claims.iter().filter(|it| it.node_id == node.id);
        let claims = claims.map(|claim| {
            let or = if standbys::has_member(claim) { "a standby takes over, or " } else { "" };
            format!("volume {} of service {} is on {host}: its tasks wait until {or}you restore or import it, or give it up", claim.volume, claim.service)
        });
        let copies = ours
            .copies
            .iter()
            .filter(|it| it.node_id == node.id && it.state != "claimed");
        let copies = copies.map(|copy| {
            format!("the {} copy {} is on {host}: the swarm forgets it with the node, and its data stays there", copy.state, copy.name)
        });
        Ok::<_, Error>(claims.chain(copies).collect())
    };
    read.await.unwrap_or_default()
}

/// Whether the managers move the volume of a drained node.
async fn leaves_by_itself(session: &Session, claim: &VolumeClaim) -> bool {
    let mut automatic = claim.standbys.iter().filter(|it| it.automatic);
    if !automatic.any(|it| it.members.iter().any(|it| it.reachable && it.age.is_some())) {
        return false;
    }
    let read = async {
        let path = console::session::object("/services", &claim.service, "")?;
        let service: api_types::service::Service = session.client.get(&path, &[]).await?;
        // Managers that cannot move it have no history of moves either.
        let _: serde_json::Value = session.client.get("/swarm/relocations", &[]).await?;
        Result::Ok((service.spec.labels).contains_key(notation::mounts::PROTECTED_LABEL))
    };
    read.await.unwrap_or(false)
}

/// Whether the managers are still to move a volume off one of these drained nodes.
pub(crate) async fn is_any_leaving(session: &Session, nodes: &[&str]) -> bool {
    let answer: Result<VolumeList> = session.client.get("/volumes", &[WITH_CLAIMS]).await;
    let ours = answer.ok().and_then(|answer| answer.starling);
    for claim in ours.into_iter().flat_map(|ours| ours.claims) {
        if nodes.contains(&claim.node_id.as_str()) && leaves_by_itself(session, &claim).await {
            return true;
        }
    }
    false
}

/// Warns about tasks that cannot leave a node that was just drained, and of the copies that drains have left. Errors
/// are ignored, since the drain has succeeded.
pub(crate) async fn warn_of_drain(session: &mut Session, node: &str) {
    let answer: Result<VolumeList> = session.client.get("/volumes", &[WITH_CLAIMS]).await;
    let claims = answer.ok().and_then(|answer| answer.starling);
    if let Some(note) = claims.as_ref().and_then(retired) {
        session.console.line_err(note);
    }
    let claims = claims.into_iter().flat_map(|ours| ours.claims);
    for claim in claims.filter(|claim| claim.node_id == node) {
        if leaves_by_itself(session, &claim).await {
            session.console.line_err(format!(
                "volume {} moves to its standby, and its tasks pause for the last copy: 'starling volume ls' shows the move",
                claim.volume
            ));
            continue;
        }
        session.console.line_err(format!(
            "WARNING: volume {} of service {} is on {}: its tasks stay there until 'starling volume move' has moved it, unless the drain has '--order stop-first'",
            claim.volume, claim.service, claim.host
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_here_is_not_the_claimed_one_of_another_host() {
        let volume = |name: &str| Volume {
            driver: "local".into(),
            name: name.into(),
            ..Volume::default()
        };
        let claim = |name: &str, host: &str, status: &str| VolumeClaim {
            volume: name.into(),
            node_id: host.into(),
            host: host.into(),
            status: status.into(),
            service: "db".into(),
            local: host == "m1",
            ..VolumeClaim::default()
        };
        let now = Timestamp::new(1_000_000, 0);
        let copy = |name: &str, host: &str, state: &str| VolumeCopy {
            name: name.into(),
            state: state.into(),
            node_id: host.into(),
            host: host.into(),
            status: "ready".into(),
            local: host == "m1",
            size: 2_000_000,
            written_at: Some(Timestamp::new(1_000_000 - 7200, 0)),
            ..VolumeCopy::default()
        };
        let ours = StarlingVolumeList {
            claims: vec![claim("data", "w1", "down"), claim("wal", "m1", "ready")],
            copies: vec![
                copy("wal", "m1", "claimed"),
                copy("wal", "w2", "released"),
                copy("wal.old", "m1", "retired"),
            ],
        };
        let volumes = ["data", "wal", "wal.old"].map(volume);
        let text = table(&volumes, &ours, false, now).unwrap();
        let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
        let expected = [
            "DRIVER    VOLUME NAME   CLAIM             SIZE      AGE",
            "local     data",
            "local     data          db on w1 (down)",
            "local     wal           db on m1          2MB       2 hours",
            "local     wal           released on w2    2MB       2 hours",
            "local     wal.old       retired on m1     2MB       2 hours",
        ];
        assert_eq!(lines, expected);
        let note = retired(&ours).unwrap();
        assert!(note.contains("(1 now, with 2MB)"), "{note}");
        assert!(note.ends_with("volume rm --node m1 wal.old"), "{note}");
        assert_eq!(retired(&StarlingVolumeList::default()), None);
    }

    #[test]
    fn the_copy_of_a_lost_host_is_listed_once_after_a_failover() {
        let claim = VolumeClaim {
            volume: "data".into(),
            node_id: "w2".into(),
            host: "w2".into(),
            status: "ready".into(),
            service: "db".into(),
            retired: vec![api_types::starling::RetiredCopy {
                host: "w1".into(),
                volume: "data.old".into(),
            }],
            ..VolumeClaim::default()
        };
        let lost = VolumeCopy {
            name: "data".into(),
            state: "released".into(),
            node_id: "w1".into(),
            host: "w1".into(),
            status: "down".into(),
            ..VolumeCopy::default()
        };
        let ours = StarlingVolumeList {
            claims: vec![claim],
            copies: vec![lost],
        };
        let text = table(&[], &ours, false, Timestamp::new(0, 0)).unwrap();
        assert!(text.contains("released on w1 (down)"), "{text}");
        assert_eq!(text.matches("on w1").count(), 1, "{text}");
    }
}
