//! The standbys of a claim, with what the leader has heard about them.

use super::{nanos, timestamp};
use api_types::standby::{StandbyMember, VolumeFailover, VolumeStandbys};
use model::volume::standby::{Failover, Member, Standbys, Status};

/// Returns `None` if the volume neither has nor wants a standby, and has never failed over.
pub(crate) fn standbys(standbys: &Standbys, status: Option<&Status>) -> Option<VolumeStandbys> {
    if standbys.policy.copies == 0 && standbys.members.is_empty() && standbys.failover.is_none() {
        return None;
    }
    let unheard = Status::default();
    let status = status.unwrap_or(&unheard);
    Some(VolumeStandbys {
        copies: standbys.policy.copies,
        every: nanos(standbys.policy.every),
        max_loss: nanos(standbys.policy.max_loss),
        automatic: standbys.policy.is_automatic,
        sync: match (standbys.policy.is_sync, standbys.policy.each_write) {
            (false, _) => String::new(),
            (true, false) => "commit".into(),
            (true, true) => "write".into(),
        },
        output_commit: status.has_gate,
        wait_reason: status.wait_reason.clone(),
        needs_standby: standbys.policy.needs_standby,
        volumes: standbys.volumes.clone(),
        shortage: status.shortage.clone(),
        obstacle: status.obstacle.clone(),
        members: standbys
            .members
            .iter()
            .map(|it| member(it, status))
            .collect(),
        failover: standbys.failover.as_ref().map(failover),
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

fn failover(failover: &Failover) -> VolumeFailover {
    let phase = match failover.age {
        Some(_) => "done",
        None if failover.is_under_way() => "waiting",
        None => "failed",
    };
    VolumeFailover {
        id: failover.id.to_string(),
        from: failover.from.clone(),
        to: failover.to.host.clone(),
        phase: phase.into(),
        at: timestamp(failover.since),
        age: failover.age.map(nanos),
        error: failover.error.clone(),
    }
}
