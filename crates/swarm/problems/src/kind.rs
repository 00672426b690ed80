//! The kinds of problems. Their names are part of the API, the metrics and the notifications.

use model::problem::{Problem, Severity};

/// The characters of a text. It may quote a task or a server, and an answer has thousands of texts.
const MAX_TEXT: usize = 1_000;

macro_rules! kinds {
    ($($kind:ident $name:literal $check:literal $meaning:literal $end:literal;)*) => {
        /// A rule. Causes come before their effects. Any problem also ends when its subject is removed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $(#[doc = concat!($meaning, ". It ends when ", $end, ".")] $kind,)*
        }

        impl Kind {
            /// For the manual: each name, what it means, and when it ends.
            pub const DESCRIBED: &[[&str; 3]] = &[$([$name, $meaning, $end],)*];

            /// The kind of a problem, unless only a later version has it.
            pub fn of(problem: &Problem) -> Option<Kind> {
                match problem.kind.as_str() {
                    $($name => Some(Kind::$kind),)*
                    _ => None,
                }
            }

            /// The value of [`Problem::kind`].
            pub fn name(self) -> &'static str {
                match self {
                    $(Kind::$kind => $name,)*
                }
            }

            /// The check under which `swarm doctor` shows it.
            pub fn check(self) -> &'static str {
                match self {
                    $(Kind::$kind => $check,)*
                }
            }
        }
    };
}

// The name, the doctor's check, what the problem means, and when it ends. The manual lists them.
kinds! {
    HostDown "host-down" "node" "A node does not answer"
        "the node is ready or removed";
    ManagerLocked "manager-locked" "node" "A manager has restarted, and waits for its unlock key"
        "it is unlocked";
    ManagerUnreachable "manager-unreachable" "node" "The leader cannot reach a manager"
        "the leader reaches it, or it is demoted";
    QuorumAtRisk "quorum-at-risk" "quorum" "Managers are missing, and the loss of one more would stop all changes"
        "the swarm can lose another manager, or all are reachable";
    RebootFailed "reboot-failed" "node" "Reboots have stopped at a failure, and the window begins no other"
        "you begin another reboot, or run `node reboot --cancel`";
    RebootIncomplete "reboot-incomplete" "node" "A host's `reboot-command` has not rebooted it, and no other host is rebooted meanwhile"
        "the host or its daemon restarts";
    RebootSkipped "reboot-skipped" "node" "A host still asks for a reboot after a whole window, or the window cannot reboot it"
        "the host has rebooted or has a `reboot-command`, or the window is removed";
    DiskLow "disk-low" "disk" "A node's disk is low on space, so its standbys and backups may stop"
        "the node has space, or its disk is nearly full";
    DiskFull "disk-full" "disk" "A node's disk is nearly full, so it gets no new tasks"
        "the node has space";
    MemoryKill "memory-kill" "memory" "A host has run out of memory, and its kernel has killed a process of a container"
        "the host has had no such kill for an hour, or its daemon restarts";
    MemoryLow "memory-low" "memory" "A host has less than a tenth of its memory left"
        "the host has more";
    MemoryShort "memory-short" "memory" "The other hosts lack the memory for the tasks of one that is lost"
        "the tasks fit without any one host";
    HostsUneven "hosts-uneven" "memory" "For an hour, one host has had much more to run than another"
        "a rebalance has evened them out, or could not";
    ClockSkew "clock-skew" "clocks" "A node's clock differs from the leader's by over 10 s"
        "all nodes' clocks agree with the leader's";
    HostSetup "host-setup" "host" "A node cannot set up something that it needs, or its disk has failed"
        "the node no longer reports it";
    RouterFailing "router-failing" "routes" "A node's router does not work"
        "the node's router works";
    NodeCertificate "node-certificate" "certificates" "A node has a problem with its certificate"
        "it is renewed, or the CA's rotation ends";
    VersionHeld "version-held" "version" "Daemons have `hold-version`, so the swarm uses nothing that needs a later version"
        "`swarm end-hold` has run, or no daemon has that setting";
    HoldIneffective "hold-ineffective" "version" "Daemons have `hold-version`, but the managers' log already has a later format"
        "`swarm end-hold` has run, or no daemon has that setting";
    OldProcesses "old-processes" "version" "A supervisor or a volume's server runs another version than its daemon"
        "its containers have restarted";
    RestoreWaiting "restore-waiting" "restore" "A restored swarm waits for its nodes before it changes anything"
        "the nodes are back or removed, or the wait is over";
    RestoreAbsent "restore-absent" "restore" "Nodes have not returned to a restored swarm"
        "the nodes are back or removed";
    FailoverBlocked "failover-blocked" "volumes" "A volume's host has failed, but no standby takes over"
        "the host is back, or a standby takes over";
    VolumeStranded "volume-stranded" "volumes" "A volume's host is down or removed, so its tasks wait"
        "the host is back, or the claim moves or is given up";
    VolumeInDoubt "volume-in-doubt" "volumes" "Another copy of a volume may be newer, so no task starts with it"
        "a copy is chosen";
    StackReturned "stack-returned" "stacks" "A deploy has failed, and the stack has gone back to its previous revision"
        "the stack is deployed or rolled back";
    StackMixed "stack-mixed" "stacks" "A stack's services run different revisions of it"
        "the stack is deployed or rolled back, or its services are updated";
    ServiceStopped "service-stopped" "stacks" "A service is stopped while others of its stack run that need it"
        "it is started, or they are stopped";
    ServiceHeldBack "service-held-back" "limits" "A stored spec exceeds the limits of this version, so it gets no new tasks"
        "the spec is within the limits";
    ServiceFrozen "service-frozen" "restore" "After a restore, a service's spec may be outdated, so its tasks are neither started nor stopped"
        "the service is updated";
    ServiceReplicas "service-replicas" "services" "A service has fewer healthy tasks than it should"
        "all replicas are healthy";
    ServiceWithoutNode "service-without-node" "services" "No node suits a global service"
        "the global service has a task";
    TaskCannotMove "task-cannot-move" "services" "A task must leave its node, and keeps running there because no successor can take over"
        "its successor has taken over, or the task may stay";
    UpdateStuck "update-stuck" "services" "The new task of an update finds no node, or keeps failing its health check"
        "the new task has a node, and is healthy or has ended";
    UpdatePaused "update-paused" "services" "An update has failed, and waits for you"
        "the service is updated or rolled back";
    UpdateRolledBack "update-rolled-back" "services" "An update has failed, and was rolled back"
        "the service has another revision, or after a day";
    UpdateAwaitsPromotion "update-awaits-promotion" "services" "Canaries run, and wait for your decision"
        "the update is promoted or rolled back";
    JobFailed "job-failed" "jobs" "The last run of a job has failed"
        "a run succeeds; without a schedule, when the next one begins";
    JobBlocked "job-blocked" "jobs" "A task of a job cannot start"
        "the tasks run, or the run ends";
    JobOverdue "job-overdue" "jobs" "A job has not succeeded for a whole interval of its schedule"
        "a run succeeds, or the job is updated";
    RouterMissing "router-missing" "routes" "There are routes, but no node runs a router"
        "a ready node may run a router";
    RouteWithoutTasks "route-without-tasks" "routes" "A route has no task to send requests to"
        "a task is ready, or the service wants none";
    RouteFailing "route-failing" "routes" "Many of a route's responses are errors of the server"
        "three quarters of its responses have a status below 500, or it has had no requests for two minutes";
    RouteAuth "route-auth" "routes" "Routers cannot reach the service that a route's `forward-auth` names"
        "that service has a route to the port";
    RouteCertificate "route-certificate" "certificates" "A route's certificate is missing, or is not being renewed"
        "the name has the certificate that it needs";
    AddressUnheld "address-unheld" "addresses" "No node holds a floating address"
        "a node holds it";
    AddressUnserved "address-unserved" "addresses" "The holder of a floating address does not answer on it"
        "its holder serves it, or another node can";
    AddressJob "address-job" "addresses" "The job that tells your cloud where a floating address is has not succeeded"
        "the job runs on the holder";
    ProviderCall "provider-call" "addresses" "A provider's API does not move an address or change a DNS record"
        "the call succeeds";
    ProviderServer "provider-server" "addresses" "A provider does not know a node that may hold its floating address"
        "it knows the node";
    HostUnreached "host-unreached" "tunnels" "Hosts do not reach each other's tasks, as behind a firewall or NAT"
        "they answer through the tunnels";
    EncryptionBlocked "encryption-blocked" "tunnels" "A change of `--encrypt` waits, because a host's new tunnels get no answer"
        "they answer, or the change is taken back";
    OverlaysUnencrypted "overlays-unencrypted" "tunnels" "Tasks' traffic crosses public networks without encryption, or a change of `--encrypt` is incomplete"
        "all hosts encrypt, or the change is complete";
    RoutesSuspended "routes-suspended" "routes" "A clone is closed: its tasks have no way out, and nothing leads to them"
        "the clone's routes are resumed";
    IngressUnencrypted "ingress-unencrypted" "routes" "HTTPS requests cross the network between hosts without encryption"
        "the ingress network is encrypted";
    RootCertificate "root-certificate" "certificates" "The swarm's root certificate expires within 90 days"
        "the CA is rotated";
    UserCertificate "user-certificate" "certificates" "A user's certificate expires within 14 days"
        "it is renewed";
    BackupFailed "backup-failed" "backup" "A backup of the swarm's state has failed"
        "a scheduled backup succeeds";
    BackupOverdue "backup-overdue" "backup" "A backup of the swarm's state is late"
        "a scheduled backup is stored";
    BackupPaused "backup-paused" "backup" "A clone does not back up its state to the original's destination"
        "the schedule is replaced";
    BackupScheduleOutdated "backup-schedule-outdated" "backup" "The state is saved by a schedule with keys of age, which no command can change"
        "`backup set` replaces it";
    BackupPredatesCa "backup-predates-ca" "backup" "The CA was rotated after the last backup, so workers would refuse a manager restored from it"
        "a backup succeeds";
    BackupPredatesTarget "backup-predates-target" "backup" "The last backup of the state has an outdated destination or credentials for volumes' backups"
        "a backup succeeds";
    ClaimsOff "claims-off" "volumes" "Claims are off, so a task may start with an empty volume on another node"
        "claims are on, or no service needs them";
    VolumeSplit "volume-split" "volumes" "Several hosts have data under a volume's name, or will have"
        "one host has the data, or the mount opts out of claims";
    RestoreStuck "restore-stuck" "volumes" "A restore of a stack cannot go on"
        "it goes on, or is undone";
    SecondWriter "second-writer" "volumes" "Services of different stacks, or one and its former self, write to the same protected volume"
        "one of them is removed, has no replicas or only reads, or names the other in `starling.writes-with`";
    LabelDenied "label-denied" "volumes" "A deployer's label would affect a volume that its stack does not own"
        "the stack owns all volumes that the labels would affect";
    BackupLabel "backup-label" "volumes" "The label for backups is invalid, or misses some or all of the service's data"
        "the label takes effect";
    VolumeBackupTarget "volume-backup-target" "volumes" "A clone does not back up volumes to the original's destination"
        "the clone has its own destination";
    BucketUnversioned "bucket-unversioned" "backup" "The bucket is not known to keep versions, so any host that makes backups can destroy them all"
        "`backup set` finds that it keeps versions";
    VolumeBackupStretched "volume-backup-stretched" "volumes" "A volume with `every=auto` is saved less often than each minute"
        "its backups cost less, or it has a fixed interval";
    VolumeBackupFailed "volume-backup-failed" "volumes" "A volume's backup has failed"
        "a backup succeeds, or its service is removed";
    VolumeBackupDamaged "volume-backup-damaged" "volumes" "A check has found damage in a volume's backups, so none is deleted"
        "a repair, or a check of all data, succeeds";
    VolumeBackupOverdue "volume-backup-overdue" "volumes" "A volume's backup is late by a whole interval"
        "a backup is stored";
    VolumeCheckFailed "volume-check-failed" "volumes" "A scheduled check or a restore test of a volume's backups has failed, so none is deleted"
        "a check passes";
    VolumeCheckOverdue "volume-check-overdue" "volumes" "No check or restore test of a volume's backups has passed, long after one was due"
        "a check passes";
    VolumeShrunk "volume-shrunk" "volumes" "A volume's backup was much smaller than the one before, which is held"
        "you hold that backup, or lift its hold";
    ImageBackup "image-backup" "volumes" "Images that no registry has are missing from the backups, or damaged there"
        "the destination has all pinned images, and no damage";
    StandbyLabel "standby-label" "volumes" "The label for standbys is invalid, or misses some or all of the service's data"
        "the label takes effect";
    FailoverAtRisk "failover-at-risk" "volumes" "The swarm has fewer than three managers, and losing one would rule out a failover or pause the writers"
        "there are three managers, or workers have the volume and its standbys";
    CannotStart "cannot-start" "failover" "A service's standby, or each other host, lacks its image, a path, a device or a port"
        "that host has it";
    HostFiles "host-files" "volumes" "A service writes to a bind mount or a device, whose files do not follow it to another host"
        "the mount is a named volume, read-only, shared or disposable";
    AcceptedRisk "accepted-risk" "volumes" "A service can lose writes although it has standbys, or is more open than its file says. That is a note once it is [accepted](protect.md#accepted-risks)"
        "its cause is removed";
    VolumeAnonymous "volume-anonymous" "volumes" "A service writes to an anonymous volume, which each new task gets empty"
        "the mount is a named volume, a tmpfs or disposable";
    ReaderLeftBehind "reader-left-behind" "volumes" "A service mounts a volume with standbys, but another volume or a constraint keeps it from following a failover"
        "the service can follow a failover";
    StackApart "stack-apart" "volumes" "A stack that is to run on one host has volumes or a service on another"
        "one host has them all, or the stack is deployed with `--spread`";
    StandbyFailing "standby-failing" "volumes" "A standby's copy is too old, or cannot be made"
        "the standby has a fresh copy, or is replaced";
    StandbyShortage "standby-shortage" "volumes" "A volume has fewer standbys than its label asks for"
        "there are enough standbys";
    StandbyNotInStep "standby-not-in-step" "volumes" "A volume asks for synchronous standbys, and none is in step, or its writers wait for one that is failing"
        "a standby has caught up";
    HostFailedOver "host-failed-over" "volumes" "Volumes have just failed over from a host"
        "a quarter of an hour has passed";
    VolumeFailedOver "volume-failed-over" "volumes" "A volume has failed over, and its last writes are only in the old copy"
        "the old copy is removed";
    VolumeUnprotected "volume-unprotected" "volumes" "A claimed volume has no standby, and is not being backed up"
        "the volume has a standby, a backup or a schedule";
    VolumesUnused "volumes-unused" "volumes" "A host that is down or removed has claimed volumes that no service mounts"
        "the host is back, or the claims are given up";
    ReceiverFailing "receiver-failing" "notifications" "A receiver gets no notifications"
        "it accepts a request";
}

impl Kind {
    /// Whether it is among the doctor's findings, which decide its exit code. Those concern hosts, networks and data: a
    /// script that runs the doctor before a deploy must still be able to repair a service.
    pub fn is_finding(self) -> bool {
        !matches!(
            self.check(),
            "services" | "jobs" | "stacks" | "notifications"
        ) && !matches!(
            self,
            // The doctor's probes have their own finding for clocks.
            Kind::ClockSkew
                | Kind::RouteWithoutTasks
                | Kind::RouteFailing
                | Kind::RouteAuth
                | Kind::OverlaysUnencrypted
                | Kind::VolumeAnonymous
                | Kind::RootCertificate
                | Kind::UserCertificate
                | Kind::BackupOverdue
                | Kind::BackupScheduleOutdated
                | Kind::HostFailedOver
                | Kind::VolumeFailedOver
        )
    }

    /// A problem that may cause harm later.
    pub fn warning(self, subject: &str, text: impl AsRef<str>, remedy: impl AsRef<str>) -> Problem {
        Problem {
            kind: self.name().into(),
            subject: subject.into(),
            severity: Severity::Warning,
            text: shortened(text.as_ref()),
            remedy: shortened(remedy.as_ref()),
            ..Problem::default()
        }
    }

    pub(crate) fn error(
        self,
        subject: &str,
        text: impl AsRef<str>,
        remedy: impl AsRef<str>,
    ) -> Problem {
        Problem {
            severity: Severity::Error,
            ..self.warning(subject, text, remedy)
        }
    }

    pub(crate) fn note(
        self,
        subject: &str,
        text: impl AsRef<str>,
        remedy: impl AsRef<str>,
    ) -> Problem {
        Problem {
            severity: Severity::Note,
            ..self.warning(subject, text, remedy)
        }
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_TEXT) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into(),
    }
}
