//! Findings and notes about the backups of volumes. They need only the replicated state.

use super::routes::{finding, limited};
use leader::backups::{images, obstacle};
use model::doctor::{Diagnosis, Finding};
use model::standby::STANDBY_LABEL;
use model::volume_backup::{BACKUP_LABEL, Failure, Policy, VolumeBackups};
use model::{Claim, ClaimState, Feature, Timestamp};
use store::Store;

const CHECK: &str = "volumes";
/// The names in one text. A swarm may have thousands of volumes.
const MAX_NAMES: usize = 10;
const SET_TARGET: &str = "run 'starling volume backup target set'";

/// Adds the findings and the notes to those about hosts.
pub(super) fn diagnose(view: &Store, now: Timestamp, diagnosis: &mut Diagnosis) {
    let Some(cluster) = view.cluster().filter(|_| view.has(Feature::VolumeBackups)) else {
        return;
    };
    let state = &cluster.volume_backups;
    let claims = view.claims().map(AsRef::as_ref);
    let claims: Vec<&Claim> = claims.filter(|it| it.state != ClaimState::New).collect();
    if !claims.is_empty() {
        diagnosis.checked.push("the backups of volumes".into());
    }
    diagnosis.findings.extend(of_labels(view, state));
    if state.active_target().is_some() {
        let all = claims.iter().filter_map(|it| of_claim(view, it, now));
        let what = "volumes whose backups fail or are overdue";
        let all = limited(all.collect(), what, "volume ls --cluster");
        diagnosis.findings.extend(all);
        diagnosis.findings.extend(of_images(view, state));
    } else if state.target.is_some() {
        let problem = "no volume is backed up, because this swarm is a clone and the target is the original's";
        let remedy = format!("{SET_TARGET} with another destination");
        diagnosis.notes.push(warning(problem, &remedy));
    }
    let is_bare = |claim: &&&Claim| {
        (claim.backups.as_ref())
            .is_none_or(|it| it.last_good.is_none() && it.policy.every.is_none())
            && (claim.standbys.as_ref()).is_none_or(|it| it.members.is_empty())
    };
    let bare = Vec::from_iter(claims.iter().filter(is_bare).map(|it| it.volume.as_str()));
    if !bare.is_empty() {
        let problem = format!(
            "volumes with neither a backup nor a standby ({}) are lost with their hosts",
            names(&bare)
        );
        let first = match state.target {
            Some(_) => String::new(),
            None => format!("{SET_TARGET}, and "),
        };
        let remedy = format!(
            "{first}label their services {BACKUP_LABEL}=every=1h,keep-last=24; for a standby, label them {STANDBY_LABEL}=copies=1"
        );
        diagnosis.notes.push(warning(problem, &remedy));
    }
}

/// No service is broken by a missing backup or standby, so this is not severe.
pub(super) fn warning(problem: impl Into<String>, remedy: &str) -> Finding {
    finding(false, CHECK, problem, remedy)
}

pub(super) fn names(all: &[&str]) -> String {
    match all.split_at_checked(MAX_NAMES) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => all.join(", "),
    }
}

/// Labels that have no effect.
fn of_labels(view: &Store, state: &VolumeBackups) -> Vec<Finding> {
    let (mut all, mut scheduled) = (Vec::new(), Vec::new());
    for spec in view.services().map(|it| &it.spec) {
        match Policy::of_labels(&spec.labels) {
            Ok(policy) => scheduled.extend(policy.and_then(|it| it.every).map(|_| &*spec.name)),
            Err(why) => {
                let problem = format!("the volumes of service {} are not backed up", spec.name);
                all.push(warning(problem, &why));
            }
        }
    }
    let mut all = limited(all, "services with invalid labels", "service inspect");
    scheduled.sort_unstable();
    let cause = match &state.target {
        None => Some(("the swarm has no target for them", SET_TARGET)),
        Some(_) if !view.claims_are_on() => Some((
            "volume claims are off",
            "run 'starling swarm update --volume-claims'",
        )),
        Some(_) => None,
    };
    if let Some((why, remedy)) = cause.filter(|_| !scheduled.is_empty()) {
        let services = names(&scheduled);
        let problem = format!("services ask for backups of their volumes ({services}), but {why}");
        all.push(warning(problem, remedy));
    }
    all
}

fn of_claim(view: &Store, claim: &Claim, now: Timestamp) -> Option<Finding> {
    let (backups, volume) = (claim.backups.as_ref()?, &claim.volume);
    let failure = (backups.failure.as_ref()).filter(|it| it.error != Failure::CANCELED);
    let is_stored =
        |it: &Failure| (backups.last_good.as_ref()).is_some_and(|good| good.run == it.run);
    let mut problem = match (backups.is_overdue(now), failure) {
        (true, _) => format!("the backup of volume {volume} is overdue"),
        (false, Some(it)) if is_stored(it) => {
            format!("old backups of volume {volume} could not be deleted")
        }
        (false, Some(_)) => format!("the last backup of volume {volume} has failed"),
        (false, None) => return None,
    };
    if let Some(failure) = failure {
        problem = format!("{problem} ({})", failure.error);
    }
    let remedy = match &backups.run {
        Some(_) => "wait for the backup that is running".to_owned(),
        None => obstacle(view, claim).unwrap_or_else(|| {
            format!("remove the cause, and run 'starling volume backup create {volume}'")
        }),
    };
    Some(Finding {
        to: vec![claim.host.clone()],
        ..warning(problem, &remedy)
    })
}

fn of_images(view: &Store, state: &VolumeBackups) -> Option<Finding> {
    let failure = state.images_failure.as_ref()?;
    let missing = images::pinned(view).difference(&state.images).count();
    let problem = format!(
        "the target for backups lacks {missing} of the images that no registry has ({})",
        failure.error
    );
    (missing > 0).then(|| warning(problem, "remove the cause, and the leader tries again"))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use model::cluster::{JoinSecret, RootCa};
    use model::volume_backup::{Phase, Target, VolumeBackupChange};
    use model::{Change, Cluster, ClusterSpec, Node, Proposal, ServiceSpec};
    use std::time::Duration;

    const HOUR: Duration = Duration::from_secs(3600);

    pub(crate) fn apply(store: &mut Store, changes: Vec<Change>) {
        let (request, at) = (None, Timestamp(0));
        let applied = store.apply(
            store.index() + 1,
            &[Proposal {
                request,
                at,
                changes,
            }],
        );
        assert_eq!(applied.outcomes, [Ok(())]);
    }

    fn change(store: &mut Store, change: VolumeBackupChange) {
        apply(store, vec![Change::VolumeBackups(change)]);
    }

    /// A swarm with the claimed volume `data`.
    pub(crate) fn swarm() -> Store {
        let cluster = Cluster {
            id: "c".into(),
            meta: Default::default(),
            spec: ClusterSpec {
                volume_claims: true,
                ..ClusterSpec::default()
            },
            ca: RootCa {
                cert_pem: String::new(),
                key_pem: String::new(),
            },
            trust: Default::default(),
            users: Default::default(),
            backups: Default::default(),
            volume_backups: Default::default(),
            receivers: Vec::new(),
            routing: Default::default(),
            worker_token: JoinSecret("w".into()),
            manager_token: JoinSecret("m".into()),
            tokens: Vec::new(),
        };
        let node = Node {
            id: "n".into(),
            meta: Default::default(),
            spec: Default::default(),
            role: model::Role::Worker,
            description: None,
            status: Default::default(),
            manager: None,
            certificate: None,
            copies: Default::default(),
        };
        let claim = Claim::with_mark("data".into(), "t".into(), "db", &node, ClaimState::Adopted);
        let (mut store, format) = (Store::new(), Feature::VolumeBackups.format());
        let changes = vec![
            Change::CreateCluster(Box::new(cluster)),
            Change::RaiseFormat { format },
            Change::CreateNode(Box::new(node)),
            Change::CreateClaim(Box::new(claim)),
        ];
        apply(&mut store, changes);
        store
    }

    /// The problems of the findings, and those of the notes.
    fn said(store: &Store, after: Duration) -> [String; 2] {
        let mut diagnosis = Diagnosis::default();
        diagnose(store, Timestamp(0) + after, &mut diagnosis);
        [diagnosis.findings, diagnosis.notes]
            .map(|all| all.into_iter().map(|it| it.problem).collect())
    }

    #[test]
    fn failed_and_overdue_backups_are_findings_and_missing_ones_are_notes() {
        let mut store = swarm();
        let bare = "volumes with neither a backup nor a standby (data) are lost with their hosts";
        assert_eq!(said(&store, HOUR), ["", bare]);

        let spec = ServiceSpec {
            name: "db".into(),
            labels: [(BACKUP_LABEL.into(), "every=1h".into())].into(),
            ..ServiceSpec::default()
        };
        let policy = Policy::of_labels(&spec.labels).unwrap().unwrap();
        let (id, spec, volume) = ("s".into(), spec.into(), || String::from("data"));
        apply(&mut store, vec![Change::CreateService { id, spec }]);
        change(
            &mut store,
            VolumeBackupChange::SetPolicy {
                volume: volume(),
                policy,
            },
        );
        assert!(said(&store, HOUR)[0].contains("(db), but the swarm has no target"));

        change(&mut store, VolumeBackupChange::SetTarget(Box::default()));
        assert_eq!(said(&store, HOUR), ["", ""]);
        assert_eq!(
            said(&store, HOUR * 2),
            ["the backup of volume data is overdue", ""]
        );
        let (id, volumes, phase) = ("r".into(), vec![volume()], Phase::Snapshot);
        change(&mut store, VolumeBackupChange::Begin { id, volumes, phase });
        let (id, volume, saved, error) = ("r".into(), volume(), None, "full".into());
        change(
            &mut store,
            VolumeBackupChange::End {
                id,
                volume,
                saved,
                error,
            },
        );
        assert_eq!(
            said(&store, HOUR),
            ["the last backup of volume data has failed (full)", ""]
        );

        let paused = Target {
            paused: true,
            ..Target::default()
        };
        change(&mut store, VolumeBackupChange::SetTarget(paused.into()));
        let [findings, notes] = said(&store, HOUR * 2);
        assert!(
            findings.is_empty() && notes.contains("is a clone"),
            "{findings}"
        );
    }
}
