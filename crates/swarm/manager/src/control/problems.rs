//! Gathers the list of problems.

use super::LocalControl;
use crate::clock::wall;
use model::Timestamp;
use model::control::Found;
use model::problem::Problem;
use problems::Facts;

impl LocalControl {
    /// All problems, sorted. Only the leader knows those of managers and standbys. The state is locked for one service
    /// at a time, because a reader delays Raft's next entry.
    pub(crate) async fn problems(&self) -> Vec<Problem> {
        let (now, members, mut voters) = (wall(), self.raft.members(), self.raft.reachability());
        voters.retain(|(id, _)| members.iter().any(|it| it.voter && it.raft_id == *id));
        let standbys = self.standby_status();
        let routes = super::routes::list(&self.machine.view(), now);
        let facts = Facts {
            voters,
            standbys,
            routes,
            hosts: self.doctor.reports(),
            root_expiry: self.root_expiry(),
        };
        let mut all = problems::of_swarm(&self.machine.view(), &facts, now);
        let ids = Vec::from_iter(self.machine.view().services().map(|it| it.id.clone()));
        for id in &ids {
            tokio::task::coop::consume_budget().await;
            let view = self.machine.view();
            if let Some(service) = view.service(id) {
                all.extend(problems::of_service(&view, service, now));
            }
        }
        problems::sort(&mut all);
        all
    }

    fn root_expiry(&self) -> Option<Timestamp> {
        let cluster = self.machine.view().cluster().cloned()?;
        pki::Certificate::from_pem(&cluster.ca.cert_pem)?.not_after()
    }

    /// Selects before it limits, so that other stacks neither displace a deployer's problems nor show in their count.
    pub(super) async fn list_problems(&self, stacks: Option<&[String]>) -> Found {
        let mut all = self.problems().await;
        all.retain(|it| stacks.is_none_or(|stacks| stacks.contains(&it.stack)));
        Found {
            problems: Some(problems::limited(all)),
            ..Found::default()
        }
    }
}
