//! Floating addresses at which clients get no service, although a node holds them.

use crate::Kind;
use crate::slots::{self, see_tasks};
use model::TaskState;
use model::address::FloatingAddress;
use model::problem::Problem;
use model::routing::RoutingState;
use store::Store;

pub(crate) fn of_holders(view: &Store, state: &RoutingState) -> Vec<Problem> {
    let held = state.addresses.iter().filter(|it| it.holder.is_some());
    let problems = held.flat_map(|it| [unserved(view, it), of_job(view, it)]);
    problems.flatten().collect()
}

fn unserved(view: &Store, address: &FloatingAddress) -> Option<Problem> {
    let holder = address.holder.as_ref().filter(|_| address.is_unserved)?;
    let (ip, name) = (address.spec.address.addr(), view.node(holder)?.hostname());
    let text = format!(
        "node {name} does not serve the floating address {ip}, and no other node is known to do better ({})",
        address.reason
    );
    let remedy =
        format!("repair {name}, or try another node with 'starling address move {ip} NODE'");
    Some(Kind::AddressUnserved.error(&ip.to_string(), text, remedy))
}

/// The problem of an address whose job does not complete. A job that is retried forever never counts as failed, but
/// the provider still sends the traffic elsewhere.
fn of_job(view: &Store, address: &FloatingAddress) -> Option<Problem> {
    let name = Some(&address.spec.on_move).filter(|it| !it.is_empty())?;
    let job = view.service_by_name(name);
    let (cause, remedy) = match job.filter(|it| it.spec.mode.is_job()) {
        None => (
            "there is no such job".to_owned(),
            "create it again with --mode replicated-job".to_owned(),
        ),
        Some(job) if job.spec.stopped.is_some() => (
            "it is stopped".to_owned(),
            format!("run 'starling service start {name}'"),
        ),
        Some(job) => {
            let tasks = Vec::from_iter(view.tasks_of_service(&job.id).cloned());
            let run = job.job.map(|it| it.iteration);
            let mut of_run = tasks.iter().filter(|it| it.job_iteration == run);
            // A global job has no task on a holder that does not suit it.
            let lacks_task = job.spec.mode.is_global()
                && job.spec.schedule.is_none()
                && !of_run.any(|it| it.node == address.holder)
                && !tasks.iter().any(|it| it.status.state < TaskState::Complete);
            let open = slots::open(view, job, &tasks);
            let cause = open.iter().find_map(|it| it.cause(view));
            let cause = cause.or_else(|| lacks_task.then(|| "it has no task there".into()))?;
            let again = format!("'starling service update --force {name}' runs it again");
            (cause, format!("{}; {again}", see_tasks(name)))
        }
    };
    let ip = address.spec.address.addr();
    let text =
        format!("job {name} cannot assign the floating address {ip} to its holder ({cause})");
    Some(Kind::AddressJob.error(&ip.to_string(), text, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{apply, swarm};
    use model::routing::RoutingChange;
    use model::{Change, DesiredState, Mode, NewTask, ServiceSpec, TaskStatus, Timestamp};

    #[test]
    fn a_holder_that_does_not_serve_and_a_job_that_fails_are_errors() {
        let mut store = swarm();
        let mut address = FloatingAddress::default();
        address.spec.address = "192.0.2.10/24".parse().unwrap();
        address.spec.on_move = "assign".into();
        (address.holder, address.is_unserved) = (Some("n".into()), true);
        let expected = None;
        let put = RoutingChange::PutAddress { expected, address };
        let mut after = |change: Change| {
            apply(&mut store, vec![change]);
            let all = of_holders(&store, &store.cluster().unwrap().routing);
            (
                Vec::from_iter(all.into_iter().map(|it| it.text)),
                store.index(),
            )
        };
        let (found, _) = after(Change::Routing(Box::new(put)));
        assert!(found[0].contains("does not serve the floating address 192.0.2.10"));
        assert!(found[1].ends_with("(there is no such job)"), "{found:?}");

        let mode = Mode::ReplicatedJob {
            max_concurrent: Some(1),
            total_completions: Some(1),
        };
        let spec = ServiceSpec {
            name: "assign".into(),
            mode,
            ..ServiceSpec::default()
        };
        let (id, spec) = ("s".into(), spec.into());
        let (found, spec_version) = after(Change::CreateService { id, spec });
        assert_eq!(found.len(), 1);
        after(Change::CreateTask(NewTask {
            id: "t".into(),
            service: "s".into(),
            spec_version,
            slot: 1,
            node: None,
            desired: DesiredState::Complete,
            start_after: None,
            restarts: Default::default(),
        }));
        let mut status = TaskStatus::new(TaskState::Failed, Timestamp(0), "failed");
        status.error = "no token".into();
        let id = "t".into();
        let (found, _) = after(Change::SetTaskStatus { id, status });
        assert!(found[1].ends_with("(a task failed: no token)"), "{found:?}");
    }
}
