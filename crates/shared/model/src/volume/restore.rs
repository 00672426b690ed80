//! Putting a backup or an archive in the place of a claimed volume: when that is allowed, and the advice that names it.
//! The simulator's operator follows these texts, so each must lead to a running service.

use crate::volume::backup::ClaimBackups;
use crate::volume::moves::Leftover;
use crate::{Claim, Intent, Node};

/// The command that puts an archive in the place of a volume whose host is lost.
pub fn import_command(volume: &str) -> String {
    format!("'starling volume import --force --node NODE {volume} FILE'")
}

/// The advice to choose a copy or a backup of the volume. It is given even if the claim records no backup, because
/// the repository may have some that the claim does not know.
pub fn advice(volume: &str) -> String {
    format!(
        "choose a copy or a backup from 'starling volume copies {volume}' with 'starling volume use {volume} COPY'"
    )
}

/// Why a task is rejected whose claimed volume is missing or was replaced, which `problem` says.
pub fn unusable(Claim { volume, host, .. }: &Claim, problem: &str) -> String {
    format!(
        "the claimed volume {volume} on host {host} {problem}: on a manager, {}, or start without the data after 'starling volume release {volume}'",
        advice(volume)
    )
}

/// Why a task is rejected whose claimed volume is marked as leaving.
pub fn outdated(Claim { volume, host, .. }: &Claim) -> String {
    format!(
        "the volume {volume} on host {host} may be outdated, because that host missed the end of its move: bring back the host that it was moved to, or use this copy with 'starling volume use {volume} {host}'"
    )
}

/// Why a volume cannot be created while the host has a move's complete copy of it at `path`.
pub fn arriving(volume: &str, path: &str) -> String {
    format!(
        "the volume {volume} is being moved to this host: wait until the move has ended. If no move is under way, its copy in {path} becomes an old copy when you stop its service and run 'starling volume backup restore --force {volume}' or 'starling volume import' on a manager"
    )
}

/// A request to import or restore a claimed volume, with what the swarm knows at that time.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    /// The volume's claim.
    pub claim: &'a Claim,
    /// The node that gets the files.
    pub node: &'a Node,
    /// Whether the operator accepts that they replace newer ones.
    pub force: bool,
    /// Whether the claim's node is down or removed.
    pub is_lost: bool,
    /// Whether the volume has unsettled copies.
    pub is_in_doubt: bool,
    /// Whether a restored swarm still waits for nodes.
    pub awaits_nodes: bool,
}

impl Import<'_> {
    /// Whether the volume gets a new claim. That also ends its failover.
    ///
    /// # Errors
    /// Says why the import is refused, and what to do instead.
    pub fn replaces_claim(&self) -> Result<bool, String> {
        let (claim, node) = (self.claim, self.node);
        let (name, host) = (&claim.volume, node.hostname());
        if let Some(objection) = claim.objection(Intent::Choose) {
            return Err(objection);
        }
        if claim.node == node.id {
            // In these cases the import needs a new mark. Under the old one, it could be replaced by a standby's copy
            // of the former files, or by a copy that a node has yet to report after a restore.
            let mut standbys = claim.standbys.iter();
            let has_standby = standbys.any(|it| !it.members.is_empty() || !it.dropped.is_empty());
            // It would also pass for the volume that a failed move has copied, so that the receiver would delete its copy.
            // A node that reports no copies cannot get a new claim.
            let mut discarded = claim.discarded.iter();
            let was_copied =
                node.copies.is_reported && discarded.any(|it| it.mark == claim.mark.as_str());
            // An old copy whose writes the volume has taken over would be deleted, although the imported files may lack them.
            let mut retired = claim.retired.iter();
            let has_old = retired.any(|it| it.is_handed_over || claim.spare(it).is_some());
            let has_other = has_standby || was_copied || has_old;
            return Ok(has_other || self.is_in_doubt || self.awaits_nodes);
        }
        let why = if !self.is_lost && !self.is_in_doubt {
            format!(
                "so no task would use it on {host}: omit --node, or run 'starling volume move {name} {host}' first. If {} has a failed disk, turn it off and try again",
                claim.host
            )
        } else if node.copies.list.iter().any(|it| it.name == *name) {
            format!(
                "and the import would replace another copy on {host}: use that one with 'starling volume use {name} {host}', or choose another node"
            )
        } else if !self.force {
            "whose copy may be newer than the archive: use --force to put the archive in its place"
                .into()
        } else {
            return Ok(true);
        };
        Err(format!("volume {name} is claimed on {}, {why}", claim.host))
    }
}

impl Claim {
    /// Takes over what must outlast the claim `old`, which this one replaces: the copies that failed moves have left,
    /// which would otherwise stay hidden, and a failed check, which keeps all backups.
    pub fn inherit(&mut self, old: &Claim) {
        // The chosen copy may be the one that a move has left on this node, or the source of that one. It must not be
        // retired, and it proves nothing about the writes that the move has copied.
        let is_other = |it: &&Leftover| it.node != self.node && it.mark != self.mark.as_str();
        self.discarded = old.discarded.iter().filter(is_other).cloned().collect();
        let failed = old.backups.as_ref().filter(|it| it.has_failed_check());
        self.backups = failed.map(|old| {
            let mut backups = Box::<ClaimBackups>::default();
            backups.damage.clone_from(&old.damage);
            backups.checks.error.clone_from(&old.checks.error);
            backups.checks.passes = old.checks.passes;
            backups
        });
        self.unrelated.clone_from(&old.unrelated);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::claim::tests::{claim, node};
    use crate::volume::copies::VolumeCopy;
    use crate::volume::moves::Spare;
    use crate::volume::standby::Member;

    fn import<'a>(claim: &'a Claim, node: &'a Node) -> Import<'a> {
        Import {
            claim,
            node,
            force: false,
            is_lost: false,
            is_in_doubt: false,
            awaits_nodes: false,
        }
    }

    #[test]
    fn an_import_in_place_gets_a_new_mark_if_another_copy_could_undo_it() {
        let (plain, own) = (claim(), node("w1"));
        let base = import(&plain, &own);
        assert_eq!(base.replaces_claim(), Ok(false));
        assert_eq!(
            Import {
                is_in_doubt: true,
                ..base
            }
            .replaces_claim(),
            Ok(true)
        );
        assert_eq!(
            Import {
                awaits_nodes: true,
                ..base
            }
            .replaces_claim(),
            Ok(true)
        );
        let member = Member {
            id: "copy".into(),
            node: "w2".into(),
            host: "w2".into(),
        };
        for (members, dropped) in [(0, 0), (1, 0), (0, 1)] {
            let mut claim = claim();
            let state = claim.standbys.get_or_insert_default();
            (state.members, state.dropped) =
                (vec![member.clone(); members], vec![member.clone(); dropped]);
            assert_eq!(
                import(&claim, &own).replaces_claim(),
                Ok(members + dropped > 0)
            );
        }
    }

    #[test]
    fn an_import_in_place_gets_a_new_mark_if_a_failed_move_has_copied_the_present_one() {
        for (is_present, is_reported) in [(true, true), (false, true), (true, false)] {
            let (mut claim, mut node) = (claim(), node("w1"));
            node.copies.is_reported = is_reported;
            claim.discarded.push(Leftover {
                id: "move".into(),
                node: "w2".into(),
                host: "w2".into(),
                mark: match is_present {
                    true => claim.mark.to_string(),
                    false => "earlier".into(),
                },
                is_handed_over: false,
                spare: None,
            });
            let replaces = import(&claim, &node).replaces_claim();
            assert_eq!(replaces, Ok(is_present && is_reported));
        }
    }

    #[test]
    fn an_import_in_place_gets_a_new_mark_if_an_old_copy_would_be_deleted() {
        // The mark for which the copy is spare.
        for (of, is_handed_over, is_deleted) in [
            (Some(claim().mark), false, true),
            (Some("earlier".into()), false, false),
            (None, true, true),
            (None, false, false),
        ] {
            let (mut claim, node) = (claim(), node("w1"));
            claim.retired.push(Leftover {
                id: "move".into(),
                node: "w2".into(),
                host: "w2".into(),
                mark: "earlier".into(),
                is_handed_over,
                spare: of.map(|of| Spare {
                    since: crate::Timestamp(0),
                    of,
                    is_expired: false,
                }),
            });
            assert_eq!(import(&claim, &node).replaces_claim(), Ok(is_deleted));
        }
    }

    #[test]
    fn a_new_claim_keeps_a_failed_check_and_the_leftovers_of_other_copies() {
        let leftover = |node: &str, mark: &str| Leftover {
            id: "move".into(),
            node: node.into(),
            host: node.into(),
            mark: mark.into(),
            is_handed_over: false,
            spare: None,
        };
        let (mut old, mut new) = (claim(), claim());
        new.mark = "chosen".into();
        old.discarded = vec![
            leftover(new.node.as_str(), "a"),
            leftover("w2", "a"),
            leftover("w2", "chosen"),
        ];
        old.backups = Some(Box::default());
        new.inherit(&old);
        assert_eq!(new.discarded, [leftover("w2", "a")]);
        assert_eq!(new.backups, None);

        let mut failed = ClaimBackups::default();
        (failed.damage, failed.checks.error) = (Some("cut".into()), Some("exit 1".into()));
        failed.checks.passes = 3;
        old.backups = Some(Box::new(failed.clone()));
        old.backups.as_mut().unwrap().checks.is_requested = true;
        new.inherit(&old);
        assert_eq!(new.backups.as_deref(), Some(&failed));
    }

    #[test]
    fn an_import_elsewhere_needs_a_lost_or_doubtful_claim_a_free_name_and_force() {
        let claim = claim();
        for (is_lost, is_in_doubt, has, force, refusal) in [
            (false, false, "other", true, Some("no task would use it")),
            (
                true,
                false,
                "data",
                true,
                Some("would replace another copy"),
            ),
            (true, false, "other", false, Some("use --force")),
            (true, false, "other", true, None),
            (false, true, "other", true, None),
        ] {
            let mut other = node("w2");
            other.copies.list = [VolumeCopy {
                name: has.into(),
                ..VolumeCopy::default()
            }]
            .into();
            let result = Import {
                is_lost,
                is_in_doubt,
                force,
                ..import(&claim, &other)
            }
            .replaces_claim();
            match refusal {
                Some(why) => assert!(result.unwrap_err().contains(why), "{why}"),
                None => assert_eq!(result, Ok(true)),
            }
        }
    }
}
