//! What older releases lack, and who must have it before it is used in a swarm of mixed versions.

use crate::task::{Swap, TaskSpec, is_host_network};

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
    pub const OLDEST_HOLD: Release = Release::V0_6;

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
        let all = Feature::ALL.iter().copied();
        all.filter(|it| it.since() <= self && it.needed_by() != [NeededBy::Managers])
            .collect()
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

// Add rows only at the end: up to 0.5.0, a row's position is sent and stored.
features! {
    PublishedPorts:   "published ports",                      V0_2, AllNodes | OwnNode;
    Networks:         "networks",                             V0_2, Managers | AllNodes | OwnNode;
    HostGateway:      "host-gateway",                         V0_2, Managers | AllNodes | OwnNode;
    LogOptions:       "this log driver or its options",       V0_2, Managers | AllNodes | OwnNode;
    Fluentd:          "the log driver fluentd",               V0_3, Managers | AllNodes;
    Gelf:             "the log driver gelf",                  V0_3, Managers | AllNodes;
    DefaultLogDriver: "a default log driver of the swarm",    V0_3, AllNodes;
    MonitorSocket:    "monitor sockets",                      V0_3, OwnNode;
    SwapLimits:       "swap limits and swappiness",           V0_3, OwnNode;
    ConfinedVolumes:  "volumes that belong to a stack",       V0_3, OwnNode;
    Claims:           "volume claims",                        V0_3, Managers | OwnNode;
    Moves:            "moves of volumes",                     V0_3, Managers | OwnNode;
    VolumeArchives:   "export and import of volumes",         V0_3, OwnNode;
    CaRotation:       "CA rotation",                          V0_3, Managers | AllNodes;
    NewerApi:         "API versions after those of 0.2.0",    V0_3, OwnNode;
    Restore:          "swarms that were restored",            V0_3, OwnNode;
    Audit:            "the audit log",                        V0_3, Managers;
    Backups:          "backups",                              V0_3, Managers;
    Canaries:         "canaries",                             V0_3, Managers;
    Pins:             "images that travel between nodes",     V0_3, Managers;
    Users:            "users",                                V0_3, Managers;
    Turns:            "nodes that reconnect in turns",        V0_3, Managers;
    Copies:           "copies of volumes",                    V0_4, Managers | OwnNode;
    FullDisks:        "nearly full disks",                    V0_4, Managers;
    OutdatedBackups:  "backups that predate the root CA",     V0_4, Managers;
    Reasons:          "reasons of updates",                   V0_4, Managers;
    Routes:           "routes",                               V0_4, Managers | OwnNode;
    Addresses:        "floating addresses",                   V0_4, Managers | OwnNode;
    Unready:          "tasks that are unready",               V0_4, Managers | OwnNode;
    VolumeBackups:    "backups of volumes",                   V0_4, Managers | OwnNode;
    Standbys:         "standby copies of volumes",            V0_4, Managers | OwnNode;
    Stacks:           "the history of stacks",                V0_4, Managers;
    Notifications:    "notifications",                        V0_4, Managers;
    NamedVolumes:     "reports of all named volumes",         V0_5, Managers;
    ClampedTimes:     "the correction of stored times",       V0_5, Managers;
    FormerDestinations: "backups that name a former destination", V0_5, Managers;
    BucketHosts:      "{bucket} in an S3 endpoint",           V0_5, AllNodes;
    BackupChecks:     "the results of checks of backups",     V0_5, Managers;
    LabelAuthors:     "labels that name their deployer",      V0_5, Managers;
    Readiness:        "ready and ready-timeout in routes",    V0_5, Managers | OwnNode;
    AddressChecks:    "checks of floating addresses",         V0_5, Managers | OwnNode;
    AccountBindings:  "external account bindings",            V0_5, Managers;
    OrderDetails:     "the tokens and servers of orders",     V0_5, Managers;
    Handovers:        "handovers between services",           V0_5, Managers;
    CodeRollbacks:    "rollbacks of only the code",           V0_5, Managers;
    MoveFaults:       "the faults of failed moves",           V0_5, Managers;
    StateInDestination: "'starling backup set'",              V0_5, Managers;
    Reinstatement:    "'starling volume use'",                V0_5, OwnNode;
    Reboots:          "'starling node reboot'",               V0_5, Managers | OwnNode;
    LastRounds:       "the record of last rounds",            V0_5, Managers;
    WhatIf:           "'starling swarm what-if'",             V0_5, Managers;
    BackupGuards:     "scheduled checks, holds and keep-within", V0_5, Managers | OwnNode;
    NewPassphrase:    "'starling backup passphrase'",         V0_5, Managers | AllNodes;
    RouteOptions:     "this option of routes",                V0_5, Managers | AllNodes;
    Providers:        "providers",                            V0_5, Managers;
    Encryption:       "'swarm update --encrypt'",             V0_5, Managers | AllNodes;
    Releases:         "releases of stacks",                   V0_5, Managers | OwnNode;
    SyncStandbys:     "synchronous standbys",                 V0_5, Managers | OwnNode;
    FailoverOptions:  "failover-after, and max-loss with sync", V0_6, Managers | AllNodes;
    UnsyncedWrites:   "the record of writes that were not synced", V0_6, Managers;
    ConvertedCopies:  "standby copies that outlast a change of sync", V0_6, OwnNode;
    BackupHistories:  "the histories of backups",             V0_6, Managers | OwnNode;
    StartChecks:      "the question whether a task can start", V0_6, OwnNode;
    UndoneMoves:      "moves that are undone",                V0_6, Managers;
    RebootQueues:     "the hosts that wait in a window",      V0_6, Managers;
    DisposableStacks: "disposable stacks",                    V0_6, Managers | AllNodes;
    ProviderChecks:   "'starling provider test', and this field of templates", V0_6, Managers | OwnNode;
    RebootRequests:   "the list of hosts that ask for a reboot", V0_6, Managers;
    ProjectFiles:     "the files and directories of a project", V0_6, Managers | OwnNode;
    OneOffTasks:      "'starling service run'",               V0_6, Managers | OwnNode;
    PortForwards:     "'starling service port-forward'",      V0_6, OwnNode;
    PathRestores:     "'starling volume backup restore --path'", V0_6, OwnNode;
    TrackedWrites:    "track=writes",                         V0_6, Managers | AllNodes;
    LateRounds:       "doubt about a round that ends after a restore", V0_6, Managers;
    StackRecords:     "the record of a protected stack",      V0_7, Managers | AllNodes;
    OneHost:          "stacks that stay on one host",         V0_7, Managers | AllNodes;
    AsUnderCompose:   "the names and uploads of a protected stack, as under Compose", V0_7, Managers | AllNodes;
    StackRestores:    "restores that the swarm carries out",  V0_7, Managers | AllNodes;
    AutoBackups:      "every=auto",                           V0_7, Managers | AllNodes;
    Weights:          "the memory that hosts and services use", V0_7, Managers;
    Relocations:      "the history of failovers and moves",   V0_7, Managers;
    SpareCopies:      "old copies that expire",               V0_7, Managers;
    StartTimes:       "the time that a task took to start",   V0_7, Managers;
    UnsetOrders:      "an order that the swarm chooses",      V0_8, Managers;
    CopiedTasks:      "moves that keep the spec of a task",   V0_8, Managers;
    ContainerDetails: "the ports and probes that tasks report", V0_8, Managers | OwnNode;
    Queues:           "requests that wait for a successor",   V0_8, Managers;
    UnsavedWrites:    "a store's memory in the history of failovers", V0_8, Managers;
    FormerPorts:      "the ports and routes of outdated tasks", V0_8, Managers;
    BucketVersions:   "the record that a bucket keeps versions", V0_8, Managers;
    AutoEncryption:   "encryption that begins with a public address", V0_8, Managers;
    ClosedClones:     "the tasks of a closed clone",          V0_8, OwnNode;
    HostRoutes:       "the routes that hosts report",         V0_8, Managers;
}

// The set in memory is not stored, so it can be widened at any time.
const _: () = assert!(Feature::ALL.len() <= u128::BITS as usize);

/// The last release whose features each have a bit in [`Features::to_word`].
const LAST_WITH_BITS: Release = Release::V0_5;
/// The number of those bits.
const ROW_BITS: u32 = Feature::SyncStandbys as u32 + 1;
const ROW_MASK: u64 = (1 << ROW_BITS) - 1;

impl Feature {
    /// The first log format that has it.
    pub const fn format(self) -> u32 {
        self.since().format()
    }

    /// Whether managers that read the log format `format` have it.
    pub const fn is_in(self, format: u32) -> bool {
        format >= self.format()
    }

    const fn bit(self) -> u128 {
        1 << (self as u32)
    }
}

/// A set of features.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Features {
    /// One bit for each row of the table.
    rows: u128,
    /// By how many releases its node is ahead of this version. It is kept, so that all managers store the same.
    releases_ahead: u8,
}

impl Features {
    /// The form in which a node's features are sent and stored. The low 58 bits are the rows up to 0.5.0. The other six
    /// count the later releases whose features the node has. Managers of 0.4.0 and 0.5.0 keep them without knowing that.
    pub fn to_word(self) -> u64 {
        let later = Release::ALL.into_iter().filter(|it| *it > LAST_WITH_BITS);
        let known = later.take_while(|it| self.has_all(it.features())).count();
        (known as u64 + u64::from(self.releases_ahead)) << ROW_BITS | (self.rows as u64 & ROW_MASK)
    }

    /// Reads the result of [`Features::to_word`].
    pub fn from_word(word: u64) -> Features {
        let mut features = Features {
            rows: (word & ROW_MASK).into(),
            releases_ahead: (word >> ROW_BITS) as u8,
        };
        let later = Release::ALL.into_iter().filter(|it| *it > LAST_WITH_BITS);
        for release in later.take(features.releases_ahead.into()) {
            features.rows |= release.features().rows & !u128::from(ROW_MASK);
            features.releases_ahead -= 1;
        }
        features
    }

    /// Whether its node is older than [`Release::OLDEST_IN_SWARM`], or is held at such a release.
    pub fn is_below_floor(self) -> bool {
        !self.has_all(Release::OLDEST_IN_SWARM.features())
    }

    /// Whether `feature` is in the set.
    pub fn has(self, feature: Feature) -> bool {
        self.rows & feature.bit() != 0
    }

    /// Whether all of `others` are in the set.
    pub fn has_all(self, others: Features) -> bool {
        self.rows & others.rows == others.rows
    }

    /// The set, with `feature` added if `is_used`.
    pub fn with(self, feature: Feature, is_used: bool) -> Features {
        let rows = self.rows | if is_used { feature.bit() } else { 0 };
        Features { rows, ..self }
    }

    /// The set, with `others` added.
    pub fn and(self, others: Features) -> Features {
        let rows = self.rows | others.rows;
        Features { rows, ..self }
    }

    /// Those that this version knows, in the order of the table.
    pub fn iter(self) -> impl Iterator<Item = Feature> {
        Feature::ALL.iter().copied().filter(move |it| self.has(*it))
    }

    /// Those that `who` must have, in the order of the table.
    pub fn needed_by(self, who: NeededBy) -> impl Iterator<Item = Feature> {
        self.iter().filter(move |it| it.needed_by().contains(&who))
    }
}

impl FromIterator<Feature> for Features {
    fn from_iter<I: IntoIterator<Item = Feature>>(features: I) -> Features {
        let add = |set: Features, it| set.with(it, true);
        features.into_iter().fold(Features::default(), add)
    }
}

impl TaskSpec {
    /// The features that it uses. An older node would ignore them or fail the task.
    pub fn features(&self) -> Features {
        let log = self.log_driver.as_ref();
        let has_log_options = log.is_some_and(|log| {
            let is_new = |key: &String| key != "max-size" && key != "max-file";
            !matches!(log.name.as_str(), "" | "json-file") || log.options.keys().any(is_new)
        });
        let logs_to = |name: &str| {
            log.is_some_and(|log| {
                log.name == name || log.options.keys().any(|key| key.starts_with(name))
            })
        };
        let has_networks = self.networks.iter().any(|it| !is_host_network(&it.target));
        let container = &self.container;
        let has_project_files = container.secrets.iter().any(|it| it.file.is_archive())
            || container.mounts.iter().any(|it| it.replaces_directory());
        let to_gateway = |line: &String| line.trim_start().starts_with("host-gateway");
        Features::default()
            .with(Feature::Networks, has_networks)
            .with(Feature::HostGateway, container.hosts.iter().any(to_gateway))
            .with(Feature::LogOptions, has_log_options)
            .with(Feature::Fluentd, logs_to("fluentd"))
            .with(Feature::Gelf, logs_to("gelf"))
            .with(Feature::MonitorSocket, container.monitor_socket.is_some())
            .with(Feature::SwapLimits, self.swap() != Swap::default())
            .with(Feature::ProjectFiles, has_project_files)
            .with(Feature::OneOffTasks, self.one_off_of().is_some())
            .with(Feature::ConfinedVolumes, self.volumes_of.is_some())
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
