//! Findings and notes about the standby copies of volumes.

use super::routes::limited;
use super::volume_backups::{names, warning};
use model::doctor::{Diagnosis, Finding};
use model::standby::{CopyStatus, Policy, Status};
use model::{Claim, Feature};
use notation::units::human_duration;
use store::Store;

const LIST: &str = "volume ls --cluster";

/// Adds the findings and the notes. `all` is what this leader has heard.
pub(crate) fn diagnose(view: &Store, all: &[Status], diagnosis: &mut Diagnosis) {
    if !view.has(Feature::Standbys) {
        return;
    }
    if !all.is_empty() {
        diagnosis.checked.push("the standbys of volumes".into());
    }
    diagnosis.findings.extend(of_labels(view));
    let findings = all.iter().flat_map(of_group).collect();
    diagnosis
        .findings
        .extend(limited(findings, "problems of standbys", LIST));
    let notes = view.claims().filter_map(|it| of_failover(it)).collect();
    diagnosis
        .notes
        .extend(limited(notes, "volumes that have failed over", LIST));
}

/// Labels that have no effect.
fn of_labels(view: &Store) -> Vec<Finding> {
    let mut all = Vec::new();
    for spec in view.services().map(|it| &it.spec) {
        let remedy = match Policy::of_labels(&spec.labels) {
            Err(why) => why,
            Ok(Some(_)) if !view.claims_are_on() => {
                "run 'starling swarm update --volume-claims'".into()
            }
            Ok(_) => continue,
        };
        let problem = format!("the volumes of service {} get no standbys", spec.name);
        all.push(warning(problem, &remedy));
    }
    limited(all, "services that get no standbys", "service inspect")
}

fn of_group(status: &Status) -> Vec<Finding> {
    let Some(first) = status.volumes.first() else {
        return Vec::new();
    };
    let volumes = names(&Vec::from_iter(status.volumes.iter().map(String::as_str)));
    let mut all = Vec::from_iter(status.copies.iter().filter_map(|it| of_copy(&volumes, it)));
    if !status.shortage.is_empty() {
        let problem = format!(
            "there are too few standbys of {volumes} ({})",
            status.shortage
        );
        all.push(warning(
            problem,
            "add a node that can run the service, or ask for fewer copies",
        ));
    }
    if !status.obstacle.is_empty() {
        let problem = format!(
            "the host of {volumes} is down, but no standby takes over ({})",
            status.obstacle
        );
        let remedy = format!(
            "bring the host back, or accept the loss of writes with 'starling volume failover {first}'"
        );
        all.push(Finding {
            severe: true,
            ..warning(problem, &remedy)
        });
    }
    all
}

fn of_copy(volumes: &str, copy: &CopyStatus) -> Option<Finding> {
    let (state, remedy) = match (copy.is_overdue, copy.error.as_str()) {
        (false, "") => return None,
        _ if !copy.is_reachable => (
            "is unreachable".to_owned(),
            "bring its host back, or add a node that can replace it",
        ),
        (true, "") => (
            "is overdue".to_owned(),
            "check both hosts and the network between them, or raise max-loss",
        ),
        (_, error) => (
            format!("is failing ({error})"),
            "remove the cause, and the standby tries again",
        ),
    };
    let age = match copy.age {
        Some(age) => format!("its copy is {} old", human_duration(age).to_lowercase()),
        None => "it has reported no complete copy".into(),
    };
    let host = &copy.member.host;
    let problem = format!("the standby of {volumes} on {host} {state}, and {age}");
    Some(Finding {
        to: vec![host.clone()],
        ..warning(problem, remedy)
    })
}

/// The note about the last failover, while the copy with the lost writes exists.
fn of_failover(claim: &Claim) -> Option<Finding> {
    let it = claim.standbys.as_ref()?.failover.as_ref()?;
    let old = claim.retired.iter().find(|old| old.id == it.id)?;
    let (volume, host, name) = (&claim.volume, &old.host, old.name(&claim.volume));
    let age = human_duration(it.age?).to_lowercase();
    let problem = format!(
        "volume {volume} has failed over to a copy that was {age} old, and any later writes are only in {name} on {host}"
    );
    let remedy =
        format!("recover what you need, then run 'starling volume rm --node {host} {name}'");
    Some(warning(problem, &remedy))
}

#[cfg(test)]
mod tests {
    use super::super::volume_backups::tests::{apply, swarm};
    use super::*;
    use model::moves::Leftover;
    use model::standby::{Failover, Member, STANDBY_LABEL};
    use model::{Change, ServiceSpec, Timestamp};
    use std::time::Duration;

    const AGE: Option<Duration> = Some(Duration::from_secs(600));

    fn member() -> Member {
        Member {
            id: "s".into(),
            node: "n2".into(),
            host: "w2".into(),
        }
    }

    #[test]
    fn each_problem_is_a_finding_and_only_a_blocked_failover_is_severe() {
        let copy = |is_reachable, is_overdue, error: &str| CopyStatus {
            member: member(),
            is_reachable,
            age: AGE,
            bytes: 0,
            is_overdue,
            error: error.into(),
        };
        let status = Status {
            volumes: vec!["data".into()],
            copies: vec![
                copy(true, false, ""),
                copy(true, true, ""),
                copy(true, false, "full"),
                copy(false, true, ""),
            ],
            shortage: "no node".into(),
            obstacle: "too old".into(),
        };
        let expected = [
            ("on w2 is overdue, and its copy is 10 minutes old", false),
            ("is failing (full)", false),
            ("is unreachable", false),
            ("too few standbys of data (no node)", false),
            ("no standby takes over (too old)", true),
        ];
        let found = of_group(&status);
        assert_eq!(found.len(), expected.len());
        for (it, (text, severe)) in found.iter().zip(expected) {
            assert!(it.problem.contains(text) && it.severe == severe, "{it:?}");
        }
    }

    #[test]
    fn an_invalid_stored_label_is_a_finding() {
        let spec = ServiceSpec {
            name: "db".into(),
            labels: [(STANDBY_LABEL.into(), "copies=9".into())].into(),
            ..ServiceSpec::default()
        };
        let (mut store, id, spec) = (swarm(), "s".into(), spec.into());
        apply(&mut store, vec![Change::CreateService { id, spec }]);
        let mut diagnosis = Diagnosis::default();
        diagnose(&store, &[], &mut diagnosis);
        assert!(diagnosis.findings[0].remedy.contains("from 1 to"));
    }

    #[test]
    fn a_failover_is_noted_while_the_old_copy_exists() {
        let mut claim = Claim::clone(swarm().claim("data").unwrap());
        claim.standbys.get_or_insert_default().failover = Some(Failover {
            id: "f".into(),
            from: "w1".into(),
            to: member(),
            is_forced: false,
            since: Timestamp(0),
            age: AGE,
            error: String::new(),
        });
        assert!(of_failover(&claim).is_none());
        claim.retired.push(Leftover {
            id: "f".into(),
            node: "n".into(),
            host: "w1".into(),
            mark: "t".into(),
        });
        let note = of_failover(&claim).unwrap();
        assert!(note.problem.ends_with("data.retired-f on w1"), "{note:?}");
    }
}
