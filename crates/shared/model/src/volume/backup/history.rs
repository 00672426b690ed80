//! What a restore does to a volume's backups.
//!
//! A volume that goes back to older data has two histories: the one that it continues, and the backups that the restore has
//! passed over. Those are held until someone decides. The repository records the restore too, because the swarm may be lost
//! before the next backup. A later restore then takes the data that the volume last had, and names the other history. A
//! failover to a copy that lacks some writes counts as a restore too.

use super::choice::{Chosen, RECENT, show_time};
use super::{Hold, Owner, StoredBackup};
use crate::Timestamp;
use std::collections::BTreeSet;

/// The record that a volume's files were replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restore {
    /// When.
    pub at: Timestamp,
    /// The ID of the backup that the new files come from or descend from, if that is known.
    pub from: Option<String>,
    /// Whether `swarm restore` has chosen the backup. It chooses for all volumes by one point in time, which is often
    /// a guess.
    pub is_of_swarm: bool,
}

/// What a restore has to write to the repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Departure {
    /// The IDs of the backups to hold before the files are replaced, newest first.
    pub passed: Vec<String>,
    /// The ID of the volume's newest backup, on which `restore` is recorded after the files are replaced.
    pub newest: String,
    /// The IDs of the backups that an earlier restore has passed over, and from which the new files descend.
    pub resumed: Vec<String>,
    /// The record.
    pub restore: Restore,
}

impl Departure {
    /// What the operator is told once the backups are held.
    pub fn notice(&self, volume: &str) -> Option<String> {
        let newest = self.passed.first()?;
        let newest = newest.get(..8).unwrap_or(newest);
        let which = match self.passed.len() {
            1 => format!("backup {newest}, which is"),
            count => format!("{count} backups up to {newest}, which are"),
        };
        Some(format!(
            "volume {volume} leaves behind {which} held until you run 'starling volume backup hold --release --passed-over {volume}'"
        ))
    }
}

/// The IDs of a backup among `own`, and of those whose data it continues.
fn ancestry<'a>(own: &[(usize, &'a StoredBackup)], id: Option<&String>) -> BTreeSet<&'a String> {
    let (mut found, mut wanted) = (BTreeSet::new(), id);
    for (position, (_, backup)) in own.iter().enumerate().rev() {
        if wanted == Some(&backup.id) {
            found.insert(&backup.id);
            wanted = own[..position].last().and_then(|(_, it)| it.continued());
        }
    }
    found
}

impl StoredBackup {
    /// The last restore up to a time, if one has followed this backup, which is the volume's newest. A later restore may be
    /// recorded with a backup that has ceased to be the volume's by it.
    fn last_restore<'a>(
        &'a self,
        all: &'a [StoredBackup],
        until: Option<Timestamp>,
    ) -> Option<&'a Restore> {
        let last = |it: &'a StoredBackup| {
            it.restores
                .iter()
                .rfind(|it| until.is_none_or(|until| it.at <= until))
        };
        let (own, later) = (last(self)?, all.iter().skip_while(|it| it.id != self.id));
        let others = later.filter(|it| it.is_related(self)).filter_map(last);
        others.chain([own]).max_by_key(|it| it.at)
    }

    /// The ID of the backup whose data the volume had just before the next one was made.
    fn continued(&self) -> Option<&String> {
        (self.restores.last()).map_or(Some(&self.id), |it| it.from.as_ref())
    }
}

impl Owner {
    /// As [`Owner::depart`], for a failover `at` a time to a copy that had the writes up to `copied`.
    pub fn fail_over(
        &self,
        all: &[StoredBackup],
        at: Timestamp,
        copied: Timestamp,
    ) -> Option<Departure> {
        // An earlier attempt may have got further, and a restore may have followed.
        let all = &all[..all.iter().rposition(|it| it.at < at)? + 1];
        let taken = |time| self.choose(all, Some(time)).map(|it| it.backup.id.clone());
        let from = taken(copied);
        let is_recorded = all.iter().flat_map(|it| &it.restores).any(|it| it.at >= at);
        let restore = (!is_recorded && from != taken(at)).then_some(Restore {
            at,
            from,
            is_of_swarm: false,
        });
        self.depart(all, restore?)
    }

    /// What to write to the repository if the volume gets the files that `restore` describes. Returns `None` if the
    /// volume has no backups, or if the restore leaves its history as it is.
    pub fn depart(&self, all: &[StoredBackup], restore: Restore) -> Option<Departure> {
        let owner = self.completed(all);
        let taken = (all.iter()).position(|backup| Some(&backup.id) == restore.from.as_ref());
        // A removed volume has no claim and so no lineage. Its backups are then this swarm's that are related to the
        // restored one.
        let is_own = |backup: &StoredBackup| match owner.rank(backup) {
            2 => owner.lineage.is_empty() && taken.is_some_and(|at| all[at].is_related(backup)),
            rank => rank == 3,
        };
        let own = Vec::from_iter(all.iter().enumerate().filter(|(_, backup)| is_own(backup)));
        let (last, newest) = *own.last()?;
        let (continued, has_record) = (
            newest
                .last_restore(all, None)
                .map_or(Some(&newest.id), |it| it.from.as_ref()),
            own.iter().any(|it| !it.1.restores.is_empty()),
        );
        let stays = taken.is_some() && continued == restore.from.as_ref();
        // If an earlier restore is recorded, an operator who names the backup has chosen a history, which must be
        // recorded too.
        if stays && (restore.is_of_swarm || !has_record) {
            return None;
        }
        let first = taken.map_or(last, |at| {
            if is_own(&all[at]) {
                at + 1
            } else {
                at.min(last)
            }
        });
        let (left, kept) = (
            ancestry(&own, continued),
            ancestry(&own, restore.from.as_ref()),
        );
        let is_left = |id| {
            !kept.contains(id) && (continued == Some(id) || (!kept.is_empty() && left.contains(id)))
        };
        let (mut passed, mut resumed) = (Vec::new(), Vec::new());
        for (at, backup) in own.iter().rev().filter(|_| !stays) {
            match backup.hold == Some(Hold::PassedOver) {
                true if kept.contains(&backup.id) => resumed.push(backup.id.clone()),
                false if *at >= first || is_left(&backup.id) => passed.push(backup.id.clone()),
                _ => {}
            }
        }
        Some(Departure {
            passed,
            resumed,
            newest: newest.id.clone(),
            restore,
        })
    }
}

impl<'a> Chosen<'a> {
    /// Corrects the choice, which is the newest backup so far: if a restore followed that backup, the restored one is
    /// chosen instead. `own` has the volume's backups up to the one chosen so far, newest first.
    pub(super) fn follow_restores(
        &mut self,
        own: &[&'a StoredBackup],
        all: &'a [StoredBackup],
        until: Option<Timestamp>,
    ) {
        let newest = self.backup;
        let is_in_time = |restore: &&Restore| until.is_none_or(|until| restore.at <= until);
        let restore_of = |backup: &'a StoredBackup| backup.restores.iter().rfind(is_in_time);
        let from = newest
            .last_restore(all, until)
            .and_then(|restore| restore.from.as_ref());
        let restored = all.iter().find(|backup| Some(&backup.id) == from);
        if let Some(restored) = restored {
            self.backup = restored;
            // If the operator has restored another volume's backup, that settles which volume is meant, unless backups
            // followed.
            let is_other = own.iter().all(|backup| backup.id != restored.id);
            self.doubt
                .take_if(|_| is_other && all.last() == Some(newest));
        }
        let taken = self.backup;
        let held = |hold| {
            let mut others = own.iter().copied();
            others.find(|backup| backup.hold == Some(hold) && backup.id != taken.id)
        };
        let passed = held(Hold::PassedOver);
        if let Some(restore) = newest
            .last_restore(all, until)
            .filter(|_| restored.is_none())
        {
            self.warnings.push(format!(
                "the volume had other data than this backup's since {}, and no backup of that time has it",
                show_time(restore.at)
            ));
        } else if restored.is_none() && taken.hold == Some(Hold::PassedOver) {
            let text = "the volume did not continue from this backup, but from other data that was restored later";
            self.warnings.push(text.into());
        } else if let Some(other) = passed.or((newest.id != taken.id).then_some(newest)) {
            let other = other.describe();
            let last = own.iter().copied().find_map(restore_of);
            let when = last.map(|restore| format!(" at {}", show_time(restore.at)));
            self.warnings.push(format!(
                "this backup has the data with which the volume continued after a restore or failover{}; the newest one that was passed over is {other}",
                when.unwrap_or_default()
            ));
            let is_guess =
                |restore: &Restore| restore.is_of_swarm && newest.at.since(restore.at) < RECENT;
            if passed.is_some() && last.is_some_and(is_guess) {
                self.doubt = Some(format!(
                    "its backups have two histories: an earlier 'swarm restore' went back to older data, whose newest backup is {}, and passed over {other}",
                    taken.describe()
                ));
            }
        }
        if let Some(large) = held(Hold::Shrunk).filter(|large| large.bytes > taken.bytes) {
            self.warnings.push(format!(
                "the volume has suddenly shrunk, and this backup has {} bytes; the last large one is {}",
                taken.bytes,
                large.describe()
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000_000_000;

    /// A repository, in which each step takes an hour.
    struct Story {
        all: Vec<StoredBackup>,
        owner: Owner,
        hour: i64,
    }

    impl Story {
        /// Each character is the ID of a backup.
        fn with(ids: &str) -> Story {
            let (swarm, lineage) = ("s".into(), vec!["m".into()]);
            let mut story = Story {
                all: Vec::new(),
                owner: Owner { swarm, lineage },
                hour: 0,
            };
            story.back_up(ids);
            story
        }

        fn back_up(&mut self, ids: &str) {
            for id in ids.chars() {
                self.hour += 1;
                self.all.push(StoredBackup {
                    id: id.into(),
                    at: Timestamp(self.hour * HOUR),
                    bytes: 5,
                    swarm: self.owner.swarm.clone(),
                    lineage: self.owner.lineage[0].clone(),
                    follows: self.owner.lineage[1..].to_vec(),
                    ..StoredBackup::default()
                });
            }
        }

        /// Returns the backups that it holds, or `-` if it writes nothing.
        fn restore(&mut self, from: Option<&str>, is_of_swarm: bool) -> String {
            self.hour += 1;
            let (at, from) = (Timestamp(self.hour * HOUR), from.map(Into::into));
            let Some(plan) = self.owner.depart(
                &self.all,
                Restore {
                    at,
                    from,
                    is_of_swarm,
                },
            ) else {
                return "-".into();
            };
            self.apply(&plan)
        }

        fn apply(&mut self, plan: &Departure) -> String {
            for backup in &mut self.all {
                backup.hold.take_if(|_| plan.resumed.contains(&backup.id));
                if backup.id == plan.newest {
                    backup.restores.push(plan.restore.clone());
                }
                if plan.passed.contains(&backup.id) {
                    backup.hold = Some(Hold::PassedOver);
                }
            }
            plan.passed.concat()
        }

        fn claim(&mut self, marks: &str) {
            self.owner.lineage = marks.chars().map(Into::into).collect();
        }

        fn give_up(&mut self) {
            self.all.iter_mut().for_each(|backup| backup.hold = None);
        }

        /// The ID that a restore takes. `?` follows for a doubt, or `!` for a warning, and then the other backup that it names.
        fn chosen(&self, until: Option<i64>) -> String {
            let until = until.map(|hour| Timestamp(hour * HOUR));
            let chosen = self.owner.choose(&self.all, until).unwrap();
            let (sign, text) = match (chosen.doubt, chosen.warnings.first()) {
                (Some(doubt), _) => ("?", doubt),
                (None, Some(warning)) => ("!", warning.clone()),
                (None, None) => ("", String::new()),
            };
            let other = self
                .all
                .iter()
                .find(|backup| text.ends_with(&backup.describe()));
            format!(
                "{}{sign}{}",
                chosen.backup.id,
                other.map_or("", |backup| backup.id.as_str())
            )
        }
    }

    #[test]
    fn after_an_undo_a_restore_takes_what_the_volume_last_had_and_names_the_rest() {
        let mut story = Story::with("abc");
        assert_eq!(story.restore(Some("c"), false), "-");
        assert_eq!(story.restore(Some("a"), false), "cb");
        assert_eq!(story.chosen(None), "a!c");
        for (hour, expected) in [(1, "a"), (2, "b!"), (4, "c!"), (5, "a!c")] {
            assert_eq!(story.chosen(Some(hour)), expected, "at {hour}");
        }
        assert_eq!(story.restore(Some("a"), true), "-", "all hosts are lost");
        story.back_up("d");
        assert_eq!(story.chosen(None), "d!c");
        story.give_up();
        assert_eq!(story.chosen(None), "d");
    }

    /// The test's own account has the backups from which the volume descends after each step.
    #[test]
    fn any_time_gets_the_last_backup_of_the_history_that_was_in_force() {
        for seed in 0..300_u64 {
            let (mut story, mut random) = (Story::with("0"), seed);
            let mut below = |limit: usize| {
                random = random
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1_442_695_040_888_963_407);
                (random >> 33) as usize % limit
            };
            let mut lines = vec![vec!['0']];
            for id in 'a'..='t' {
                let mut line = lines.last().unwrap().clone();
                match below(4) {
                    0 => {
                        line = lines[below(lines.len())].clone();
                        story.restore(Some(&line.last().unwrap().to_string()), false);
                    }
                    1 if lines.len() > 1 => {
                        let copied = lines.len() - below(2);
                        story.hour += 1;
                        let [at, then] = [story.hour, copied as i64].map(|it| Timestamp(it * HOUR));
                        if let Some(plan) = story.owner.fail_over(&story.all, at, then) {
                            story.apply(&plan);
                        }
                        assert_eq!(
                            story.owner.fail_over(&story.all, at, then),
                            None,
                            "it is repeated"
                        );
                        line = lines[copied - 1].clone();
                    }
                    _ => {
                        story.back_up(&id.to_string());
                        line.push(id);
                    }
                }
                for backup in &story.all {
                    let is_in_force = line.iter().any(|it| it.to_string() == backup.id);
                    assert_eq!(
                        backup.hold.is_none(),
                        is_in_force,
                        "seed {seed}: {backup:?} in {line:?}"
                    );
                }
                lines.push(line);
            }
            for (hour, line) in (1..).zip(&lines) {
                let chosen = story.chosen(Some(hour));
                assert_eq!(
                    chosen.chars().next(),
                    line.last().copied(),
                    "seed {seed} at {hour}"
                );
            }
        }
    }

    #[test]
    fn giving_up_a_claim_does_not_bring_the_abandoned_data_back() {
        let mut story = Story::with("ab");
        story.restore(Some("a"), false);
        story.give_up();
        assert_eq!(story.chosen(None), "a!b");
        assert_eq!(story.restore(Some("a"), false), "");
        assert_eq!(story.restore(Some("b"), false), "");
        assert_eq!(story.chosen(None), "b");
    }

    #[test]
    fn a_restore_after_a_swarms_return_to_an_earlier_time_asks_until_someone_decides() {
        type Decision = fn(&mut Story);
        let decisions: [(Decision, &str); 4] = [
            (Story::give_up, "c"),
            (
                |story| assert_eq!(story.restore(Some("c"), false), ""),
                "c!b",
            ),
            (
                |story| assert_eq!(story.restore(Some("b"), false), "c"),
                "b!c",
            ),
            (
                |story| {
                    story.hour += 7 * 24;
                    story.back_up("d");
                },
                "d!b",
            ),
        ];
        for (decide, expected) in decisions {
            let mut story = Story::with("ab");
            assert_eq!(story.restore(Some("a"), true), "b");
            assert_eq!(story.chosen(None), "a?b");
            story.claim("nm");
            story.back_up("c");
            assert_eq!(story.chosen(None), "c?b");
            decide(&mut story);
            assert_eq!(story.chosen(None), expected);
        }
    }

    #[test]
    fn a_second_attempt_from_the_same_state_keeps_the_first_ones_backups() {
        let mut story = Story::with("ab");
        story.restore(Some("a"), true);
        story.claim("nm");
        story.back_up("c");
        story.claim("m");
        assert_eq!([story.chosen(None), story.chosen(Some(2))], ["c?b", "b!"]);
        assert_eq!(story.restore(Some("b"), true), "c");
        // The second restore is recorded with `c`, which is no longer the volume's.
        story.claim("om");
        assert!(story.chosen(None).starts_with('b'));
    }

    #[test]
    fn other_files_pass_over_the_newest_backup_and_end_an_earlier_restore() {
        let mut story = Story::with("abc");
        assert_eq!(story.restore(None, false), "c");
        assert_eq!(story.restore(Some("a"), false), "b");
        assert_eq!(story.restore(None, false), "a", "its data was in force");
        assert_eq!(story.chosen(None), "c!");
        story.give_up();
        assert_eq!(story.chosen(None), "c!");
        assert_eq!(story.restore(None, false), "c", "these may differ again");
    }

    #[test]
    fn only_the_volumes_own_backups_are_held() {
        let mut story = Story::with("ab");
        story.owner.swarm = "clone".into();
        assert_eq!(story.restore(Some("a"), false), "-");
        story.claim("x");
        story.back_up("x");
        story.owner.swarm = "s".into();
        story.owner.lineage.clear();
        assert_eq!(story.restore(Some("a"), false), "b", "it was removed");
        story.give_up();
        story.claim("m");
        assert_eq!(
            story.restore(Some("x"), false),
            "ba",
            "it gets another swarm's data"
        );
    }

    #[test]
    fn a_restore_of_a_given_up_volumes_backup_ends_the_doubt_between_the_two() {
        let mut story = Story::with("a");
        story.claim("e");
        story.back_up("b");
        story.all[1].bytes = 0;
        assert_eq!(story.chosen(None), "b?a");
        assert_eq!(story.restore(Some("a"), false), "b");
        assert!(story.chosen(None).starts_with("a!"));
        story.claim("x");
        story.back_up("x");
        story.claim("e");
        assert_eq!(story.chosen(None), "a?x", "a third volume has followed");
    }

    #[test]
    fn a_restore_of_a_shrunk_volume_names_the_large_backup() {
        let mut story = Story::with("abc");
        (story.all[0].bytes, story.all[0].hold) = (9, Some(Hold::Shrunk));
        assert_eq!([story.chosen(None), story.chosen(Some(1))], ["c!a", "a"]);
        story.all[1].hold = Some(Hold::Shrunk);
        assert_eq!(story.chosen(Some(2)), "b!a", "it has shrunk twice");
        story.all[2].bytes = 9;
        assert_eq!(story.chosen(None), "c", "it has grown again");
    }

    #[test]
    fn a_restore_of_its_own_backup_neither_holds_nor_rules_out_a_given_up_volumes() {
        let mut story = Story::with("a");
        story.all[0].bytes = 9;
        story.claim("e");
        story.back_up("bc");
        assert_eq!(story.restore(Some("b"), false), "c");
        assert_eq!(story.chosen(None), "b?a");
    }

    #[test]
    fn a_restore_holds_no_backup_of_a_volume_that_it_does_not_replace() {
        for (marks, held) in [("e", "c"), ("", "b")] {
            let mut story = Story::with("ab");
            story.claim("e");
            story.back_up("c");
            story.claim(marks);
            assert_eq!(story.restore(Some("a"), false), held);
        }
    }

    #[test]
    fn a_restore_in_another_swarm_does_not_change_the_choice() {
        let mut story = Story::with("ab");
        story.restore(Some("a"), false);
        let own = story.owner.clone();
        story.owner.swarm = "t".into();
        story.claim("x");
        story.back_up("xy");
        assert_eq!(story.restore(Some("x"), false), "y");
        story.owner = own;
        assert_eq!(story.chosen(None), "a!y");
    }

    #[test]
    fn a_backup_that_was_released_is_not_held_again_by_a_restore_within_the_other_history() {
        let mut story = Story::with("ab");
        story.restore(Some("a"), true);
        story.give_up();
        assert_eq!(story.chosen(None), "a!b");
        story.back_up("cd");
        assert_eq!(story.restore(Some("c"), false), "d");
    }

    #[test]
    fn a_failover_is_not_recorded_after_a_later_restore_or_if_its_copy_has_the_newest_backup() {
        let mut story = Story::with("abc");
        let fail_over = |story: &Story, at, copied| {
            let [at, copied] = [at, copied].map(|hour: i64| Timestamp(hour * HOUR));
            story.owner.fail_over(&story.all, at, copied)
        };
        assert_eq!(fail_over(&story, 4, 1).unwrap().passed, ["c", "b"]);
        story.hour = 4;
        story.restore(Some("b"), false);
        assert_eq!(fail_over(&story, 4, 1), None);
        story.back_up("d");
        assert_eq!(fail_over(&story, 7, 6), None);
    }

    #[test]
    fn only_the_restores_up_to_a_time_explain_the_choice_for_it() {
        let mut story = Story::with("abc");
        story.restore(Some("b"), true);
        story.restore(Some("a"), false);
        assert_eq!(story.chosen(Some(4)), "b?c");

        let mut story = Story::with("ab");
        story.restore(Some("a"), false);
        story.back_up("cd");
        story.restore(Some("c"), true);
        story.restore(Some("d"), true);
        assert_eq!(story.chosen(Some(5)), "d!b");
    }
}
