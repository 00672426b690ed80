//! The metrics of the replicated state. Only the leader writes them, so that sums over all nodes are right.
//!
//! A reader of the store delays Raft's next entry. So the store is locked only to copy pointers, once for each service.

use manager::Manager;
use metrics::{Labels, Page};
use model::problem::Problem;
use model::replicas::Replicas;
use model::service::UpdateState;
use model::{
    Cluster, Node, NodeId, NodeState, SecretOrConfigKind, Service, ServiceId, TaskState, Timestamp,
};
use problems::{Kind, rolled_back_at, success_due};
use std::collections::BTreeMap;
use std::sync::Arc;

const NANOS_PER_SECOND: i64 = 1_000_000_000;
const STACK_LABEL: &str = "com.docker.stack.namespace";

pub(super) fn write(page: &mut Page, manager: &Manager) {
    let nodes: Vec<Arc<Node>> = manager.local(|view| view.nodes().cloned().collect());
    write_nodes(page, &nodes);
    super::usage::write(page, manager, &nodes);
    write_services(page, manager, &nodes);
    let count = |kind| manager.local(|view| view.secrets_and_configs(kind).count());
    let networks = manager.local(|view| view.networks().len());
    page.gauge("swarm_manager_networks_total", "Networks", networks);
    let (secrets, configs) = (SecretOrConfigKind::Secret, SecretOrConfigKind::Config);
    page.gauge("swarm_manager_secrets_total", "Secrets", count(secrets));
    page.gauge("swarm_manager_configs_total", "Configs", count(configs));
    if let Some(cluster) = manager.local(|view| view.cluster().cloned()) {
        let problems = tokio::runtime::Handle::current().block_on(manager.problems());
        write_upkeep(page, &cluster, &problems);
        let claims = manager.local(|view| Vec::from_iter(view.claims().cloned()));
        super::volumes::write(page, &claims, &manager.standbys(), &problems);
        super::problems::write(page, problems);
        super::routes::write(page, manager, &cluster);
    }
}

/// Backups, the rotation of the CA, and users' certificates.
#[rustfmt::skip]
fn write_upkeep(page: &mut Page, cluster: &Cluster, problems: &[Problem]) {
    let backups = &cluster.backups;
    let last_good = backups.last_good.map_or(0, |at| at.0 / NANOS_PER_SECOND);
    let schedule = backups.schedule.as_ref().filter(|schedule| !schedule.paused);
    let interval = schedule.map_or(0, |schedule| schedule.every.as_secs());
    let has_failed = schedule.is_some() && problems.iter().any(|it| Kind::of(it) == Some(Kind::BackupFailed));
    page.gauge("starling_backup_last_success_timestamp_seconds", "When a backup last succeeded, or 0", last_good);
    page.gauge("starling_backup_interval_seconds", "The time between scheduled backups, or 0", interval);
    page.gauge("starling_backup_last_run_failed", "Whether the last scheduled backup has failed", u8::from(has_failed));
    page.gauge("starling_ca_rotation_in_progress", "Whether the CA is being rotated", u8::from(cluster.trust.rotation.is_some()));
    let mut expiry = page.gauges("starling_user_certificate_expiry_timestamp_seconds", "When a user's certificate expires");
    for user in &cluster.users.list {
        expiry.add(&Labels::of([("user", user.name.as_str())]), user.certificate.expires_at.0 / NANOS_PER_SECOND);
    }
}

fn write_nodes(page: &mut Page, nodes: &[Arc<Node>]) {
    use NodeState::{Disconnected, Down, Ready, Unknown};
    let mut by_state = page.gauges("swarm_manager_nodes", "Nodes by state");
    for state in [Disconnected, Down, Ready, Unknown] {
        let count = nodes.iter().filter(|it| it.status.state == state).count();
        by_state.add_with(Labels::NONE, Some(("state", state.name())), count);
    }
    let help = "Whether a node is in contact with the leader";
    let mut ready = page.gauges("starling_cluster_node_ready", help);
    for node in nodes {
        let labels = Labels::of([
            ("availability", node.spec.availability.name()),
            ("node", node.hostname()),
            ("node_id", node.id.as_str()),
            ("role", node.role.name()),
        ]);
        ready.add(&labels, u8::from(node.status.state == Ready));
    }
}

struct Row {
    service: Arc<Service>,
    labels: Labels,
    replicas: Replicas,
    /// When a task in its history last failed or was rejected, in seconds since 1970.
    last_failure: Option<i64>,
    is_frozen: bool,
    weight: u64,
}

type Count = fn(&Replicas) -> u64;

#[rustfmt::skip]
const COUNTS: [(&str, &str, Count); 3] = [
    ("starling_service_desired_replicas", "Tasks that should run", |it| it.desired),
    ("starling_service_running_replicas", "Tasks that run on nodes that are not down", |it| it.running),
    ("starling_service_healthy_replicas", "Running tasks without an error, on nodes that are ready", |it| it.healthy),
];

fn write_services(page: &mut Page, manager: &Manager, nodes: &[Arc<Node>]) {
    let states: BTreeMap<&NodeId, NodeState> =
        nodes.iter().map(|it| (&it.id, it.status.state)).collect();
    // A removed service keeps its tasks until they have stopped.
    let mut ids: Vec<ServiceId> = manager.local(|view| {
        let ids = view.services().map(|service| &service.id);
        ids.chain(view.services_with_tasks()).cloned().collect()
    });
    ids.sort_unstable();
    ids.dedup();
    let mut by_state = BTreeMap::from(TaskState::ALL.map(|state| (state, 0)));
    let mut rows = Vec::new();
    for id in &ids {
        let (service, tasks): (_, Vec<_>) = manager.local(|view| {
            let tasks = view.tasks_of_service(id).cloned().collect();
            (view.service(id).cloned(), tasks)
        });
        for task in &tasks {
            *by_state.entry(task.status.state).or_default() += 1;
        }
        let Some(service) = service else { continue };
        let statuses = tasks.iter().map(|task| &task.status);
        let failed =
            statuses.filter(|it| matches!(it.state, TaskState::Failed | TaskState::Rejected));
        rows.push(Row {
            labels: labels(&service),
            replicas: Replicas::of(&service, &tasks, |node| states.get(node).copied()),
            last_failure: failed.map(|it| it.applied_at.0 / NANOS_PER_SECOND).max(),
            weight: manager.local(|view| view.weight(id)),
            is_frozen: manager.local(|view| view.is_frozen(id)),
            service,
        });
    }
    page.gauge("swarm_manager_services_total", "Services", rows.len());
    let mut tasks = page.gauges("swarm_manager_tasks_total", "Tasks by state");
    for (state, count) in by_state {
        tasks.add_with(Labels::NONE, Some(("state", state.name())), count);
    }
    write_rows(page, &rows);
    write_schedules(page, &rows);
}

type Time = fn(&Service) -> Option<Timestamp>;

#[rustfmt::skip]
const SCHEDULE_TIMES: [(&str, &str, Time); 4] = [
    ("starling_job_last_run_timestamp_seconds", "When a scheduled job's last run started, or 0",
        |it| it.schedule_status.last_run.and(it.job).map(|job| job.last_execution)),
    ("starling_job_last_success_timestamp_seconds", "When a scheduled job last succeeded, or 0", |it| it.schedule_status.last_success),
    ("starling_job_next_run_timestamp_seconds", "When a scheduled job's next run is due, or 0", |it| it.schedule_status.next),
    ("starling_job_success_due_timestamp_seconds", "When a scheduled job should have succeeded again, or 0", success_due),
];

fn write_schedules(page: &mut Page, rows: &[Row]) {
    for (name, help, time) in SCHEDULE_TIMES {
        let mut family = page.gauges(name, help);
        for row in rows.iter().filter(|it| it.service.spec.schedule.is_some()) {
            let seconds = time(&row.service).map_or(0, |at| at.0 / NANOS_PER_SECOND);
            family.add(&row.labels, seconds);
        }
    }
    let help = "1 for the state of a scheduled job's last run";
    let mut states = page.gauges("starling_job_last_run_state", help);
    for row in rows.iter().filter(|it| it.service.spec.schedule.is_some()) {
        let run = row.service.schedule_status.last_run;
        let state = run.map_or("none", |run| run.state.name()).replace(' ', "_");
        states.add_with(&row.labels, Some(("state", state.as_str())), 1);
    }
}

type Reading = fn(&Row) -> i64;

#[rustfmt::skip]
const CONDITIONS: [(&str, &str, Reading); 6] = [
    ("starling_service_weight_bytes", "The memory that the scheduler counts for each task of a service, or 0", |it| it.weight.try_into().unwrap_or(i64::MAX)),
    ("starling_service_last_failure_timestamp_seconds", "When a task in a service's history last failed, or 0", |it| it.last_failure.unwrap_or(0)),
    ("starling_service_rollback_timestamp_seconds", "When a service's last update was rolled back automatically, or 0",
        |it| rolled_back_at(&it.service).map_or(0, |at| at.0 / NANOS_PER_SECOND)),
    ("starling_service_stopped", "Whether a service is stopped", |it| it.service.spec.stopped.is_some().into()),
    ("starling_service_frozen", "Whether a service starts no task since a restore", |it| it.is_frozen.into()),
    ("starling_service_held_back", "Whether a service starts no task because its stored spec is too large", |it| it.service.held_back().is_some().into()),
];

fn labels(service: &Service) -> Labels {
    let spec = &service.spec;
    let stack = spec
        .labels
        .get(STACK_LABEL)
        .map(|it| ("stack", it.as_str()));
    let own = [("mode", spec.mode.name()), ("service", spec.name.as_str())];
    Labels::of(own.into_iter().chain(stack))
}

fn write_rows(page: &mut Page, rows: &[Row]) {
    for (name, help, count) in COUNTS {
        let mut family = page.gauges(name, help);
        for row in rows {
            family.add(&row.labels, count(&row.replicas));
        }
    }
    let help = "1 for the state of a service's last update";
    let mut updates = page.gauges("starling_service_update_state", help);
    for row in rows {
        let status = row.service.update_status.as_ref();
        let state = match status.map(|status| status.state) {
            // These are not failures, which `paused` stands for in alerts.
            Some(UpdateState::AwaitingPromotion) => "awaiting_promotion",
            _ if status.is_some_and(model::UpdateStatus::is_behind_promotion) => {
                "awaiting_promotion"
            }
            state => state.map_or("none", UpdateState::name),
        };
        updates.add_with(&row.labels, Some(("state", state)), 1);
    }
    for (name, help, reading) in CONDITIONS {
        let mut family = page.gauges(name, help);
        for row in rows {
            family.add(&row.labels, reading(row));
        }
    }
}
