//! The only place where the hosts meet the leader's code: a report goes in, and orders come out.

use leader::volumes::standbys::Coordinator;
use model::volume::backup::{self as volume_backup, Phase};
use model::volume::copies::Copies;
use model::{BackupRunId, Change, NodeId, Timestamp, volume::moves, volume::standby};
use std::collections::BTreeMap;
use std::time::Duration;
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

/// `in_office` is the time since the leader took office, and `now` that of its wall clock.
pub(super) fn exchange(
    view: &Store,
    coordinator: &mut Coordinator,
    (in_office, now): (Duration, Timestamp),
    report: Report,
) -> Answer {
    let (node, ports) = (&report.node, BTreeMap::new());
    let copies = (report.copies).and_then(|it| leader::volumes::copies::report(view, node, &it));
    let (mut proposals, mut may_prune) = (vec![Vec::from_iter(copies)], Vec::new());
    for news in report.news {
        match news {
            News::Move(news) => {
                proposals.push(Vec::from_iter(leader::volumes::moves::report(
                    view, node, news,
                )));
            }
            News::Backup(news) => {
                let prunes = matches!(news.news, volume_backup::News::Progress(Phase::Pruning, _));
                let run = prunes.then(|| news.id.clone());
                if let Ok(changes) = leader::volumes::backups::report(view, now, node, news) {
                    may_prune.extend(run);
                    proposals.push(changes);
                }
            }
        }
    }
    proposals.retain(|changes| !changes.is_empty());
    let orders = Orders {
        moves: Some(
            (leader::volumes::moves::orders(view, &ports).remove(node)).unwrap_or_default(),
        ),
        standbys: coordinator.exchange(view, &ports, node, report.standbys, in_office),
        backups: (leader::volumes::backups::orders(view).remove(node)).unwrap_or_default(),
    };
    Answer {
        orders,
        proposals,
        may_prune,
    }
}
