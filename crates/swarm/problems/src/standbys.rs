//! The standby copies of volumes.

use crate::volumes::choice_advice;
use crate::{Kind, on_host, since};
use model::problem::Problem;
use model::volume::moves::Leftover;
use model::volume::standby::{CopyStatus, Status};
use model::{Claim, Timestamp};
use notation::units::human_duration;
use std::time::Duration;
use store::Store;

/// How long a failover is a warning instead of a note, so that the team is told of the lost writes.
const FAILOVER_WARNING: Duration = Duration::from_secs(3600);

/// The problems of a claim's standbys. `is_lost` tells whether the volume's host is down or removed.
pub(crate) fn of_claim(
    claim: &Claim,
    heard: Option<&Status>,
    is_lost: bool,
    now: Timestamp,
) -> Vec<Problem> {
    let (volume, mut all) = (&claim.volume, Vec::from_iter(of_failover(claim, now)));
    all.extend(of_earlier_copies(claim));
    let Some(status) = heard else {
        return all;
    };
    all.extend(status.copies.iter().filter_map(|it| of_copy(volume, it)));
    let policy = claim
        .standbys
        .as_ref()
        .map(|it| it.policy)
        .unwrap_or_default();
    if policy.is_sync && !is_lost && !status.copies.iter().any(|it| it.is_in_step) {
        let text = format!("no standby of {volume} is in step, so");
        let remedy = "wait until one has caught up, and remove the cause of any other problem of its standbys";
        all.push(match policy.needs_standby {
            // No server has asked for a list yet.
            true if claim
                .standbys
                .as_ref()
                .is_some_and(|it| it.list().server.is_empty()) =>
            {
                let text =
                    format!("{text} its writers wait, except any that were started without sync");
                Kind::StandbyNotInStep.error(volume, text, remedy)
            }
            true => {
                Kind::StandbyNotInStep.error(volume, format!("{text} its writers wait"), remedy)
            }
            false => Kind::StandbyNotInStep.warning(
                volume,
                format!("{text} its commits are only on {}", claim.host),
                remedy,
            ),
        });
    } else if policy.needs_standby
        && !is_lost
        && status
            .copies
            .iter()
            .all(|it| !it.is_in_step || !it.error.is_empty())
    {
        // With `alone=wait`, the last standby stays in step even while it fails, because nothing is committed without it.
        let text =
            format!("each standby of {volume} that is in step is failing, so its writers may wait");
        all.push(Kind::StandbyNotInStep.error(
            volume,
            text,
            "repair a standby, or remove alone=wait",
        ));
    }
    if !status.shortage.is_empty() {
        let text = format!(
            "there are too few standbys of {volume} ({})",
            status.shortage
        );
        let remedy = "add a node that can run the service, or ask for fewer copies";
        all.push(Kind::StandbyShortage.warning(volume, text, remedy));
    }
    let why = match claim.standbys.as_ref().and_then(|it| it.failover.as_ref()) {
        Some(failover) if is_lost && status.obstacle.is_empty() => &failover.error,
        _ => &status.obstacle,
    };
    if !why.is_empty() {
        let (state, repair) = match is_lost {
            true => ("is down", "bring the host back"),
            false => ("cannot serve it", "repair the host"),
        };
        let text = format!("the host of {volume} {state}, but no standby takes over ({why})");
        let remedy = format!(
            "{repair}, or accept the loss of writes and {}",
            choice_advice(claim, now)
        );
        all.push(Kind::FailoverBlocked.error(volume, text, remedy));
    }
    all
}

fn of_copy(volume: &str, copy: &CopyStatus) -> Option<Problem> {
    let (state, remedy) = match (copy.is_overdue, copy.error.as_str()) {
        (false, "") => return None,
        _ if !copy.is_reachable => (
            "is unreachable".to_owned(),
            "bring its host back, or add a node that can replace it",
        ),
        (true, "") => (
            "is overdue".to_owned(),
            "check both hosts and the network between them, or raise max-loss",
        ),
        (_, error) => (
            format!("is failing ({error})"),
            "remove the cause, and the standby tries again",
        ),
    };
    let age = match copy.age {
        _ if copy.is_in_step => "it has all commits so far".into(),
        Some(age) => format!("its copy is {} old", human_duration(age).to_lowercase()),
        None => "it has reported no complete copy".into(),
    };
    let host = &copy.member.host;
    let problem = format!("the standby of {volume} on {host} {state}, and {age}");
    let subject = format!("{volume}/{}", copy.member.node);
    Some(on_host(
        host,
        Kind::StandbyFailing.warning(&subject, problem, remedy),
    ))
}

/// The problem of a volume that asks for `sync` but still gets rounds, because a task uses it without a server.
pub(crate) fn of_deferred_sync(view: &Store, claim: &Claim) -> Option<Problem> {
    let state = claim.standbys.as_ref()?;
    if state.policy.is_sync || state.members.is_empty() {
        return None;
    }
    let mut services = view
        .tasks_using(claim)
        .filter_map(|task| view.service(&task.service));
    let service = &services
        .find(|it| it.spec.labels.volumes().is_sync())?
        .spec
        .name;
    let volume = &claim.volume;
    let text = format!(
        "service {service} asks for sync, but volume {volume} still gets rounds, because it is in use without its server"
    );
    let remedy = "stop all its containers at once, for example by scaling their services to 0; on a host with userns-remap, remove sync";
    Some(Kind::StandbyNotInStep.warning(volume, text, remedy))
}

/// Whether an old copy needs no decision. One that has expired and is still there was changed, or its host is away.
fn expires(claim: &Claim, old: &Leftover) -> bool {
    claim.spare(old).is_some_and(|it| !it.is_expired)
}

/// The old copies from before the last failover, each of which takes as much room as the volume.
fn of_earlier_copies(claim: &Claim) -> Option<Problem> {
    let last = claim.standbys.as_ref()?.failover.as_ref()?;
    let earlier = claim
        .retired
        .iter()
        .filter(|old| old.id != last.id && !expires(claim, old));
    let earlier = earlier.filter(|old| claim.moved.as_ref().is_none_or(|it| it.id != old.id));
    let volume = &claim.volume;
    let names = Vec::from_iter(earlier.map(|old| format!("{} on {}", old.name(volume), old.host)));
    let text = format!(
        "volume {volume} has old copies from before its last failover: {}",
        names.join(", ")
    );
    let remedy = format!(
        "see 'starling volume copies {volume}', and remove them with 'starling volume prune --old-copies {volume}'"
    );
    (!names.is_empty())
        .then(|| Kind::VolumeFailedOver.note(&format!("{volume}/earlier"), text, remedy))
}

/// The problem that reports the last failover. It lasts as long as the former primary's copy, which has any lost writes.
fn of_failover(claim: &Claim, now: Timestamp) -> Option<Problem> {
    let failover = claim.standbys.as_ref()?.failover.as_ref()?;
    let old = claim
        .retired
        .iter()
        .find(|old| old.id == failover.id && !expires(claim, old))?;
    let (volume, host, name) = (&claim.volume, &old.host, old.name(&claim.volume));
    let mut removal = format!("run 'starling volume rm --node {host} {name}'");
    if failover.age? == Duration::ZERO {
        // The policy may have changed since, but only a last round or `sync=write` hands over all writes.
        let how = match claim.standbys.as_ref()?.policy.is_sync
            || !old.is_handed_over
            || old.spare.is_some()
        {
            true => format!("all commits from {host}"),
            false => format!("all writes when {host} shut down"),
        };
        let mut text =
            format!("volume {volume} has failed over with {how}, which keeps its copy as {name}");
        if !old.is_handed_over {
            text += ", with any writes that were not synced";
            removal.insert_str(0, "recover what you need, then ");
        }
        return Some(since(
            failover.since,
            Kind::VolumeFailedOver.note(volume, text, removal),
        ));
    }
    let age = human_duration(failover.age?).to_lowercase();
    let mut problem = format!(
        "volume {volume} has failed over to a copy that was {age} old, and any later writes are only in {name} on {host}"
    );
    if claim
        .backups
        .as_ref()
        .is_some_and(|it| it.last_good.is_some())
    {
        problem += &format!(
            ", and in any backups since that copy, which 'starling volume backup ls {volume}' shows as held"
        );
    }
    let remedy = format!("recover what you need, then {removal}");
    Some(since(
        failover.since,
        match now.since(failover.since) < FAILOVER_WARNING {
            true => Kind::VolumeFailedOver.warning(volume, problem, remedy),
            false => Kind::VolumeFailedOver.note(volume, problem, remedy),
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::swarm;
    use model::problem::Severity;
    use model::volume::standby::{Failover, Member};

    const AGE: Option<Duration> = Some(Duration::from_secs(600));

    fn member() -> Member {
        Member {
            id: "s".into(),
            node: "n2".into(),
            host: "w2".into(),
        }
    }

    #[test]
    fn only_a_blocked_failover_is_severe() {
        let copy = |is_reachable, is_overdue, error: &str| CopyStatus {
            is_in_step: false,
            member: member(),
            is_reachable,
            age: AGE,
            bytes: 0,
            is_overdue,
            error: error.into(),
        };
        let status = Status {
            volumes: vec!["data".into()],
            copies: vec![
                copy(true, false, ""),
                copy(true, true, ""),
                copy(true, false, "full"),
                copy(false, true, ""),
            ],
            shortage: "no node".into(),
            obstacle: "too old".into(),
            ..Status::default()
        };
        let expected = [
            ("on w2 is overdue, and its copy is 10 minutes old", false),
            ("is failing (full)", false),
            ("is unreachable", false),
            ("too few standbys of data (no node)", false),
            ("no standby takes over (too old)", true),
        ];
        let found = of_claim(
            swarm().claim("data").unwrap(),
            Some(&status),
            false,
            Timestamp(0),
        );
        assert_eq!(found.len(), expected.len());
        for (it, (text, severe)) in found.iter().zip(expected) {
            assert!(
                it.text.contains(text) && (it.severity == Severity::Error) == severe,
                "{it:?}"
            );
        }
    }

    #[test]
    fn a_failing_standby_is_severe_if_writers_need_it() {
        for (needs_standby, error, is_severe) in [
            (true, "full", true),
            (true, "", false),
            (false, "full", false),
        ] {
            let mut claim = Claim::clone(swarm().claim("data").unwrap());
            let policy = &mut claim.standbys.get_or_insert_default().policy;
            (policy.is_sync, policy.needs_standby) = (true, needs_standby);
            let status = Status {
                volumes: vec!["data".into()],
                copies: vec![CopyStatus {
                    is_in_step: true,
                    member: member(),
                    is_reachable: true,
                    age: AGE,
                    bytes: 0,
                    is_overdue: false,
                    error: error.into(),
                }],
                ..Status::default()
            };
            let found = of_claim(&claim, Some(&status), false, Timestamp(0));
            assert_eq!(
                found.iter().any(|it| it.severity == Severity::Error),
                is_severe,
                "{found:?}"
            );
        }
    }

    #[test]
    fn a_failover_is_noted_while_the_old_copy_exists() {
        let mut claim = Claim::clone(swarm().claim("data").unwrap());
        claim.standbys.get_or_insert_default().failover = Some(Failover {
            id: "f".into(),
            from: "w1".into(),
            to: member(),
            is_forced: false,
            since: Timestamp(0),
            age: AGE,
            error: String::new(),
        });
        assert!(of_failover(&claim, Timestamp(0)).is_none());
        claim.retired.push(Leftover {
            id: "f".into(),
            node: "n".into(),
            host: "w1".into(),
            mark: "t".into(),
            is_handed_over: false,
            spare: None,
        });
        assert!(of_failover(&claim, Timestamp(0)).unwrap().counts());
        let note = of_failover(&claim, Timestamp(0) + FAILOVER_WARNING).unwrap();
        assert!(!note.counts());
        assert!(note.text.ends_with("data.retired-f on w1"), "{note:?}");
        assert!(of_earlier_copies(&claim).is_none());

        let state = claim.standbys.as_mut().unwrap();
        state.policy.is_sync = true;
        state.failover.as_mut().unwrap().age = Some(Duration::ZERO);
        for has_all_writes in [false, true] {
            claim.retired[0].is_handed_over = has_all_writes;
            let note = of_failover(&claim, Timestamp(0)).unwrap();
            assert_eq!(
                note.text.contains("not synced"),
                !has_all_writes,
                "{note:?}"
            );
        }

        claim
            .standbys
            .as_mut()
            .unwrap()
            .failover
            .as_mut()
            .unwrap()
            .id = "g".into();
        let note = of_earlier_copies(&claim).unwrap();
        assert!(note.text.ends_with("data.retired-f on w1"), "{note:?}");
    }
}
