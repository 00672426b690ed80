//! Which backups are a volume's own.
//!
//! A backup records the mark of its claim and the marks before it. A chain of marks has a limited length, so a claim
//! also keeps its first mark, the *origin*, and each backup records that too.

use crate::Claim;
use crate::volume::copies::MAX_CHAIN;
use std::collections::BTreeSet;

impl Claim {
    /// Its mark, then those of the copies whose data it continues, and last its origin.
    pub fn lineage(&self) -> Vec<String> {
        let own = self.mark.to_string();
        let origin = self.origin.as_ref().filter(|origin| **origin != own);
        let mut earlier = self.follows.clone();
        earlier.retain(|mark| !self.unrelated.contains(mark) && Some(mark) != origin);
        let all = std::iter::once(own).chain(earlier);
        all.chain(origin.cloned()).collect()
    }

    /// The origin of a claim that succeeds this one.
    pub fn next_origin(&self) -> Option<String> {
        self.lineage().pop()
    }
}

/// A volume's `lineage`, followed by the older marks that no longer fit into its chain. `backups` has the mark and
/// the earlier marks of each backup of its swarm, oldest first.
///
/// A backup with an unknown mark that follows a recent one comes from a copy that a restored swarm has never seen.
/// Its data may be newer than the volume's, so its mark is not added, and it counts as another volume's backup.
pub fn whole_lineage<'a>(
    lineage: &'a [String],
    backups: impl DoubleEndedIterator<Item = (&'a String, &'a [String])>,
) -> Vec<String> {
    let (mut known, mut whole) = (BTreeSet::from_iter(lineage), lineage.to_vec());
    let full_chain = lineage.split_last().filter(|_| lineage.len() > MAX_CHAIN);
    for (mark, follows) in backups.rev() {
        let is_forgotten = full_chain.is_some_and(|(origin, recent)| {
            follows.contains(origin) && !follows.iter().any(|mark| recent.contains(mark))
        });
        if is_forgotten || known.contains(mark) {
            let marks = std::iter::once(mark).chain(follows);
            whole.extend(marks.filter(|mark| known.insert(*mark)).cloned());
        }
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::claim::tests::claim;
    use crate::volume::copies::chain;

    /// The lineages of a volume before and after each of 100 moves.
    fn lineages(has_origin: bool) -> Vec<Vec<String>> {
        let (mut claim, mut all) = (claim(), Vec::new());
        for number in 0..=100 {
            all.push(claim.lineage());
            claim.origin = claim.next_origin().filter(|_| has_origin);
            claim.follows = chain("", &all[number]);
            claim.mark = format!("m{number}").into();
        }
        all
    }

    /// For each backup, whether it is of the volume.
    fn own(volume: &[String], backups: &[&Vec<String>]) -> Vec<bool> {
        let whole = whole_lineage(volume, backups.iter().map(|marks| (&marks[0], &marks[1..])));
        backups
            .iter()
            .map(|marks| whole.contains(&marks[0]))
            .collect()
    }

    #[test]
    fn a_backup_is_the_volumes_own_after_any_number_of_moves() {
        let all = lineages(true);
        for (now, volume) in all.iter().enumerate() {
            for (then, backup) in all[..=now].iter().enumerate() {
                assert_eq!(own(volume, &[backup]), [true], "{then} at {now}");
            }
        }
    }

    #[test]
    fn backups_without_an_origin_are_linked_by_their_chains() {
        let all = lineages(false);
        assert_eq!(own(&all[40], &[&all[3], &all[15], &all[30]]), [true; 3]);
        assert_eq!(own(&all[40], &[&all[3], &all[30]]), [false, true]);
    }

    #[test]
    fn neither_another_volume_nor_an_unknown_successor_is_taken_for_it() {
        let all = lineages(true);
        let other = vec!["other".to_owned(), "first".to_owned()];
        for now in [0, 1, 5, 50] {
            assert_eq!(
                own(&all[now], &[&other, &all[now + 1]]),
                [false; 2],
                "{now}"
            );
        }
    }

    #[test]
    fn a_lineage_has_each_mark_once_and_its_origin_last() {
        let mut claim = claim();
        (claim.mark, claim.origin) = ("a".into(), Some("a".into()));
        assert_eq!(claim.lineage(), ["a"]);
        (claim.mark, claim.follows) = ("c".into(), vec!["b".into(), "a".into()]);
        let lineage = claim.lineage();
        assert_eq!(lineage, ["c", "b", "a"]);
        let backups = [(&lineage[1], &lineage[2..])].into_iter();
        assert_eq!(whole_lineage(&lineage, backups), lineage);
    }
}
