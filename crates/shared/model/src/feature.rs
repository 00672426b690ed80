//! What the previous release lacks, and who must have it before it is used in a swarm of mixed versions.

/// A version of Starling, as far as other nodes can tell it from the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    /// 0.1.0.
    V0_1,
    /// 0.2.0.
    V0_2,
    /// 0.3.0.
    V0_3,
    /// 0.4.0.
    V0_4,
    /// 0.5.0.
    V0_5,
    /// 0.6.0.
    V0_6,
    /// 0.7.0.
    V0_7,
    /// 0.8.0.
    V0_8,
}

impl Release {
    /// All of them, oldest first.
    pub const ALL: [Release; 8] = [
        Self::V0_1,
        Self::V0_2,
        Self::V0_3,
        Self::V0_4,
        Self::V0_5,
        Self::V0_6,
        Self::V0_7,
        Self::V0_8,
    ];
    /// This version.
    pub const CURRENT: Release = Release::V0_8;
    /// The floor: the oldest release that may share a swarm with this one. Stored data stays readable whatever this is.
    pub const OLDEST_IN_SWARM: Release = Release::V0_7;
    /// The oldest release at which the daemon's setting `hold-version` can keep a node.
    pub const OLDEST_HOLD: Release = Release::OLDEST_IN_SWARM;

    /// The major and minor number of its version.
    pub const fn numbers(self) -> (u32, u32) {
        (0, self as u32 + 1)
    }

    /// Its version, such as `0.6.0`.
    pub fn version(self) -> String {
        let (major, minor) = self.numbers();
        format!("{major}.{minor}.0")
    }

    /// The newest log format that it reads.
    pub const fn format(self) -> u32 {
        match self {
            Release::V0_1 => 2,
            Release::V0_2 => 3,
            Release::V0_3 => 4,
            Release::V0_4 => 5,
            Release::V0_5 => 6,
            Release::V0_6 => 7,
            Release::V0_7 => 8,
            Release::V0_8 => 9,
        }
    }

    /// The features that its nodes announce. Those that only managers need follow from the log format.
    pub fn features(self) -> Features {
        Features::from_word(self.word())
    }

    /// See [`Features::to_word`].
    const fn word(self) -> u64 {
        match self {
            Release::V0_1 => 0,
            Release::V0_2 => 0xf,
            Release::V0_3 => 0xffff,
            Release::V0_4 => 0x7c40_ffff,
            _ => BITS_OF_0_5 | (self as u64 - Release::V0_5 as u64) << COUNT_SHIFT,
        }
    }
}

/// Who must have a feature before it is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NeededBy {
    /// It is refused or left out until the log has its format.
    Managers,
    /// It is refused while any node lacks it.
    AllNodes,
    /// The node that has the task or volume. The scheduler avoids nodes that lack it.
    OwnNode,
}

macro_rules! features {
    ($($feature:ident: $name:literal, $since:ident, $($who:ident)|+;)+) => {
        /// Something that an older release lacks.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $(#[doc = $name] $feature,)+
        }

        impl Feature {
            /// All of them, in the order of the table.
            pub const ALL: &[Feature] = &[$(Feature::$feature),+];

            /// What a refusal calls it.
            pub const fn name(self) -> &'static str {
                match self { $(Feature::$feature => $name,)+ }
            }

            /// The first release that has it.
            pub const fn since(self) -> Release {
                match self { $(Feature::$feature => Release::$since,)+ }
            }

            /// Who must have it.
            pub const fn needed_by(self) -> &'static [NeededBy] {
                match self { $(Feature::$feature => &[$(NeededBy::$who),+],)+ }
            }
        }
    };
}

// A row goes, with its uses, once the floor has reached its release.
features! {
    UnsetOrders:      "an order that the swarm chooses",      V0_8, Managers;
    CopiedTasks:      "moves that keep the spec of a task",   V0_8, Managers;
    ContainerDetails: "the ports and probes that tasks report", V0_8, Managers | OwnNode;
    Queues:           "requests that wait for a successor",   V0_8, Managers;
    UnsavedWrites:    "a store's memory in the history of failovers", V0_8, Managers;
    FormerPorts:      "the ports and routes of outdated tasks", V0_8, Managers;
    BucketVersions:   "the record that a bucket keeps versions", V0_8, Managers;
    AutoEncryption:   "encryption that begins with a public address", V0_8, Managers;
    ClosedClones:     "the tasks of a closed clone",          V0_8, OwnNode;
    EarlierRestores:  "the undo of a restore before the last", V0_8, Managers;
    ChosenCopies:     "the switch of one volume by the swarm", V0_8, Managers;
    StackSettings:    "the settings and variables of a stack", V0_8, Managers;
    Returns:          "the return of a deploy that is not atomic", V0_8, Managers;
    RestoreUsers:     "the user of a restore",                V0_8, Managers;
    MoveCauses:       "a drain or a stack as the cause of a move", V0_8, Managers;
    LogCopies:        "copies of logs on standbys",           V0_8, Managers;
    OutputCommit:     "output commit",                        V0_8, Managers | AllNodes;
    HostRoutes:       "the routes that hosts report",         V0_8, Managers;
}

const _: () = assert!(Feature::ALL.len() <= u64::BITS as usize);

/// The low bits of the word of 0.5.0, and of every later release.
const BITS_OF_0_5: u64 = 0x3b9_8190_7c40_ffff;
/// The position of the word's count of releases.
const COUNT_SHIFT: u32 = 58;

/// Whether a node that announces `word` has all that `other` announces.
const fn covers(word: u64, other: u64) -> bool {
    let lacking = other & !word & ((1 << COUNT_SHIFT) - 1);
    lacking == 0 && word >> COUNT_SHIFT >= other >> COUNT_SHIFT
}

impl Feature {
    /// The first log format that has it.
    pub const fn format(self) -> u32 {
        self.since().format()
    }

    /// Whether managers that read the log format `format` have it.
    pub const fn is_in(self, format: u32) -> bool {
        format >= self.format()
    }

    const fn bit(self) -> u64 {
        1 << (self as u32)
    }
}

/// What a node has or a task needs: a release, and rows of the table. The default is the floor, which has no row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Features {
    /// It is kept as it was announced, also by an earlier or a later release, so that all managers store the same.
    word: u64,
    /// One bit for each row of the table.
    rows: u64,
}

impl Default for Features {
    fn default() -> Features {
        let word = Release::OLDEST_IN_SWARM.word();
        Features { word, rows: 0 }
    }
}

impl Features {
    /// The form in which a node's features are sent and stored. The low 58 bits tell the releases up to 0.5.0 apart. The
    /// other six count the later releases whose features the node has.
    pub fn to_word(self) -> u64 {
        self.word
    }

    /// Reads the result of [`Features::to_word`].
    pub fn from_word(word: u64) -> Features {
        let is_announced =
            |it: Feature| covers(word, it.since().word()) && it.needed_by() != [NeededBy::Managers];
        let add = |set: Features, it: &Feature| set.with(*it, is_announced(*it));
        Feature::ALL.iter().fold(Features { word, rows: 0 }, add)
    }

    /// Whether its node is older than [`Release::OLDEST_IN_SWARM`], or is held at such a release.
    pub fn is_below_floor(self) -> bool {
        !self.has_all(Features::default())
    }

    /// Whether `feature` is in the set.
    pub fn has(self, feature: Feature) -> bool {
        self.rows & feature.bit() != 0
    }

    /// Whether all of `others` are in the set, and its release is at least as new.
    pub fn has_all(self, others: Features) -> bool {
        covers(self.word, others.word) && self.rows & others.rows == others.rows
    }

    /// The set, with `feature` added if `is_used`.
    pub fn with(self, feature: Feature, is_used: bool) -> Features {
        let rows = self.rows | if is_used { feature.bit() } else { 0 };
        Features { rows, ..self }
    }

    /// Those that this version knows, in the order of the table.
    pub fn iter(self) -> impl Iterator<Item = Feature> {
        Feature::ALL.iter().copied().filter(move |it| self.has(*it))
    }
}

/// Tells the user why the node `host` is refused, which is below the floor. `version` is the one that it reports, or empty.
pub fn refusal_below_floor(host: &str, version: &str) -> String {
    let floor = Release::OLDEST_IN_SWARM.version();
    let current = Release::CURRENT.version();
    if version_numbers(version).is_some_and(|it| it >= Release::OLDEST_IN_SWARM.numbers()) {
        return format!(
            "node {host} runs starling {version} but is held at a version before {floor}, which cannot share a swarm with {current}: \
             remove hold-version from its daemon's settings, and restart that daemon"
        );
    }
    let runs = match version {
        "" => format!("a version of starling before {floor}"),
        _ => format!("starling {version}"),
    };
    format!(
        "node {host} runs {runs}, which cannot share a swarm with {current}: upgrade it to {floor} or {current}"
    )
}

/// The major and minor number of a version such as `0.7.1`.
pub(crate) fn version_numbers(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(str::parse::<u32>);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Who lacks a feature.
#[derive(Clone, Copy, Debug)]
pub enum Outdated<'a> {
    /// A manager, going by the log format alone.
    SomeManager,
    /// The managers with these names; empty if the leader cannot tell which.
    Managers(&'a str),
    /// The node with this host name.
    Node(&'a str),
}

impl Outdated<'_> {
    /// Tells the user why `what` is refused: the name of a feature, or of a field of the log.
    pub fn refusal(self, what: &str) -> String {
        let (who, whom) = match self {
            Outdated::SomeManager => ("a manager runs".to_owned(), "all managers"),
            Outdated::Managers("") => ("some managers run".to_owned(), "it"),
            Outdated::Managers(names) => (format!("manager {names} runs"), "it"),
            Outdated::Node(host) => (format!("node {host} runs"), "it"),
        };
        format!("{who} a version of starling that does not know {what}: upgrade {whom} first")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_below_the_floor_lacks_what_every_task_needs() {
        for release in Release::ALL {
            let is_below = release < Release::OLDEST_IN_SWARM;
            assert_eq!(release.features().is_below_floor(), is_below, "{release:?}");
        }
        assert_eq!(Features::default(), Release::OLDEST_IN_SWARM.features());
    }

    #[test]
    fn the_refusal_of_such_a_node_names_its_version_and_the_way_on() {
        for (version, part) in [
            ("0.6.1", "node w1 runs starling 0.6.1, which cannot share"),
            ("0.6.1", "upgrade it to"),
            ("", "node w1 runs a version of starling before"),
            ("9.0.0", "remove hold-version"),
        ] {
            let refusal = refusal_below_floor("w1", version);
            assert!(refusal.contains(part), "{refusal}");
        }
    }
}
