//! The swarm's own backups, its restore, its root, its users, and its receivers of notifications.

use crate::{DAY, GRACE, Kind, SWARM, on_host, since, stack_of};
use model::backup::Recovery;
use model::problem::Problem;
use model::{Cluster, Node, NodeState, Timestamp};
use store::Store;

/// How many days before its end a user's certificate is a problem, because nothing renews it.
const WARNING_DAYS: u32 = 14;
/// The same for the root. Its rotation needs all nodes, so it may have to be planned.
const ROOT_WARNING_DAYS: u32 = 90;

pub(crate) fn of_root(expiry: Timestamp, now: Timestamp) -> Option<Problem> {
    let text = format!("the root certificate has less than {ROOT_WARNING_DAYS} days left");
    (expiry.since(now) < DAY * ROOT_WARNING_DAYS)
        .then(|| Kind::RootCertificate.warning(SWARM, text, "run 'starling swarm ca --rotate'"))
}

pub(crate) fn of_swarm(view: &Store, cluster: &Cluster, now: Timestamp) -> Vec<Problem> {
    let mut all = of_backups(cluster, &Vec::from_iter(view.nodes().map(|it| &**it)));
    for it in all
        .iter_mut()
        .filter(|it| Kind::of(it) == Some(Kind::ServiceFrozen))
    {
        if let Some(service) = view.service(&it.subject.as_str().into()) {
            (it.service, it.stack) = (service.spec.name.clone(), stack_of(service));
        }
    }
    let (due, schedule) = (cluster.backups.due, cluster.backups.active_schedule());
    if schedule.is_some_and(|it| now.since(due) > it.every.max(GRACE)) {
        let text = "the scheduled backup of the swarm is more than an interval late";
        let remedy = "check the destination, then run `starling backup create`";
        all.push(since(due, Kind::BackupOverdue.warning(SWARM, text, remedy)));
    }
    for receiver in &cluster.receivers {
        if let Some(failure) = &receiver.delivery.failure {
            let name = &receiver.name;
            let text = format!("receiver {name} gets no notifications: {}", failure.reason);
            let remedy =
                format!("repair it, or run 'starling notify rm {name}' and add the right URL");
            all.push(since(
                failure.since,
                Kind::ReceiverFailing.warning(name, text, remedy),
            ));
        }
    }
    for user in &cluster.users.list {
        let (name, left) = (&user.name, user.certificate.expires_at.since(now));
        if left < DAY * WARNING_DAYS {
            let text = match left.is_zero() {
                true => format!("the certificate of user {name} has expired"),
                false => {
                    format!("the certificate of user {name} expires within {WARNING_DAYS} days")
                }
            };
            let remedy = format!("run 'starling user renew {name}' or 'starling user rm {name}'");
            all.push(Kind::UserCertificate.warning(name, text, remedy));
        }
    }
    all
}

/// The problems of the schedule and of a restore that do not depend on the time.
pub fn of_backups(cluster: &Cluster, nodes: &[&Node]) -> Vec<Problem> {
    let (backups, mut all) = (&cluster.backups, Vec::new());
    if let Some(run) = backups.last_run.iter().find(|run| !run.error.is_empty()) {
        let text = format!("the scheduled backup failed on {}: {}", run.host, run.error);
        let remedy = "repair the destination, then run `starling backup create`";
        all.push(since(
            run.due,
            on_host(&run.host, Kind::BackupFailed.warning(SWARM, text, remedy)),
        ));
    }
    if backups.schedule.as_ref().is_some_and(|it| it.paused) {
        let text = "the schedule of backups is paused, because this swarm is a clone";
        let remedy = "give it another destination with `starling backup set`, or remove it with `starling backup rm`";
        all.push(Kind::BackupPaused.warning(SWARM, text, remedy));
    }
    if backups
        .active_schedule()
        .is_some_and(|it| !it.uses_destination())
    {
        let text = "the swarm's state is saved by an outdated schedule with keys of age, which does not run after deploys";
        let remedy = "replace it with `starling backup set`";
        all.push(Kind::BackupScheduleOutdated.warning(SWARM, text, remedy));
    }
    let remedy = match backups.active_schedule() {
        Some(_) => "make a new one with `starling backup create`",
        None => "make a new one with `starling backup set`",
    };
    if backups.predates_destination {
        let text = "the destination for backups of volumes was changed after the last backup of the swarm, so a restore would not use the present one";
        all.push(Kind::BackupPredatesTarget.warning(SWARM, text, remedy));
    }
    if backups.predates_root {
        let text = "the CA was rotated after the last backup, so the workers would refuse a manager that is restored from it";
        all.push(Kind::BackupPredatesCa.warning(SWARM, text, remedy));
    }
    if let Some(recovery) = &backups.recovery {
        all.extend(of_missing_nodes(recovery, nodes));
        for (id, why) in &recovery.frozen {
            let text = format!("{why}, so its tasks are neither started nor stopped");
            all.push(Kind::ServiceFrozen.warning(id.as_str(), text, "deploy, update or remove it"));
        }
    }
    all
}

/// The names of the hosts that a restored swarm waits for.
pub fn awaited(recovery: &Recovery, nodes: &[&Node]) -> Vec<String> {
    let awaited = nodes.iter().filter(|node| {
        let is_back = node.status.state == NodeState::Ready && !recovery.unheard.contains(&node.id);
        recovery.awaited.contains(&node.id) && !is_back
    });
    let mut hosts = Vec::from_iter(awaited.map(|node| node.hostname().to_owned()));
    if hosts.is_empty() {
        // The wait lasts until the leader has compared their copies of volumes, which may freeze services.
        let all = nodes.iter().filter(|it| recovery.awaited.contains(&it.id));
        hosts.extend(all.map(|node| node.hostname().to_owned()));
    }
    hosts
}

fn of_missing_nodes(recovery: &Recovery, nodes: &[&Node]) -> Option<Problem> {
    let hosts = awaited(recovery, nodes);
    if !hosts.is_empty() {
        let text = format!(
            "the restored swarm changes no task while it waits for {}",
            hosts.join(", ")
        );
        let remedy = "remove the nodes that are lost with `starling node rm --force NODE`";
        return Some(Problem {
            hosts,
            ..Kind::RestoreWaiting.warning(SWARM, text, remedy)
        });
    }
    let absent = nodes.iter().filter(|it| recovery.unheard.contains(&it.id));
    let hosts = Vec::from_iter(absent.map(|it| it.hostname().to_owned()));
    let text = format!(
        "these workers have not returned since the restore, and may still run their tasks: {}",
        hosts.join(", ")
    );
    let remedy = "see `starling info` on them, and remove those that are lost or have joined again with `starling node rm --force NODE`";
    (!hosts.is_empty()).then(|| Problem {
        hosts,
        ..Kind::RestoreAbsent.warning(SWARM, text, remedy)
    })
}
