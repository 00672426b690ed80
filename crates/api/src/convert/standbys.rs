//! The standbys of a claim, with what the leader has heard about them.

use super::{nanos, timestamp};
use api_types::standby::{StandbyMember, VolumeFailover, VolumeStandbys};
use model::volume::standby::{Failover, Member, Standbys, Status};

/// Returns `None` if the volume neither has nor wants a standby, and has never failed over.
pub(crate) fn standbys(it: &Standbys, status: Option<&Status>) -> Option<VolumeStandbys> {
    if it.policy.copies == 0 && it.members.is_empty() && it.failover.is_none() {
        return None;
    }
    let unheard = Status::default();
    let status = status.unwrap_or(&unheard);
    Some(VolumeStandbys {
        copies: it.policy.copies,
        every: nanos(it.policy.every),
        max_loss: nanos(it.policy.max_loss),
        automatic: it.policy.is_automatic,
        sync: match (it.policy.is_sync, it.policy.each_write) {
            (false, _) => String::new(),
            (true, false) => "commit".into(),
            (true, true) => "write".into(),
        },
        needs_standby: it.policy.needs_standby,
        volumes: it.volumes.clone(),
        shortage: status.shortage.clone(),
        obstacle: status.obstacle.clone(),
        members: it.members.iter().map(|it| member(it, status)).collect(),
        failover: it.failover.as_ref().map(failover),
    })
}

fn member(member: &Member, status: &Status) -> StandbyMember {
    let heard = status.copies.iter().find(|it| it.member.id == member.id);
    StandbyMember {
        node_id: member.node.to_string(),
        host: member.host.clone(),
        reachable: heard.is_some_and(|it| it.is_reachable),
        age: heard.and_then(|it| it.age).map(nanos),
        bytes: heard.map_or(0, |it| it.bytes),
        overdue: heard.is_some_and(|it| it.is_overdue),
        in_step: heard.is_some_and(|it| it.is_in_step),
        error: heard.map(|it| it.error.clone()).unwrap_or_default(),
    }
}

fn failover(it: &Failover) -> VolumeFailover {
    let phase = match it.age {
        Some(_) => "done",
        None if it.is_under_way() => "waiting",
        None => "failed",
    };
    VolumeFailover {
        id: it.id.to_string(),
        from: it.from.clone(),
        to: it.to.host.clone(),
        phase: phase.into(),
        at: timestamp(it.since),
        age: it.age.map(nanos),
        error: it.error.clone(),
    }
}
