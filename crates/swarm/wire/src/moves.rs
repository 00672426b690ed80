//! Moves of volumes: their state and changes, the orders and the reports.

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::rules::{OrDefault, Rule};
use crate::error::need;
use crate::pb::objects::{self, move_change};
use crate::pb::volume_moves::{self as pb, order, report};
use model::MoveId;
use model::volume::moves::{
    Fate, Image, Leftover, Move, MoveChange, News, Order, Pass, Progress, Report, Source, Spare,
    Undone,
};
use model::volume::relocation::{FailoverCause, Relocation, SuggestedMove};
use std::sync::Arc;

messages! {
    Move = objects::VolumeMove { id, receiver = target, from, to, phase, progress: OrDefault, copied, since, stopped_at, error, fault, undoes }
    Undone = objects::UndoneMove { id, node, error }
    Progress = objects::MoveProgress { bytes = received, total, checked }
    Leftover = objects::MoveLeftover { id, node, host, mark, is_handed_over, spare }
    Spare = objects::SpareCopy { since, of, is_expired }
    Relocation = objects::Relocation { id, volume, stack, at, from, to, is_failover, cause, error, stopped_at, pause, age, has_all_writes }
    FailoverCause = objects::FailoverCause { id, cause, error, stopped_at }
    SuggestedMove = crate::pb::control::SuggestedMove { volumes, from, to }
    Image = pb::Image { reference, id, registry_auth }
}

fn write_pass(volume: &str, pass: Pass, progress: Progress, copied: bool) -> objects::PassProgress {
    objects::PassProgress {
        volume: volume.into(),
        pass: pass.to_wire(),
        progress: Some(progress.to_wire()),
        copied,
    }
}

impl Wire<objects::MoveChange> for MoveChange {
    fn to_wire(&self) -> objects::MoveChange {
        use move_change::Kind;
        let (id, kind) = match self {
            MoveChange::Begin {
                id,
                volumes,
                receiver,
            } => {
                let (volumes, target) = (volumes.clone(), receiver.to_string());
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
            MoveChange::Fail { id, fault, error } => {
                let (fault, error) = (fault.to_wire(), error.clone());
                (id, Kind::Fail(objects::FailMove { fault, error }))
            }
            MoveChange::Undo {
                id,
                volumes,
                receiver,
                undone,
            } => {
                let (volumes, target, undone) = (
                    volumes.clone(),
                    receiver.to_string(),
                    Some(undone.to_wire()),
                );
                (
                    id,
                    Kind::Undo(objects::UndoMove {
                        volumes,
                        target,
                        undone,
                    }),
                )
            }
            MoveChange::Expire { id, volume } => (id, Kind::Expire(volume.clone())),
            MoveChange::Forget { id, volume } => (id, Kind::Forget(volume.clone())),
        };
        objects::MoveChange {
            id: id.to_string(),
            kind: Some(kind),
        }
    }
    fn from_wire(change: objects::MoveChange) -> Result<Self, DecodeError> {
        use move_change::Kind;
        let id = MoveId::from(change.id);
        Ok(match need("the step of a move", change.kind)? {
            Kind::Begin(it) => MoveChange::Begin {
                id,
                volumes: it.volumes,
                receiver: it.target.into(),
            },
            Kind::Progress(it) => MoveChange::Progress {
                id,
                volume: it.volume,
                pass: Wire::from_wire(it.pass)?,
                progress: OrDefault.read(it.progress)?,
                copied: it.copied,
            },
            Kind::Enter(it) => MoveChange::Enter {
                id,
                phase: Wire::from_wire(it.phase)?,
                error: it.error,
            },
            Kind::Fail(it) => MoveChange::Fail {
                id,
                fault: Wire::from_wire(it.fault)?,
                error: it.error,
            },
            Kind::Undo(it) => MoveChange::Undo {
                id,
                volumes: it.volumes,
                receiver: it.target.into(),
                undone: Wire::from_wire(need("the move that is undone", it.undone)?)?,
            },
            Kind::Expire(volume) => MoveChange::Expire { id, volume },
            Kind::Forget(volume) => MoveChange::Forget { id, volume },
        })
    }
}

impl Wire<pb::Order> for Order {
    fn to_wire(&self) -> pb::Order {
        use order::Kind;
        let (id, volume, kind) = match self {
            Order::Send {
                id,
                claim,
                receiver,
                pass,
            } => {
                let send = pb::SendOrder {
                    claim: Some(claim.as_ref().into()),
                    target: receiver.to_string(),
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
                let receive = pb::ReceiveOrder {
                    source: source.node.to_string(),
                    hostname: source.hostname.clone(),
                    addr: source.addr.map(|it| it.to_string()).unwrap_or_default(),
                    pass: pass.to_wire(),
                    images: images.to_wire(),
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
                fate,
            } => {
                let retire = pb::RetireOrder {
                    mark: mark.clone(),
                    name: name.clone(),
                    is_spare: *fate != Fate::Kept,
                    is_expired: *fate == Fate::Expired,
                };
                (id.as_str(), volume, Kind::Retire(retire))
            }
        };
        pb::Order {
            id: id.into(),
            volume: volume.clone(),
            kind: Some(kind),
            follows: match self {
                Order::Own { follows, .. } => follows.clone(),
                _ => Vec::new(),
            },
            adopted: match self {
                Order::Own { adopted, .. } => adopted.clone().unwrap_or_default(),
                _ => String::new(),
            },
        }
    }
    fn from_wire(order: pb::Order) -> Result<Self, DecodeError> {
        use order::Kind;
        let (id, volume) = (MoveId::from(order.id), order.volume);
        Ok(match need("the order for a move", order.kind)? {
            Kind::Send(it) => Order::Send {
                id,
                claim: Arc::new(need("the claim of a move", it.claim)?.try_into()?),
                receiver: it.target.into(),
                pass: Wire::from_wire(it.pass)?,
            },
            Kind::Receive(it) => Order::Receive {
                id,
                volume,
                source: Source {
                    node: it.source.into(),
                    hostname: it.hostname,
                    addr: it.addr.parse().ok(),
                },
                pass: Wire::from_wire(it.pass)?,
                images: Wire::from_wire(it.images)?,
            },
            Kind::Own(mark) => Order::Own {
                volume,
                mark,
                follows: order.follows,
                adopted: Some(order.adopted).filter(|it| !it.is_empty()),
            },
            Kind::Discard(_) => Order::Discard { id, volume },
            Kind::Retire(it) => Order::Retire {
                id,
                volume,
                mark: it.mark,
                name: it.name,
                fate: match (it.is_spare, it.is_expired) {
                    (false, _) => Fate::Kept,
                    (true, false) => Fate::Spare,
                    (true, true) => Fate::Expired,
                },
            },
        })
    }
}

impl Wire<pb::Report> for Report {
    fn to_wire(&self) -> pb::Report {
        let news = match &self.news {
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
            id: self.id.to_string(),
            volume: self.volume.clone(),
            news: Some(news),
        }
    }
    fn from_wire(report: pb::Report) -> Result<Self, DecodeError> {
        let news = match need("the news of a move", report.news)? {
            report::News::Progress(it) => {
                let (pass, progress) = (Pass::from_wire(it.pass)?, OrDefault.read(it.progress)?);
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

exported!(Report = pb::Report);
