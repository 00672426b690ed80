//! The data that a loss takes with it.

use super::effects::{NO_QUORUM, of_service};
use super::loss::Loss;
use crate::volumes::advice::{backup_label, deploy_protected, get_standbys};
use model::volume::backup::BACKUP_LABEL;
use model::volume::claim::CLAIM_LABEL;
use model::volume::standby::{Member, STANDBY_LABEL, Standbys};
use model::volume::unsaved;
use model::what_if::{Effect, EffectKind};
use model::{Claim, ClaimState, NodeState, Service};
use std::collections::BTreeMap;
use std::time::Duration;

/// The allowance for a round, during which a standby still has its previous snapshot.
const ROUND: Duration = Duration::from_secs(2);
/// The allowance for a server's wait for a silent standby, an election, and the commit of its removal.
const STANDBY_PAUSE: Duration = Duration::from_secs(5);

impl Loss<'_> {
    pub(super) fn of_volumes(&self) -> Vec<Effect> {
        let (view, mut all) = (self.before.view, BTreeMap::new());
        for claim in view
            .claims()
            .filter(|claim| claim.node == self.node.id && claim.state != ClaimState::New)
        {
            if let Some(service) = self.before.mounted.get(&claim.volume) {
                let effect = self.of_claim(claim, service);
                all.insert(claim.volume.clone(), of_service(service, effect));
            }
        }
        for task in view
            .tasks_on_node(&self.node.id)
            .filter(|task| task.is_wanted() && task.may_run())
        {
            let Some(service) = view.service(&task.service) else {
                continue;
            };
            for mount in view.host_data(service, &task.spec, Some(&self.node.id)) {
                let (place, name) = (mount.place(), &service.spec.name);
                let reason =
                    format!("service {name} writes to it, and no other host has this one's files");
                let effect = Effect::new(
                    EffectKind::Volume,
                    place,
                    None,
                    reason,
                    mount.how_to_keep(name),
                );
                all.insert(place.into(), of_service(service, effect));
            }
            for volume in crate::starts::unclaimed(view, service, task) {
                let remedy = match view.claims_are_on() {
                    true => format!(
                        "{}, or label the mount of a cache {CLAIM_LABEL}=false",
                        get_standbys(service)
                    ),
                    false => "run 'starling swarm update --volume-claims'".into(),
                };
                let effect = Effect::new(
                    EffectKind::Volume,
                    &volume,
                    None,
                    "it has no claim, so no other host has this one's files",
                    remedy,
                );
                all.insert(volume, of_service(service, effect));
            }
        }
        all.into_values().collect()
    }

    fn of_claim(&self, claim: &Claim, service: &Service) -> Effect {
        let volume = &claim.volume;
        let state = claim
            .standbys
            .as_deref()
            .filter(|state| state.policy.copies > 0);
        let copies = state.iter().flat_map(|state| {
            state
                .members
                .iter()
                .filter_map(|member| Some((self.lag(state, member)?, member)))
        });
        let copies = Vec::from_iter(copies);
        let primary = self.after.claim(volume).map(|claim| &claim.node);
        if let Some((lag, member)) = copies
            .iter()
            .find(|(_, member)| Some(&member.node) == primary)
        {
            let has_restarted = !self.before.is_ideal
                && self.before.facts.standbys.unconfirmed.contains(&member.id)
                && state.is_some_and(|it| it.policy.each_write && !it.policy.allows_older_copies());
            if has_restarted {
                // The protection that was asked for is not in force, although the failover would come in the end.
                let reason = format!(
                    "its standby on {} has restarted, so it would take over only after ten minutes",
                    member.host
                );
                let effect = Effect::new(
                    EffectKind::Volume,
                    volume,
                    Some(*lag),
                    reason,
                    "ask again when the standby is in step",
                );
                return Effect {
                    needs_person: true,
                    ..effect
                };
            }
            let reason = format!("its standby on {} takes over", member.host);
            let Some(unsaved) = unsaved::of(&service.spec) else {
                return Effect::new(EffectKind::Volume, volume, Some(*lag), reason, "");
            };
            let reason = format!("{reason}, but {}", unsaved::describe(&unsaved));
            let needs_person = !unsaved::is_accepted(&service.spec);
            let remedy = needs_person.then(|| unsaved::remedy(&service.spec.name));
            let (lag, remedy) = (Some(*lag + unsaved.age), remedy.unwrap_or_default());
            return Effect {
                needs_person,
                ..Effect::new(EffectKind::Volume, volume, lag, reason, remedy)
            };
        }
        let (cause, remedy) = match state {
            // The remedy also asks for backups, because a standby copies a mistake at once.
            None if claim.backups.iter().all(|it| it.policy.every.is_none()) => (
                "it has no standby".into(),
                deploy_protected(service).unwrap_or_else(|| {
                    let backups = backup_label(true);
                    format!("{}, and {backups} for backups", get_standbys(service))
                }),
            ),
            None => ("it has no standby".into(), get_standbys(service)),
            Some(state) if !state.policy.is_automatic => (
                "its failover is manual".into(),
                make_automatic(service, state),
            ),
            Some(_) if !self.has_quorum => (NO_QUORUM.into(), String::new()),
            Some(_) => (
                self.obstacle(volume),
                format!(
                    "give it a current standby on a node with room for its tasks: see 'starling volume copies {volume}'"
                ),
            ),
        };
        let copies = copies
            .iter()
            .map(|(lag, member)| (*lag, format!("the standby on {}", member.host)));
        let best = copies
            .chain(
                self.backup_lag(claim)
                    .map(|lag| (lag, "its last backup".into())),
            )
            .min();
        let reason = match &best {
            Some((_, source)) => format!("{cause}; you must switch to {source}"),
            None if self.before.view.keeps_own_backups(&claim.node) && claim.backups.is_some() => {
                format!("{cause}, and its backups are on a disk of the same host")
            }
            None => format!("{cause}, and it has no usable backup ({BACKUP_LABEL})"),
        };
        Effect {
            needs_person: true,
            ..Effect::new(
                EffectKind::Volume,
                volume,
                best.map(|(lag, _)| lag),
                reason,
                remedy,
            )
        }
    }

    /// The wait of a task's commits for a standby on the lost host.
    pub(super) fn pause_of(&self, task: &model::Task) -> Option<Effect> {
        let is_awaited = |claim: &Claim| {
            claim
                .standbys
                .as_ref()
                .zip(claim.standby_on(&self.node.id))
                .is_some_and(|(state, it)| state.lists(it))
        };
        let volumes = self.before.view.local_volumes(task);
        let mut written = volumes.iter().filter(|it| it.writable);
        let volume = written.find(|volume| {
            self.before
                .view
                .claim(&volume.name)
                .is_some_and(|it| is_awaited(it))
        })?;
        let reason = format!("its commits wait for the standby of volume {}", volume.name);
        Some(Effect::new(
            EffectKind::Service,
            &task.service_name,
            Some(STANDBY_PAUSE),
            reason,
            "",
        ))
    }

    fn obstacle(&self, volume: &String) -> String {
        let statuses = self
            .standbys
            .iter()
            .filter(|status| status.volumes.contains(volume));
        let mut texts = statuses.flat_map(|status| [&status.obstacle, &status.shortage]);
        match texts.find(|text| !text.is_empty()) {
            Some(why) => format!("no standby takes over ({why})"),
            None => "no standby takes over".into(),
        }
    }

    /// The time whose writes a standby may lack, if it has a copy.
    fn lag(&self, state: &Standbys, member: &Member) -> Option<Duration> {
        let is_listed = crate::volumes::standbys::is_listed(self.before.view, state, member)
            && !(state.policy.each_write
                && self.before.facts.standbys.unconfirmed.contains(&member.id));
        let usual = if is_listed {
            Duration::ZERO
        } else {
            state.policy.every + ROUND
        };
        if self.before.is_ideal {
            return Some(usual);
        }
        let report = self
            .before
            .facts
            .standbys
            .copies
            .iter()
            .find(|copy| copy.id == member.id)?;
        let age = report.snapshot.as_ref()?.age;
        Some(if is_listed { usual } else { usual.max(age) })
    }

    /// The time whose writes the last backup may lack. Returns `None` if there is no backup, or a reason to doubt it.
    fn backup_lag(&self, claim: &Claim) -> Option<Duration> {
        let (backups, now) = (claim.backups.as_ref()?, self.before.facts.now);
        crate::volumes::backups::active_destination(self.before.view)?;
        if self.before.is_ideal {
            return backups.every();
        }
        let is_trusted = !backups.has_failed_check()
            && !backups.is_misdated(now)
            && !self.before.view.keeps_own_backups(&claim.node);
        let saved = backups.last_good.as_ref().filter(|_| is_trusted)?;
        Some(now.since(saved.at)).max(backups.every())
    }

    /// Whether the writers of a volume are paused, because neither a leader nor all its standbys renew their lease, or wait
    /// for a synchronous standby.
    pub(super) fn loses_lease(&self, claim: &Claim) -> bool {
        let is_down = |member: &Member| {
            self.after
                .node(&member.node)
                .is_none_or(|node| node.status.state == NodeState::Down)
        };
        // A new member needs a whole copy first, which takes an unknown time.
        let is_new = |member: &Member| {
            let before = self.before.view.claim(&claim.volume);
            before.is_none_or(|it| it.standby_on(&member.node).is_none())
        };
        claim.standbys.iter().any(|state| {
            let needs_leader =
                (state.needs_lease() || state.policy.is_sync) && state.members.iter().any(is_down);
            (needs_leader && !self.has_quorum)
                || (state.policy.needs_standby
                    && state.members.iter().all(|it| is_down(it) || is_new(it)))
        })
    }
}

/// `--protect` would keep the service's own label.
fn make_automatic(service: &Service, state: &Standbys) -> String {
    let name = &service.spec.name;
    let remedy = format!("add failover=auto to the label {STANDBY_LABEL} of service {name}");
    match state.policy.is_sync {
        true => remedy,
        false => {
            remedy + ", and sync=write instead of an interval, or a failover loses the last writes"
        }
    }
}
