//! The only place where the hosts meet the leader's code: a report goes in, and orders come out.

use leader::volumes::orders::{Now, Planner};
use model::volume::backup::{self as volume_backup, Access, Phase};
use model::volume::copies::Copies;
use model::volume::orders::{self, Part};
use model::{BackupRunId, Change, NodeId, volume::moves, volume::standby};
use store::Store;

/// All that a node says about its volumes.
pub(super) struct Report {
    pub(super) node: NodeId,
    /// Absent while the node is still listing them.
    pub(super) copies: Option<Copies>,
    pub(super) standbys: standby::Report,
    pub(super) news: Vec<News>,
}

/// What has become of an order.
#[derive(PartialEq)]
pub(super) enum News {
    Move(moves::Report),
    Backup(volume_backup::Report),
}

/// All that a node has to do. Where a part is absent, the node keeps the one that it has.
pub(super) struct Orders {
    pub(super) moves: Option<Vec<moves::Order>>,
    pub(super) standbys: Option<standby::Orders>,
    pub(super) backups: Vec<volume_backup::Order>,
}

pub(super) struct Answer {
    pub(super) orders: Orders,
    /// Each is committed or refused on its own.
    pub(super) proposals: Vec<Vec<Change>>,
    /// The backups that may prune once those are committed.
    pub(super) may_prune: Vec<BackupRunId>,
}

/// Takes each part of a report as a manager does.
pub(super) fn exchange(view: &Store, planner: &mut Planner, now: Now, report: Report) -> Answer {
    let news = report.news.into_iter().map(|news| match news {
        News::Move(news) => Part::Move(news),
        News::Backup(news) => Part::Backup(news),
    });
    let copies = report.copies.map(Part::Copies).into_iter();
    let (mut proposals, mut may_prune, mut standbys) = (Vec::new(), Vec::new(), None);
    for part in copies.chain(news).chain([Part::Standbys(report.standbys)]) {
        let decision = planner.take(view, &report.node, &part, now);
        match (part, decision.answer) {
            (Part::Backup(told), Some(orders::Answer::Recorded)) => {
                let prunes = matches!(told.news, volume_backup::News::Progress(Phase::Pruning, _));
                may_prune.extend(prunes.then_some(told.id));
            }
            (_, Some(orders::Answer::Standbys(orders))) => standbys = Some(orders),
            _ => {}
        }
        proposals.push(decision.changes);
    }
    // Every other host is short of room, so that its spare copies expire within a run.
    let nodes = view.nodes().step_by(2).map(|it| it.id.clone());
    let short_of_room = nodes.filter(|it| *it == report.node).collect();
    proposals.push(leader::volumes::expiry::decide(
        view,
        &short_of_room,
        now.wall,
    ));
    proposals.retain(|changes| !changes.is_empty());
    let all = planner.orders(view, |_, _| Access::default());
    let list = all.of(&report.node).clone();
    let orders = Orders {
        moves: Some(list.moves),
        standbys,
        backups: list.backups,
    };
    Answer {
        orders,
        proposals,
        may_prune,
    }
}
