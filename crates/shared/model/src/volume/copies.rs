//! The copies of claimed volumes that nodes have, and their order.
//!
//! Each claim of a volume has its own mark, and a copy keeps the mark of its last claim with the marks that came before
//! it. That chain alone says which of two copies is newer.
//!
//! A swarm normally knows of each copy, because it made the claim. A node's first report, after it has joined or the
//! swarm was restored, may have others, and so may a standby whose round ends after that report. They are *unsettled*:
//! no task starts with their volume until they are claimed, are known to be older, or an operator has chosen.
//!
//! Since 0.4.0, no task starts on an empty or older copy while a newer one is known. What a node reports is in the log,
//! and the store assigns no task with the volume of an unsettled copy until `leader::volumes::copies` or an operator has settled
//! it.
//!
//! A standby copy is reported under the name that it gets when it is retired. Its mark is that of its source with a
//! suffix. In the order of copies, it is older than its source, and newer than every copy that the source succeeds.
//!
//! For example, with each copy written as its mark and then its chain:
//!
//! ```text
//! 1. A task creates data on w1, and the swarm is backed up.  w1: a
//! 2. The volume moves to w2.                                 w1: a (retired)   w2: b, a
//! 3. It gets a standby on w3.                                w3: b.standby, a
//! 4. The backup is restored, with the claim a on w1. w2 reports b, which is unsettled, so no task starts.
//! 5. b has a in its chain, and succeeds b.standby too. The leader gives the claim to w2.
//! ```
//!
//! Had w2 returned only after the restore's wait, an operator would have had to choose.

use crate::validate::is_volume_name;
use crate::volume::moves::retired_name;
use crate::volume::named::NamedVolumes;
use crate::{Claim, StandbyId, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The label of a retired copy. Its value is the name that the volume had.
pub const RETIRED_LABEL: &str = "starling.retired";
/// The label of a retired copy that was damaged, which says how.
pub const DAMAGED_LABEL: &str = "starling.damaged";
/// The most copies that are recorded for one node. Its report then stays well below the largest log entry.
pub const MAX_COPIES: usize = 1_000;
/// The most earlier marks that a copy records. A copy that is further behind counts as unrelated, so an operator has
/// to choose.
pub const MAX_CHAIN: usize = 16;
/// The maximum bytes of a mark: twice those of the longest ID.
const MAX_MARK: usize = 64;
/// The end of a standby copy's mark. No ID has a dot.
const OF_STANDBY: &str = ".standby";

/// What is known of the volumes of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    /// Whether the node has reported since it joined, and since the last restore.
    pub is_reported: bool,
    /// The copies, with different names.
    pub list: Arc<[VolumeCopy]>,
    /// All named volumes; absent until a node of 0.5.0 or later has reported them.
    pub named: Option<NamedVolumes>,
}

/// A volume on a node that has or once had a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeCopy {
    /// Its name on that node, which differs from `volume` if it is retired.
    pub name: String,
    /// The name of the claimed volume.
    pub volume: String,
    /// The mark of its last claim; empty if 0.3.0 retired it.
    pub mark: String,
    /// The marks of the copies that it succeeds, the nearest first.
    pub follows: Vec<String>,
    /// Absent until the node has measured it.
    pub usage: Option<Usage>,
    /// Whether the swarm has decided about the copy. Written by the store. In a node's report it has another meaning: the
    /// copy has no chain on disk, because a swarm of 0.3.0 wrote it, and that version kept no record of its decisions.
    pub is_settled: bool,
}

/// The size and age of a copy. They are only displayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The size of its files.
    pub bytes: u64,
    /// The latest modification time in it (its host's clock).
    pub written_at: Timestamp,
}

impl VolumeCopy {
    /// The copy that a claim stands for.
    pub fn of(claim: &Claim) -> VolumeCopy {
        // A move from before the log format had chains has left its former mark only in the list of retired copies.
        let retired = claim.retired.iter().rev().map(|it| &it.mark);
        VolumeCopy {
            name: claim.volume.clone(),
            volume: claim.volume.clone(),
            mark: claim.mark.to_string(),
            follows: chain(claim.mark.as_str(), claim.follows.iter().chain(retired)),
            usage: None,
            is_settled: true,
        }
    }

    /// The entry for one volume in the standby copy `id`. `marks` are the [marks](Self::marks) of its source. Returns
    /// `None` without a valid first mark, because the copy could then not be ordered among the others.
    pub fn of_standby(volume: &str, id: &str, marks: &[String]) -> Option<VolumeCopy> {
        let (source, follows) = marks.split_first()?;
        let mark = format!("{source}{OF_STANDBY}");
        (!source.is_empty() && is_mark(&mark)).then(|| VolumeCopy {
            name: retired_name(volume, id),
            volume: volume.into(),
            mark,
            follows: chain(source, follows),
            ..VolumeCopy::default()
        })
    }

    /// The mark of the copy that it is a snapshot of, if it is or was a standby copy.
    pub fn source(&self) -> Option<&str> {
        self.mark.strip_suffix(OF_STANDBY)
    }

    /// Whether it is or was in the standby copy `id`.
    pub fn is_standby(&self, id: &StandbyId) -> bool {
        self.source().is_some() && self.name == retired_name(&self.volume, id.as_str())
    }

    /// Whether a move has renamed it, so that no task can get it.
    pub fn is_retired(&self) -> bool {
        self.name != self.volume
    }

    /// Whether it is later in the chain than `other`. A retired copy stands for the one that a move has made of it:
    /// a retired `a` succeeds a claim with the mark `a`, because it proves that the volume has moved on since that claim.
    pub fn succeeds(&self, other: &VolumeCopy) -> bool {
        self.follows.contains(&other.mark)
            || (self.mark == other.mark && self.is_retired() && !other.is_retired())
            || (other.source()).is_some_and(|source| self.marks().any(|it| it == source))
    }

    /// Its mark, and then those that it succeeds.
    pub fn marks(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.mark).chain(&self.follows)
    }
}

/// Whether `text` is a mark that can be stored and shown.
fn is_mark(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    text.len() <= MAX_MARK && text.bytes().all(is_allowed)
}

/// The chain of the copy with the mark `own`: the first [`MAX_CHAIN`] valid `marks`, without `own` and without duplicates.
pub fn chain<'a>(own: &str, marks: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut seen = BTreeSet::from([own, ""]);
    let mut chain = Vec::new();
    for mark in marks {
        if chain.len() < MAX_CHAIN && is_mark(mark) && seen.insert(mark.as_str()) {
            chain.push(mark.clone());
        }
    }
    chain
}

/// The chain of the copy with the mark `own` if it succeeds all of `earlier`, except those that succeed `own`
/// themselves. Copies that are not retired come first, because tasks could get them, so their marks must drop out last.
/// For example, after a retired `a`, `b` with the chain `a`, and `x`, the chain is `b, x, a`.
pub fn chain_after<'a>(
    own: &str,
    earlier: impl IntoIterator<Item = &'a VolumeCopy>,
) -> Vec<String> {
    let mut earlier = Vec::from_iter(earlier);
    earlier.retain(|copy| !copy.follows.iter().any(|mark| mark == own));
    earlier.sort_by_key(|copy| copy.is_retired());
    let ancestors = earlier.iter().flat_map(|copy| &copy.follows);
    chain(own, earlier.iter().map(|copy| &copy.mark).chain(ancestors))
}

/// The part of a report that is valid and within the limits. Retired copies are the first to be left out.
pub fn bounded(mut list: Vec<VolumeCopy>) -> Vec<VolumeCopy> {
    list.retain(|it| is_volume_name(&it.name) && is_volume_name(&it.volume) && is_mark(&it.mark));
    list.sort_by(|a, b| (a.is_retired(), &a.name).cmp(&(b.is_retired(), &b.name)));
    let mut names = BTreeSet::new();
    list.retain(|it| names.len() < MAX_COPIES && names.insert(it.name.clone()));
    for copy in &mut list {
        copy.follows = chain(&copy.mark, &copy.follows);
    }
    list
}

/// Why the tasks of a volume with unsettled copies wait, and what ends that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Doubt {
    /// A sentence that names the volume and the hosts.
    pub problem: String,
    /// The command to run.
    pub remedy: String,
}

impl Doubt {
    /// The hosts that a sentence names; `volume ls` has the rest.
    const MAX_HOSTS: usize = 5;

    /// `unsettled` has the volume's unsettled copies, each with its host. Returns `None` if it is empty.
    pub fn of(claim: Option<&Claim>, unsettled: &[(&str, &VolumeCopy)]) -> Option<Doubt> {
        let (_, VolumeCopy { volume, .. }) = unsettled.first()?;
        let claimed = claim.map(VolumeCopy::of);
        let describe = |(host, copy): &(&str, &VolumeCopy)| match &claimed {
            _ if copy.source().is_some() => {
                format!(
                    "{host} has a standby's copy, {}, that may be newer",
                    copy.name
                )
            }
            _ if copy.is_retired() => format!("{host} has a copy that a move has retired"),
            Some(claimed) if copy.succeeds(claimed) => format!("{host} has a newer copy"),
            Some(claimed) if copy.mark == claimed.mark => {
                match claim.is_some_and(|it| it.host == *host) {
                    true => format!("another node named {host} has that copy"),
                    false => format!("{host} has that copy"),
                }
            }
            _ => format!("{host} has a copy that may be newer"),
        };
        let hosts = Vec::from_iter(unsettled.iter().take(Doubt::MAX_HOSTS).map(describe));
        let hosts = hosts.join(", and ");
        let problem = match claim {
            Some(claim) => format!("volume {volume} is claimed on {}, but {hosts}", claim.host),
            None => format!("volume {volume} has no claim, but {hosts}"),
        };
        let has_standby = unsettled.iter().any(|(_, copy)| copy.source().is_some());
        let advice = crate::volume::restore::advice(volume);
        let remedy = match unsettled.iter().all(|(_, copy)| copy.is_retired()) {
            true => {
                let host = match has_standby {
                    true => "that last had the volume",
                    false => "that it was moved to",
                };
                format!(
                    "bring back the host {host}, {advice}, or give up the data with 'starling volume release {volume}'"
                )
            }
            false => advice,
        };
        Some(Doubt { problem, remedy })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(name: &str, mark: &str, follows: &[&str]) -> VolumeCopy {
        VolumeCopy {
            name: name.into(),
            volume: "data".into(),
            mark: mark.into(),
            follows: follows.iter().map(ToString::to_string).collect(),
            ..VolumeCopy::default()
        }
    }

    #[test]
    fn only_the_chain_says_which_copy_is_newer() {
        let (mut first, second) = (copy("data", "a", &[]), copy("data", "b", &["a"]));
        first.usage = Some(Usage {
            bytes: 1,
            written_at: Timestamp(i64::MAX),
        });
        let (retired, other) = (copy("data.old", "a", &[]), copy("data", "x", &[]));
        assert!(second.succeeds(&first) && !first.succeeds(&second));
        assert!(retired.succeeds(&first) && second.succeeds(&retired));
        assert!(!other.succeeds(&first) && !first.succeeds(&other));
        assert_eq!(
            chain_after("c", [&retired, &second, &other]),
            ["b", "x", "a"]
        );
        assert_eq!(chain_after("a", [&first, &second, &other]), ["x"]);
    }

    #[test]
    fn a_standby_copy_comes_between_its_source_and_what_that_succeeds() {
        let marks = ["b", "a"].map(String::from);
        let standby = VolumeCopy::of_standby("data", "s1", &marks).unwrap();
        assert!(standby.is_retired() && standby.is_standby(&"s1".into()));
        let (first, source) = (copy("data", "a", &[]), copy("data", "b", &["a"]));
        assert!(standby.succeeds(&first) && !first.succeeds(&standby));
        for later in [source, copy("data", "c", &["b"])] {
            assert!(later.succeeds(&standby) && !standby.succeeds(&later));
        }
        assert!(!standby.succeeds(&standby));
        for marks in [&[][..], &[String::new()], &["a\nb".into()]] {
            assert_eq!(VolumeCopy::of_standby("data", "s1", marks), None);
        }
    }

    #[test]
    fn a_report_is_bounded_and_keeps_the_copies_that_tasks_could_get() {
        let marks = Vec::from_iter((0..2 * MAX_CHAIN).map(|n| format!("m{n}")));
        let retired = (0..2 * MAX_COPIES).map(|n| copy(&format!("data.{n}"), "a", &[]));
        let mut list = Vec::from_iter(retired);
        list.extend([
            copy("../data", "a", &[]),
            copy("data", "\u{1b}[2J", &[]),
            copy("data", &"m".repeat(MAX_MARK + 1), &[]),
            VolumeCopy {
                follows: marks.clone(),
                ..copy("data", "b", &[])
            },
            copy("data", "twice", &[]),
        ]);
        let list = bounded(list);
        assert_eq!((list.len(), list[0].mark.as_str()), (MAX_COPIES, "b"));
        assert_eq!(list[0].follows, marks[..MAX_CHAIN]);
        assert!(list[1..].iter().all(|it| it.name.starts_with("data.")));
    }

    #[test]
    fn a_copy_succeeds_neither_itself_nor_an_unrelated_one() {
        let (live, retired) = (copy("data", "a", &[]), copy("data.old", "a", &[]));
        assert!(!live.succeeds(&live) && !retired.succeeds(&retired) && !live.succeeds(&retired));
        assert!(!retired.succeeds(&copy("data", "x", &[])));
    }

    #[test]
    fn a_standby_copy_has_both_its_suffix_and_its_name() {
        let standby = VolumeCopy::of_standby("data", "s1", &["a".into()]).unwrap();
        assert_eq!(standby.source(), Some("a"));
        assert!(!standby.is_standby(&"s2".into()));
        assert!(!copy(&standby.name, "a", &[]).is_standby(&"s1".into()));
    }

    #[test]
    fn a_chain_has_valid_marks_up_to_the_longest() {
        let [longest, too_long] = [MAX_MARK, MAX_MARK + 1].map(|bytes| "m".repeat(bytes));
        let marks = ["own", "", &too_long, &longest, "a b", "a_.-1", "a_.-1"].map(String::from);
        assert_eq!(chain("own", &marks), [&longest, "a_.-1"]);
    }

    #[test]
    fn a_doubt_says_how_each_copy_relates_to_the_claim_and_what_helps() {
        let claim = Claim {
            follows: vec!["older".into()],
            ..crate::volume::claim::tests::claim()
        };
        let standby = VolumeCopy::of_standby("data", "s1", &["x".into()]).unwrap();
        assert_eq!(Doubt::of(Some(&claim), &[]), None);
        for (other, problem, remedy) in [
            (
                copy("data", "next", &["mark"]),
                "has a newer copy",
                "volume use",
            ),
            (copy("data", "mark", &[]), "has that copy", "volume use"),
            (
                copy("data", "x", &[]),
                "has a copy that may be newer",
                "volume use",
            ),
            (copy("data.old", "mark", &[]), "has retired", "was moved to"),
            (standby, "has a standby's copy", "last had the volume"),
        ] {
            let doubt = Doubt::of(Some(&claim), &[("w2", &other)]).unwrap();
            assert!(
                doubt.problem.contains(problem) && doubt.remedy.contains(remedy),
                "{doubt:?}"
            );
        }
        for (host, has_rejoined) in [(claim.host.as_str(), true), ("w9", false)] {
            let doubt = Doubt::of(Some(&claim), &[(host, &copy("data", "mark", &[]))]).unwrap();
            assert_eq!(doubt.problem.contains("another node named"), has_rejoined);
        }
    }
}
