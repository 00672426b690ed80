//! The kinds of problems. Their names are part of the API, the metrics and the notifications.

use model::problem::{Problem, Severity};

/// The characters of a text. It may quote a task or a server, and an answer has thousands of texts.
const MAX_TEXT: usize = 1_000;

macro_rules! kinds {
    ($($kind:ident $name:literal $check:literal $end:literal;)*) => {
        /// A rule. Causes come before their effects. Any problem also ends when its subject is removed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $(#[doc = concat!("It ends when ", $end, ".")] $kind,)*
        }

        impl Kind {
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

// The name, the doctor's check, and when the problem ends.
kinds! {
    HostDown "host-down" "node" "the node is ready or removed";
    ManagerLocked "manager-locked" "node" "it is unlocked";
    ManagerUnreachable "manager-unreachable" "node" "the leader reaches it, or it is demoted";
    QuorumAtRisk "quorum-at-risk" "quorum" "the swarm can lose another manager, or all are reachable";
    DiskFull "disk-full" "disk" "the node has space";
    ClockSkew "clock-skew" "clocks" "all nodes' clocks agree with the leader's";
    HostSetup "host-setup" "host" "the node no longer reports it";
    RouterFailing "router-failing" "routes" "the node's router works";
    NodeCertificate "node-certificate" "certificates" "it is renewed, or the CA's rotation ends";
    RestoreWaiting "restore-waiting" "restore" "the nodes are back or removed, or the wait is over";
    RestoreAbsent "restore-absent" "restore" "the nodes are back or removed";
    FailoverBlocked "failover-blocked" "volumes" "the host is back, or a standby takes over";
    VolumeStranded "volume-stranded" "volumes" "the host is back, or the claim moves or is released";
    VolumeInDoubt "volume-in-doubt" "volumes" "a copy is chosen";
    StackReturned "stack-returned" "stacks" "the stack is deployed or rolled back";
    StackMixed "stack-mixed" "stacks" "the stack is deployed or rolled back, or its services are updated";
    ServiceHeldBack "service-held-back" "limits" "the spec is within the limits";
    ServiceFrozen "service-frozen" "restore" "the service is updated";
    ServiceReplicas "service-replicas" "services" "all replicas are healthy";
    ServiceWithoutNode "service-without-node" "services" "the global service has a task";
    UpdateStuck "update-stuck" "services" "the new task has a node";
    UpdatePaused "update-paused" "services" "the service is updated or rolled back";
    UpdateRolledBack "update-rolled-back" "services" "the service has another revision, or after a day";
    UpdateAwaitsPromotion "update-awaits-promotion" "services" "the update is promoted or rolled back";
    JobFailed "job-failed" "jobs" "a run succeeds; without a schedule, when the next one begins";
    JobBlocked "job-blocked" "jobs" "the tasks run, or the run ends";
    JobOverdue "job-overdue" "jobs" "a run succeeds, or the job is updated";
    RouterMissing "router-missing" "routes" "a ready node may run a router";
    RouteWithoutTasks "route-without-tasks" "routes" "a task is ready, or the service wants none";
    RouteFailing "route-failing" "routes" "three quarters of its responses have a status below 500, or it has had no requests for two minutes";
    RouteCertificate "route-certificate" "certificates" "the name has the certificate that it needs";
    AddressUnheld "address-unheld" "addresses" "a node holds it";
    AddressUnserved "address-unserved" "addresses" "its holder serves it, or another node can";
    AddressJob "address-job" "addresses" "the job runs on the holder";
    RoutesSuspended "routes-suspended" "routes" "the clone's routes are resumed";
    IngressUnencrypted "ingress-unencrypted" "routes" "the ingress network is encrypted";
    RootCertificate "root-certificate" "certificates" "the CA is rotated";
    UserCertificate "user-certificate" "certificates" "it is renewed";
    BackupFailed "backup-failed" "backup" "a scheduled backup succeeds";
    BackupOverdue "backup-overdue" "backup" "a scheduled backup is stored";
    BackupPaused "backup-paused" "backup" "the schedule is replaced";
    BackupPredatesCa "backup-predates-ca" "backup" "a backup succeeds";
    BackupPredatesTarget "backup-predates-target" "backup" "a backup succeeds";
    ClaimsOff "claims-off" "volumes" "claims are on, or no service needs them";
    VolumeSplit "volume-split" "volumes" "one host has the data, or the mount opts out of claims";
    LabelDenied "label-denied" "volumes" "the stack owns all volumes that the labels would affect";
    BackupLabel "backup-label" "volumes" "the label takes effect";
    VolumeBackupTarget "volume-backup-target" "volumes" "the clone has its own target";
    VolumeBackupFailed "volume-backup-failed" "volumes" "a backup succeeds";
    VolumeBackupDamaged "volume-backup-damaged" "volumes" "a repair, or a check of all data, succeeds";
    VolumeBackupOverdue "volume-backup-overdue" "volumes" "a backup is stored";
    ImageBackup "image-backup" "volumes" "the target has all pinned images, and no damage";
    StandbyLabel "standby-label" "volumes" "the label takes effect";
    FailoverAtRisk "failover-at-risk" "volumes" "there are three managers, or workers have the volume and its standbys";
    ReaderLeftBehind "reader-left-behind" "volumes" "the service can follow a failover";
    StandbyFailing "standby-failing" "volumes" "the standby has a fresh copy, or is replaced";
    StandbyShortage "standby-shortage" "volumes" "there are enough standbys";
    VolumeFailedOver "volume-failed-over" "volumes" "the retired copy is removed";
    VolumeUnprotected "volume-unprotected" "volumes" "the volume has a standby, a backup or a schedule";
    ReceiverFailing "receiver-failing" "notifications" "it accepts a request";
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
                | Kind::RootCertificate
                | Kind::UserCertificate
                | Kind::BackupOverdue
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
