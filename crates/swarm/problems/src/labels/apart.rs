//! Stacks that are to run on one host, and do not.

use super::about;
use crate::Kind;
use model::problem::Problem;
use scheduler::OneHost;
use store::Store;

pub(super) fn of_swarm(view: &Store) -> Vec<Problem> {
    let mut all = Vec::new();
    for name in view.stacks_on_one_host() {
        let stack = OneHost::of(view, name);
        if let [first, others @ ..] = &stack.hosts()[..]
            && !others.is_empty()
        {
            let host = &first.host;
            let moves =
                (others.iter()).map(|it| format!("'starling volume move {} {host}'", it.volume));
            let hosts = Vec::from_iter(others.iter().map(|it| it.host.as_str())).join(", ");
            let text = format!("stack {name} is to run on {host}, but has volumes on {hosts}");
            let remedy = format!("run {}", Vec::from_iter(moves).join(", and then "));
            all.push(Problem {
                stack: name.into(),
                ..Kind::StackApart.warning(name, text, remedy)
            });
        }
        let Some(host) = stack.host() else {
            continue;
        };
        for (service, _) in stack.strays(host) {
            let (own, host) = (&service.spec.name, host.hostname());
            let text =
                format!("service {own} cannot run on {host}, which has the rest of its stack");
            let remedy = format!(
                "give it its reservations and ports there; if it failed to start there, correct that, and run 'starling service update --force {own}'"
            );
            all.push(about(service, Kind::StackApart.note(own, text, remedy)));
        }
    }
    all
}
