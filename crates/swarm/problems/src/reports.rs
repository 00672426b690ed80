//! What nodes report about their own hosts.

use crate::Kind;
use model::problem::Problem;
use model::{Node, doctor};

/// The checks of one node, which is not trusted. A daemon has about a dozen.
const MAX_CHECKS: usize = 16;
/// The characters of a check's name, which becomes a label of a metric.
const MAX_CHECK_CHARS: usize = 32;

/// The worst problem of each check. Its subject is that check, because texts change while a problem lasts.
#[derive(Clone, Debug, Default)]
pub struct HostReport(Vec<Problem>);

impl HostReport {
    /// Keeps a limited part of what a node has sent.
    pub fn of(mut sent: Vec<doctor::Problem>) -> HostReport {
        sent.sort_by_key(|it| !it.severe);
        let mut kept: Vec<Problem> = Vec::new();
        for it in sent {
            let kind = match it.check.as_str() {
                // The state tells of it.
                doctor::Problem::DISK if it.severe => continue,
                doctor::Problem::DISK => Kind::DiskLow,
                doctor::Problem::ROUTES => Kind::RouterFailing,
                doctor::Problem::CERTIFICATES => Kind::NodeCertificate,
                doctor::Problem::PROCESSES => Kind::OldProcesses,
                _ => Kind::HostSetup,
            };
            let check = String::from_iter(it.check.chars().take(MAX_CHECK_CHARS));
            if kept.len() < MAX_CHECKS && kept.iter().all(|it| it.subject != check) {
                kept.push(match it.severe {
                    _ if kind == Kind::OldProcesses => kind.note(&check, it.problem, it.remedy),
                    true => kind.error(&check, it.problem, it.remedy),
                    false => kind.warning(&check, it.problem, it.remedy),
                });
            }
        }
        HostReport(kept)
    }

    /// Whether it gives the cause of a problem of this kind, which the state alone would misname.
    pub(crate) fn explains(&self, kind: Kind) -> bool {
        let check = match kind {
            Kind::ManagerUnreachable => doctor::Problem::ROLE,
            Kind::DiskFull => doctor::Problem::STORAGE,
            _ => return false,
        };
        self.0.iter().any(|it| it.subject == check)
    }

    pub(crate) fn listed(&self, node: &Node) -> Vec<Problem> {
        // A locked manager has a problem of its own.
        let is_locked = node.description.as_ref().is_some_and(|it| it.is_locked);
        let all = self
            .0
            .iter()
            .filter(|it| !is_locked || it.subject != doctor::Problem::ROLE);
        let of_node = |it: &Problem| Problem {
            subject: format!("{}/{}", node.id, it.subject),
            text: format!("on {}, {}", node.hostname(), it.text),
            node: node.id.to_string(),
            hosts: vec![node.hostname().into()],
            ..it.clone()
        };
        all.map(of_node).collect()
    }
}

/// The check under which a node has reported this problem, if one has.
pub fn reported_check(problem: &Problem) -> Option<&str> {
    let (node, check) = problem.subject.split_once('/')?;
    (!node.is_empty() && node == problem.node).then_some(check)
}
