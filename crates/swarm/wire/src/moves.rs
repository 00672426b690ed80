//! Moves of volumes: their state and changes, the orders and the reports.

use crate::DecodeError;
use crate::convert::each;
use crate::convert::enums::Enumeration;
use crate::error::need;
use crate::pb::objects::{self, move_change};
use crate::pb::volume_moves::{self as pb, order, report};
use model::moves::{
    Image, Leftover, Move, MoveChange, News, Order, Orders, Pass, Progress, Report, Source,
};
use model::{MoveId, Timestamp};
use std::sync::Arc;

fn write_progress(progress: Progress) -> Option<objects::MoveProgress> {
    Some(objects::MoveProgress {
        received: progress.bytes,
        total: progress.total,
        checked: progress.checked,
    })
}

fn read_progress(progress: Option<objects::MoveProgress>) -> Progress {
    let progress = progress.unwrap_or_default();
    Progress {
        bytes: progress.received,
        total: progress.total,
        checked: progress.checked,
    }
}

fn write_pass(volume: &str, pass: Pass, progress: Progress, copied: bool) -> objects::PassProgress {
    objects::PassProgress {
        volume: volume.into(),
        pass: pass.to_wire(),
        progress: write_progress(progress),
        copied,
    }
}

impl From<&Move> for objects::VolumeMove {
    fn from(it: &Move) -> Self {
        objects::VolumeMove {
            id: it.id.to_string(),
            target: it.target.to_string(),
            from: it.from.clone(),
            to: it.to.clone(),
            phase: it.phase.to_wire(),
            progress: write_progress(it.progress),
            copied: it.copied,
            since: it.since.0,
            stopped_at: it.stopped_at.map(|at| at.0),
            error: it.error.clone(),
        }
    }
}

impl TryFrom<objects::VolumeMove> for Move {
    type Error = DecodeError;
    fn try_from(it: objects::VolumeMove) -> Result<Self, DecodeError> {
        Ok(Move {
            id: it.id.into(),
            target: it.target.into(),
            from: it.from,
            to: it.to,
            phase: Enumeration::from_wire(it.phase)?,
            progress: read_progress(it.progress),
            copied: it.copied,
            since: Timestamp(it.since),
            stopped_at: it.stopped_at.map(Timestamp),
            error: it.error,
        })
    }
}

impl From<&Leftover> for objects::MoveLeftover {
    fn from(it: &Leftover) -> Self {
        objects::MoveLeftover {
            id: it.id.to_string(),
            node: it.node.to_string(),
            host: it.host.clone(),
            mark: it.mark.clone(),
        }
    }
}

impl From<objects::MoveLeftover> for Leftover {
    fn from(it: objects::MoveLeftover) -> Self {
        Leftover {
            id: it.id.into(),
            node: it.node.into(),
            host: it.host,
            mark: it.mark,
        }
    }
}

impl From<&MoveChange> for objects::MoveChange {
    fn from(change: &MoveChange) -> Self {
        use move_change::Kind;
        let (id, kind) = match change {
            MoveChange::Begin {
                id,
                volumes,
                target,
            } => {
                let (volumes, target) = (volumes.clone(), target.to_string());
                (id, Kind::Begin(objects::BeginMove { volumes, target }))
            }
            MoveChange::Progress {
                id,
                volume,
                pass,
                progress,
                copied,
            } => {
                let progress = write_pass(volume, *pass, *progress, *copied);
                (id, Kind::Progress(progress))
            }
            MoveChange::Enter { id, phase, error } => {
                let (phase, error) = (phase.to_wire(), error.clone());
                (id, Kind::Enter(objects::EnterPhase { phase, error }))
            }
            MoveChange::Forget { id, volume } => (id, Kind::Forget(volume.clone())),
        };
        objects::MoveChange {
            id: id.to_string(),
            kind: Some(kind),
        }
    }
}

impl TryFrom<objects::MoveChange> for MoveChange {
    type Error = DecodeError;
    fn try_from(change: objects::MoveChange) -> Result<Self, DecodeError> {
        use move_change::Kind;
        let id = MoveId::from(change.id);
        Ok(match need("the step of a move", change.kind)? {
            Kind::Begin(it) => MoveChange::Begin {
                id,
                volumes: it.volumes,
                target: it.target.into(),
            },
            Kind::Progress(it) => MoveChange::Progress {
                id,
                volume: it.volume,
                pass: Enumeration::from_wire(it.pass)?,
                progress: read_progress(it.progress),
                copied: it.copied,
            },
            Kind::Enter(it) => MoveChange::Enter {
                id,
                phase: Enumeration::from_wire(it.phase)?,
                error: it.error,
            },
            Kind::Forget(volume) => MoveChange::Forget { id, volume },
        })
    }
}

impl From<&Orders> for pb::Orders {
    fn from(orders: &Orders) -> Self {
        pb::Orders {
            index: orders.index,
            orders: orders.orders.iter().map(write_order).collect(),
        }
    }
}

impl TryFrom<pb::Orders> for Orders {
    type Error = DecodeError;
    fn try_from(orders: pb::Orders) -> Result<Self, DecodeError> {
        Ok(Orders {
            index: orders.index,
            orders: each(orders.orders)?,
        })
    }
}

fn write_order(order: &Order) -> pb::Order {
    use order::Kind;
    let (id, volume, kind) = match order {
        Order::Send {
            id,
            claim,
            target,
            pass,
        } => {
            let send = pb::SendOrder {
                claim: Some(claim.as_ref().into()),
                target: target.to_string(),
                pass: pass.to_wire(),
            };
            (id.as_str(), &claim.volume, Kind::Send(send))
        }
        Order::Receive {
            id,
            volume,
            source,
            pass,
            images,
        } => {
            let image = |image: &Image| pb::Image {
                reference: image.reference.clone(),
                id: image.id.clone(),
                registry_auth: image.registry_auth.as_ref().map(Into::into),
            };
            let receive = pb::ReceiveOrder {
                source: source.node.to_string(),
                hostname: source.hostname.clone(),
                addr: source.addr.map(|it| it.to_string()).unwrap_or_default(),
                pass: pass.to_wire(),
                images: images.iter().map(image).collect(),
            };
            (id.as_str(), volume, Kind::Receive(receive))
        }
        Order::Own { volume, mark, .. } => ("", volume, Kind::Own(mark.clone())),
        Order::Discard { id, volume } => (id.as_str(), volume, Kind::Discard(true)),
        Order::Retire {
            id,
            volume,
            mark,
            name,
        } => {
            let (mark, name) = (mark.clone(), name.clone());
            let retire = pb::RetireOrder { mark, name };
            (id.as_str(), volume, Kind::Retire(retire))
        }
    };
    pb::Order {
        id: id.into(),
        volume: volume.clone(),
        kind: Some(kind),
        follows: match order {
            Order::Own { follows, .. } => follows.clone(),
            _ => Vec::new(),
        },
    }
}

impl TryFrom<pb::Order> for Order {
    type Error = DecodeError;
    fn try_from(order: pb::Order) -> Result<Self, DecodeError> {
        use order::Kind;
        let (id, volume) = (MoveId::from(order.id), order.volume);
        let image = |image: pb::Image| Image {
            reference: image.reference,
            id: image.id,
            registry_auth: image.registry_auth.map(Into::into),
        };
        Ok(match need("the order for a move", order.kind)? {
            Kind::Send(it) => Order::Send {
                id,
                claim: Arc::new(need("the claim of a move", it.claim)?.try_into()?),
                target: it.target.into(),
                pass: Enumeration::from_wire(it.pass)?,
            },
            Kind::Receive(it) => Order::Receive {
                id,
                volume,
                source: Source {
                    node: it.source.into(),
                    hostname: it.hostname,
                    addr: it.addr.parse().ok(),
                },
                pass: Enumeration::from_wire(it.pass)?,
                images: it.images.into_iter().map(image).collect(),
            },
            Kind::Own(mark) => Order::Own {
                volume,
                mark,
                follows: order.follows,
            },
            Kind::Discard(_) => Order::Discard { id, volume },
            Kind::Retire(it) => Order::Retire {
                id,
                volume,
                mark: it.mark,
                name: it.name,
            },
        })
    }
}

impl From<&Report> for pb::Report {
    fn from(report: &Report) -> Self {
        let news = match &report.news {
            News::Progress { pass, progress } => {
                report::News::Progress(write_pass("", *pass, *progress, false))
            }
            News::Copied { pass, progress } => {
                report::News::Progress(write_pass("", *pass, *progress, true))
            }
            News::Failed(why) => report::News::Failed(why.clone()),
            News::Gone => report::News::Gone(true),
        };
        pb::Report {
            id: report.id.to_string(),
            volume: report.volume.clone(),
            news: Some(news),
        }
    }
}

impl TryFrom<pb::Report> for Report {
    type Error = DecodeError;
    fn try_from(report: pb::Report) -> Result<Self, DecodeError> {
        let news = match need("the news of a move", report.news)? {
            report::News::Progress(it) => {
                let (pass, progress) = (Pass::from_wire(it.pass)?, read_progress(it.progress));
                match it.copied {
                    true => News::Copied { pass, progress },
                    false => News::Progress { pass, progress },
                }
            }
            report::News::Failed(why) => News::Failed(why),
            report::News::Gone(_) => News::Gone,
        };
        Ok(Report {
            id: report.id.into(),
            volume: report.volume,
            news,
        })
    }
}
