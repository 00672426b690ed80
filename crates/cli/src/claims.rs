//! Volume claims, as `volume` and `node` show them.

use crate::volume_move::summary;
use api_types::starling::VolumeClaim;
use api_types::volume::{Volume, VolumeList};
use client::{Error, Result};
use commands::listing::{Format, Layout, Row, natural_order, row};
use commands::session::Session;

/// The query parameter with which a manager adds the claims to its volume list. Other daemons ignore it.
pub(crate) const WITH_CLAIMS: (&str, &str) = ("claims", "1");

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
    ],
    table: r"{{.Name}}\t{{.Host}}\t{{.Status}}\t{{.Service}}\t{{.Retired}}\t{{.Move}}",
};

const BOTH: Layout = Layout {
    headings: &[
        ("Driver", "DRIVER"),
        ("Name", "VOLUME NAME"),
        ("Claim", "CLAIM"),
    ],
    table: r"{{.Driver}}\t{{.Name}}\t{{.Claim}}",
};

/// `volume ls --cluster`.
pub(crate) fn list(session: &mut Session, format: &Format, answer: VolumeList) -> Result<()> {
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
        row([
            ("Phase", phase.unwrap_or_default().into()),
            ("Move", summary(&claim).unwrap_or_default().into()),
            ("Retired", Vec::from_iter(retired).join(",").into()),
            ("Name", claim.volume.into()),
            ("Host", claim.host.into()),
            ("Status", claim.status.into()),
            ("Service", claim.service.into()),
            ("NodeID", claim.node_id.into()),
        ])
    };
    format.write(session, &CLAIMS, claims.into_iter().map(line).collect())
}

/// The default table of `volume ls`: this host's volumes, and the claimed ones of all hosts.
pub(crate) fn table(volumes: &[Volume], claims: &[VolumeClaim]) -> Result<String> {
    let is_claimed = |volume: &&Volume| {
        let is_retired = |c: &VolumeClaim| c.retired.iter().any(|it| it.volume == volume.name);
        claims
            .iter()
            .any(|c| (c.local && c.volume == volume.name) || is_retired(c))
    };
    let unclaimed = volumes.iter().filter(|volume| !is_claimed(volume));
    let unclaimed = unclaimed.map(|v| (v.driver.as_str(), v.name.as_str(), String::new()));
    let claimed = claims.iter().map(|claim| {
        let VolumeClaim { host, service, .. } = claim;
        let text = match claim.status.as_str() {
            "ready" => format!("{service} on {host}"),
            status => format!("{service} on {host} ({status})"),
        };
        let moving = summary(claim).map(|it| format!(", {it}"));
        (
            "local",
            claim.volume.as_str(),
            text + &moving.unwrap_or_default(),
        )
    });
    let retired = claims.iter().flat_map(|claim| &claim.retired);
    let retired = retired.map(|it| {
        (
            "local",
            it.volume.as_str(),
            format!("retired on {}", it.host),
        )
    });
    let mut lines: Vec<_> = unclaimed.chain(claimed).chain(retired).collect();
    lines.sort_by(|a, b| natural_order(a.1, b.1));
    let line = |(driver, name, claim): (&str, &str, String)| -> Row {
        row([
            ("Driver", driver.into()),
            ("Name", name.into()),
            ("Claim", claim.into()),
        ])
    };
    Format::default().render(&BOTH, lines.into_iter().map(line).collect())
}

/// Warns about tasks that cannot leave a node that was just drained. Errors are ignored, since the drain has succeeded.
pub(crate) async fn warn_of_drain(session: &mut Session, node: &str) {
    let answer: Result<VolumeList> = session.client.get("/volumes", &[WITH_CLAIMS]).await;
    let claims = answer.ok().and_then(|answer| answer.starling);
    let claims = claims.into_iter().flat_map(|ours| ours.claims);
    for claim in claims.filter(|claim| claim.node_id == node) {
        session.console.line_err(format!(
            "WARNING: volume {} of service {} is on {}: its tasks stop, and wait until the node is active again or 'starling volume move' has moved it",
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
            host: host.into(),
            status: status.into(),
            service: "db".into(),
            local: host == "m1",
            ..VolumeClaim::default()
        };
        let claims = [claim("data", "w1", "down"), claim("wal", "m1", "ready")];
        let text = table(&[volume("data"), volume("wal")], &claims).unwrap();
        let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
        let expected = [
            "DRIVER    VOLUME NAME   CLAIM",
            "local     data",
            "local     data          db on w1 (down)",
            "local     wal           db on m1",
        ];
        assert_eq!(lines, expected);
    }
}
