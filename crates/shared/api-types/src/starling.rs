//! Starling's extensions to Docker's JSON: objects under the key `Starling`, and bodies of routes that Docker lacks.
//!
//! Docker's clients ignore and omit the key. An update keeps the values that it omits; an explicit `null` clears one.

use crate::macros::go_json;
use crate::notify::Hidden;
use crate::schedule::{Schedule, ScheduleStatus};
use crate::service::ServiceSpec;
use crate::{StringMap, Timestamp};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The parameter with which the write of a service refuses a new label of Starling's that has no meaning.
pub const KNOWN_LABELS: &str = "knownLabels";

/// A request value that stays unchanged if omitted. Its field is `omitempty`, so that `Keep` is not serialized.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum Change<T> {
    /// Omitted: the value stays unchanged. In a response: not set.
    #[default]
    Keep,
    /// `null`: clears the value.
    Clear,
    /// Sets the value.
    Set(T),
}

impl<T> Change<T> {
    /// The new value, if there is one.
    pub fn value(&self) -> Option<&T> {
        match self {
            Change::Set(value) => Some(value),
            Change::Keep | Change::Clear => None,
        }
    }

    /// Wraps a value for a response, which omits it if it is `None`.
    pub fn shown(value: Option<T>) -> Self {
        value.map_or(Change::Keep, Change::Set)
    }
}

impl<T: Serialize> Serialize for Change<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Change::Keep | Change::Clear => serializer.serialize_none(),
            Change::Set(value) => value.serialize(serializer),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Change<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Option::<T>::deserialize(deserializer)?;
        Ok(value.map_or(Change::Clear, Change::Set))
    }
}

/// The container label that asks for a monitor socket, at the path that is its value.
pub const MONITOR_SOCKET_LABEL: &str = "starling.monitor-socket";

/// The service label that keeps a replaced task running, for the duration that is its value.
pub const STOP_DELAY_LABEL: &str = "starling.stop-delay";
/// The label of a retired copy. Its value is the name of the volume that it is a copy of.
pub const RETIRED_LABEL: &str = "starling.retired";

/// The `HostWait` of tasks that wait until their node is back or removed.
pub const WAIT_FOREVER: i64 = -1;

go_json! {
    /// Part of a service's spec. An update keeps the values that it omits, and `null` clears one.
    pub struct StarlingServiceSpec {
        /// Nanoseconds without progress after which an update has failed.
        progress_deadline: Change<i64> = "ProgressDeadline" omitempty,
        /// The number of tasks that an update replaces before it waits to be promoted.
        update_canary: Change<u64> = "UpdateCanary" omitempty,
        /// How long clients may wait for responses from a task that is about to stop, in nanoseconds.
        drain_period: Change<i64> = "DrainPeriod" omitempty,
        /// Set while the service is stopped.
        stopped: Change<Stopped> = "Stopped" omitempty,
        /// When a job runs.
        schedule: Change<Schedule> = "Schedule" omitempty,
        /// Whether tasks may be moved, slowly, to nodes that joined later.
        auto_rebalance: Change<bool> = "AutoRebalance" omitempty,
        /// The devices of the host that the containers get.
        devices: Change<Vec<Device>> = "Devices" omitempty,
        /// Whether the containers are privileged.
        privileged: Change<bool> = "Privileged" omitempty,
        /// The secrets that are passed in environment variables.
        secret_env: Change<Vec<SecretEnv>> = "SecretEnv" omitempty,
        /// The dependencies that the first start and each update wait for.
        depends_on: Change<Vec<ServiceDependency>> = "DependsOn" omitempty,
        /// Nanoseconds that tasks wait for a node that is down, or -1 ([`WAIT_FOREVER`]) to wait forever.
        host_wait: Change<i64> = "HostWait" omitempty,
    }

    /// A service that another one waits for.
    pub struct ServiceDependency {
        service: String = "Service",
        /// `started`, `healthy` or `completed`.
        condition: String = "Condition",
    }

    /// The state that `service start` restores.
    pub struct Stopped {
        replicas: u64 = "Replicas",
    }

    /// A device of the host in a container.
    pub struct Device {
        host_path: String = "HostPath",
        container_path: String = "ContainerPath",
        /// Some of `r`, `w` and `m`.
        permissions: String = "Permissions",
    }

    /// A secret that is passed to a container in an environment variable.
    pub struct SecretEnv {
        secret_id: String = "SecretID",
        secret_name: String = "SecretName",
        variable: String = "Variable",
    }

    /// Part of a node's spec.
    pub struct StarlingNodeSpec {
        drain: Change<Drain> = "Drain" omitempty,
    }

    /// Part of the status of a manager with autolock.
    pub struct StarlingManagerStatus {
        /// The fingerprint of the unlock key that it needs.
        unlock_key: String = "UnlockKeyFingerprint",
        /// Whether it has reported that it waits for that key.
        locked: bool = "Locked",
    }

    /// Part of the response to `GET /swarm/unlockkey`.
    pub struct StarlingUnlockKey {
        fingerprint: String = "Fingerprint",
    }

    /// How tasks leave a node that is drained.
    pub struct Drain {
        /// The number of tasks that move at a time; 0 means all.
        parallelism: u64 = "Parallelism",
        /// `stop-first` or `start-first`.
        order: String = "Order" omitempty,
    }

    /// Part of a service, only in responses.
    pub struct StarlingService {
        /// Number of the current revision.
        revision: u64 = "Revision",
        revisions: Vec<RevisionSummary> = "Revisions" omitempty,
        schedule: Option<ScheduleStatus> = "Schedule" omitempty,
        /// The revision that a rollback without a number targets. It is the current revision if the last change did not
        /// create a new one, and 0 if there is none.
        rollback_to: u64 = "RollbackTo" omitempty,
        /// `starting`, `healthy` or `failed`, until the current revision is promoted. `UpdateStatus.State` is `updating` while
        /// the canaries start or are monitored, and `paused` once they are healthy or have failed.
        canary: String = "Canary" omitempty,
        /// The ID to which the image is pinned, if it was built or loaded on a manager.
        image_id: String = "ImageID" omitempty,
        /// Why a restore has frozen the service; absent unless it is frozen.
        frozen: Option<String> = "Frozen" omitempty,
        /// Whether the swarm was restored and still waits for its nodes. It may freeze the service until then.
        awaits_restore: bool = "AwaitsRestore" omitempty,
        /// Set if the service starts no new task, because an older version stored a spec that is too large.
        held_back: Option<HeldBack> = "HeldBack" omitempty,
    }

    /// What a service that is held back has too many of.
    pub struct HeldBack {
        what: String = "What",
        count: u64 = "Count",
        limit: u64 = "Limit",
    }

    /// A revision without its spec.
    pub struct RevisionSummary {
        number: u64 = "Number",
        created_at: Timestamp = "CreatedAt",
        /// One of `create`, `update`, `rollback`, `rollback to N` or `failed update`.
        cause: String = "Cause",
        image: String = "Image",
    }

    /// A revision. `GET /services/{id}/history` returns a list of them, oldest first.
    pub struct Revision {
        /// The ID to which the image is pinned, if it was built or loaded on a manager.
        image_id: String = "ImageID" omitempty,
        number: u64 = "Number",
        created_at: Timestamp = "CreatedAt",
        cause: String = "Cause",
        spec: ServiceSpec = "Spec",
        /// Who created it, if that is known.
        user: String = "User" omitempty,
        /// Set on the revision that a rollback without a number targets.
        rollback: Option<Rollback> = "Rollback" omitempty,
    }

    /// The effect of a rollback without a number.
    pub struct Rollback {
        /// The changes to the current spec.
        diff: Vec<Difference> = "Diff",
    }

    /// A rotation of the CA that is under way.
    pub struct CaRotation {
        /// `trusting`, `issuing` or `reverting`.
        phase: String = "Phase",
        skips_absent_nodes: bool = "SkipsAbsentNodes",
        waiting_for: Vec<AwaitedNode> = "WaitingFor" omitempty,
    }

    /// A node that a rotation of the CA waits for.
    pub struct AwaitedNode {
        id: String = "ID",
        hostname: String = "Hostname",
        reason: String = "Reason",
    }

    /// Part of the cluster: join tokens that apply labels to nodes, and the rotation of the CA.
    pub struct StarlingSwarm {
        ca_rotation: Option<CaRotation> = "CARotation" omitempty,
        /// How far the hosts encrypt all overlays: absent, `accepting`, `sending` or `on`.
        encryption: String = "Encryption" omitempty,
        tokens: Vec<Token> = "Tokens" omitempty,
    }

    /// Part of `Swarm` in `GET /info`: this host's tunnels to the others, once it has an ingress network.
    pub struct StarlingTunnels {
        encrypted: bool = "Encrypted",
        /// Their UDP port.
        port: u16 = "Port",
        /// The addresses of the hosts that do not answer through them.
        silent: Vec<String> = "Silent" omitempty,
    }

    /// Part of the cluster's spec.
    pub struct StarlingSwarmSpec {
        /// The port on which managers serve users over TLS; 0 for none.
        api_port: Change<u16> = "APIPort" omitempty,
        /// Whether tasks stay on the node that has their local volumes.
        volume_claims: Change<bool> = "VolumeClaims" omitempty,
        /// Whether all overlay networks are encrypted. By default, those of a new swarm with a public address are.
        encrypt: Change<bool> = "Encrypt" omitempty,
        /// The contact for the ACME account. Setting it or `ACMEDirectory` accepts the server's terms and turns ACME on.
        acme_email: Change<String> = "ACMEEmail" omitempty,
        /// The URL of the ACME server's directory; that of Let's Encrypt if absent.
        acme_directory: Change<String> = "ACMEDirectory" omitempty,
        /// More roots in PEM that are trusted for the connection to the ACME server.
        acme_ca: Change<String> = "ACMECACert" omitempty,
        /// The key ID of the external account binding that the ACME server requires. A new one needs `ACMEBindingKey`.
        acme_binding_id: Change<String> = "ACMEBindingID" omitempty,
        /// The MAC key of that binding, in base64url. No response has it.
        acme_binding_key: Hidden = "ACMEBindingKey" omitempty,
        /// The subnets of the proxies whose forwarded headers routers believe.
        trusted_proxies: Change<Vec<String>> = "TrustedProxies" omitempty,
        /// Which nodes run a router, like the placement constraints of a service; all if absent.
        router_constraints: Change<Vec<String>> = "RouterConstraints" omitempty,
    }

    /// Part of the response to `GET /volumes?claims=1` on a manager, or with `copiesOf` on a host without a swarm.
    pub struct StarlingVolumeList {
        claims: Vec<VolumeClaim> = "Claims",
        copies: Vec<VolumeCopy> = "Copies" omitempty,
    }

    /// A claim, which ties a local volume to a node.
    pub struct VolumeClaim {
        volume: String = "Volume",
        node_id: String = "NodeID",
        host: String = "Host",
        /// The node's state; `drain` or `pause` for a ready node that accepts no tasks; or `removed`.
        status: String = "Status",
        /// The name of the service that the claim was created for.
        service: String = "Service",
        /// Whether the node is the one that sent this response.
        local: bool = "Local",
        /// The current or last move.
        moved: Option<VolumeMove> = "Move" omitempty,
        retired: Vec<RetiredCopy> = "Retired" omitempty,
        /// The names of the services that mount the volume; only with `services=1`.
        services: Vec<String> = "Services" omitempty,
        backups: Option<crate::volume_backup::State> = "Backups" omitempty,
        standbys: Option<crate::standby::VolumeStandbys> = "Standbys" omitempty,
        /// Whether it has no standby, no backup and no schedule for one.
        unprotected: bool = "Unprotected" omitempty,
    }

    /// A volume on some node that has or once had a claim.
    pub struct VolumeCopy {
        /// Its name on that node, which differs from `Volume` if it is retired.
        name: String = "Name",
        volume: String = "Volume",
        /// `claimed`, `retired`, `released`, or `unclaimed` for one that may be the current copy but lacks the claim.
        state: String = "State",
        node_id: String = "NodeID",
        host: String = "Host",
        /// The node's, as in [`VolumeClaim`].
        status: String = "Status",
        /// Whether the node is the one that sent this response.
        local: bool = "Local",
        /// Bytes; -1 until the node has measured it.
        size: i64 = "Size",
        /// The latest modification time in it, by its host's clock.
        written_at: Option<crate::Timestamp> = "WrittenAt" omitempty,
        /// `older` if the claimed copy has got all of its writes, `newer` if it succeeds that copy, and else absent.
        relation: String = "Relation" omitempty,
        /// When a retired copy without writes of its own is due to be removed. Absent if it stays until you remove it.
        expires_at: Option<crate::Timestamp> = "ExpiresAt" omitempty,
    }

    /// A move of a claimed volume between two hosts.
    pub struct VolumeMove {
        id: String = "ID",
        from: String = "From",
        to: String = "To",
        /// The new host's ID, if the move has failed in a way that another host may avoid. After an undone move, that one's.
        avoid: String = "Avoid" omitempty,
        /// `waiting`, `copying`, `stopping`, `finishing`, `starting`, `done` or `failed`. The last two are final.
        phase: String = "Phase",
        /// The bytes that the current or last copy has received, of `Total` if that is known.
        bytes: u64 = "Bytes",
        total: u64 = "Total",
        /// Why it failed, or what is wrong although it is done.
        error: String = "Error" omitempty,
        /// The nanoseconds from the stop of the tasks until they ran on the new host.
        pause: i64 = "Pause" omitempty,
        /// The ID of the move that this one undoes, because tasks did not start after it.
        undoes: String = "Undoes" omitempty,
        /// Why they did not.
        undone_because: String = "UndoneBecause" omitempty,
    }

    /// The response of `POST /swarm/claims/{name}/move`.
    pub struct MoveBegun {
        id: String = "ID",
        /// The files that stay behind, and what the new host could not be asked.
        warnings: Vec<String> = "Warnings" omitempty,
    }

    /// The copy that a move or a failover has left on its source, as a volume with another name.
    pub struct RetiredCopy {
        host: String = "Host",
        volume: String = "Volume",
    }

    /// The response of `POST /volumes/{name}/import`.
    pub struct VolumeImported {
        /// The host on which the volume is now claimed; empty if it has no claim.
        claimed_on: String = "ClaimedOn",
        warnings: Vec<String> = "Warnings",
    }

    /// The response of `POST /volumes/{name}/reinstate`.
    pub struct VolumeReinstated {
        /// The new name of the volume that had the name on that host, if there was one.
        retired: String = "Retired" omitempty,
        /// The host on which the volume is now claimed; empty if it has no claim.
        claimed_on: String = "ClaimedOn",
        warnings: Vec<String> = "Warnings" omitempty,
    }

    /// A named join token; the body (without `Token`) and the response of `POST /swarm/tokens`.
    pub struct Token {
        name: String = "Name",
        role: String = "Role" omitempty,
        labels: StringMap = "Labels" omitempty,
        token: String = "Token" omitempty,
    }

    /// Part of an event.
    pub struct StarlingEvent {
        /// The log index from which a client can resume.
        index: u64 = "Index" omitempty,
    }

    /// The predicted effects of a write; the response to `dryRun`.
    pub struct DryRunPlan {
        /// The version of the object that the plan was computed for.
        version: u64 = "Version",
        diff: Vec<Difference> = "Diff",
        start: Vec<PlannedTask> = "Start",
        stop: Vec<PlannedTask> = "Stop",
        replace: Vec<PlannedReplacement> = "Replace",
        unplaced: Vec<Unplaced> = "Unplaced",
        unchanged: u64 = "Unchanged",
        notes: Vec<String> = "Notes",
        image_note: Option<crate::swarm_images::ImageNote> = "ImageNote" omitempty,
        /// For the rollback of a service: the volumes and secrets that would change, for the user. `Notes` has them too.
        switches: Vec<String> = "Switches" omitempty,
        /// Confirms `codeOnly`, as the client of 0.7.0 demands.
        code_only: bool = "CodeOnly" omitempty,
        /// Whether tasks would be left without a node, or an update would not complete.
        fails: bool = "Fails" omitempty,
    }

    /// A field of a spec that would change.
    pub struct Difference {
        /// The path within the spec, such as `TaskTemplate.ContainerSpec.Image`.
        path: String = "Path",
        old: serde_json::Value = "Old",
        new: serde_json::Value = "New",
    }

    /// A task that would start or stop.
    pub struct PlannedTask {
        service: String = "Service",
        service_name: String = "ServiceName",
        /// 0 for a task of a global service.
        slot: u64 = "Slot",
        task_id: String = "TaskID" omitempty,
        node_id: String = "NodeID" omitempty,
    }

    /// A task that would be replaced.
    pub struct PlannedReplacement {
        old: PlannedTask = "Old",
        new_node_id: String = "NewNodeID" omitempty,
    }

    /// A task that could not be scheduled on any node.
    pub struct Unplaced {
        service_name: String = "ServiceName",
        slot: u64 = "Slot",
        reason: String = "Reason",
    }

    /// Body of `POST /services/{id}/restart`.
    pub struct RestartRequest {
        /// Empty for all.
        tasks: Vec<String> = "Tasks" omitempty,
    }

    /// Body of `POST /services/{id}/run`. What is empty stays as in the service, except for `Cmd`.
    pub struct OneOffRequest {
        entrypoint: Vec<String> = "Entrypoint" omitempty,
        cmd: Vec<String> = "Cmd" omitempty,
        /// They add to the service's variables.
        env: Vec<String> = "Env" omitempty,
        user: String = "User" omitempty,
        working_dir: String = "WorkingDir" omitempty,
        tty: bool = "Tty" omitempty,
        open_stdin: bool = "OpenStdin" omitempty,
        /// Also mounts the service's data, on the host that has it.
        volumes: bool = "Volumes" omitempty,
    }

    /// The response to `POST /services/{id}/run`.
    pub struct OneOffCreated {
        /// The ID of the job.
        id: String = "ID",
        /// The targets of the mounts that need `Volumes`.
        left_out: Vec<String> = "LeftOut" omitempty,
    }

    /// How the process of a one-off task has ended.
    pub struct OneOffEnd {
        /// `null` if the task was removed before its start.
        exit_code: Option<i64> = "ExitCode",
        error: String = "Error" omitempty,
    }

    /// Body of `POST /swarm/address`. Empty addresses stay unchanged.
    pub struct AddressRequest {
        advertise_addr: String = "AdvertiseAddr" omitempty,
        listen_addr: String = "ListenAddr" omitempty,
        data_path_addr: String = "DataPathAddr" omitempty,
        /// A manager to try, besides the known ones.
        manager: String = "Manager" omitempty,
    }

    /// Body of `POST /services/rebalance`.
    pub struct RebalanceRequest {
        /// Empty for all.
        services: Vec<String> = "Services" omitempty,
    }

    /// The response to `POST /services/rebalance`.
    pub struct RebalanceResponse {
        moves: Vec<Move> = "Moves",
    }

    /// A task that moves to another node.
    pub struct Move {
        service_name: String = "ServiceName",
        task_id: String = "TaskID",
        slot: u64 = "Slot",
        from_node_id: String = "FromNodeID",
        to_node_id: String = "ToNodeID",
    }

    /// The problems found between hosts; the response to `GET /swarm/doctor`.
    pub struct Diagnosis {
        /// What visitors notice, as far as the swarm can tell.
        noticed: Vec<String> = "Noticed" omitempty,
        /// Names of the hosts that took part.
        hosts: Vec<String> = "Hosts",
        /// Descriptions of the checks that ran.
        checked: Vec<String> = "Checked",
        /// The most severe first.
        findings: Vec<Finding> = "Findings",
        /// The checks that were skipped, each with the reason.
        not_checked: Vec<String> = "NotChecked",
        /// The listed problems that are no faults of hosts, networks or data, such as failing services.
        other_problems: Vec<Finding> = "OtherProblems" omitempty,
        /// What an operator should know, although nothing is wrong.
        notes: Vec<Finding> = "Notes" omitempty,
    }

    /// A problem that a check found.
    pub struct Finding {
        /// `error`, `warning` or `note`. An error breaks services now. Only `Notes` has notes.
        severity: String = "Severity",
        /// The name of the check, such as `tunnels` or `clocks`.
        check: String = "Check",
        /// Names of the hosts that observed the problem; empty if it concerns a single host.
        from: Vec<String> = "From",
        /// Names of the affected hosts.
        to: Vec<String> = "To",
        problem: String = "Problem",
        remedy: String = "Remedy",
        /// The `ID` of the same problem in `GET /swarm/problems`, if that has it.
        id: String = "ID" omitempty,
    }

    /// What a user may not do with a service that it sees; an entry of the response to `GET /swarm/refusals`.
    pub struct ServiceRefusals {
        service: String = "Service",
        /// Why updates and rollbacks are refused; empty if they are not.
        change: String = "Change" omitempty,
        /// Why an exec in a task of its present spec is.
        exec: String = "Exec" omitempty,
    }

    /// What needs a person; the response to `GET /swarm/problems`.
    pub struct ProblemList {
        /// The most severe first, and at most 500 of a kind.
        problems: Vec<Problem> = "Problems",
        /// How many more there are.
        omitted: u64 = "Omitted",
    }

    /// An entry of the list of problems.
    pub struct Problem {
        /// `Kind/Subject`. It is the same while the problem lasts.
        id: String = "ID",
        /// The name of its rule, such as `host-down`. Later versions may add kinds.
        kind: String = "Kind",
        subject: String = "Subject",
        /// `error`, `warning` or `note`. With a note, nothing is wrong.
        severity: String = "Severity",
        problem: String = "Problem",
        remedy: String = "Remedy",
        stack: String = "Stack" omitempty,
        /// The service's name.
        service: String = "Service" omitempty,
        volume: String = "Volume" omitempty,
        node_id: String = "NodeID" omitempty,
        /// When it began, if that is known.
        since: Option<Timestamp> = "Since" omitempty,
    }
}

impl StarlingTunnels {
    /// What the operator of a node that has just entered its swarm must know.
    pub fn notices(&self) -> Vec<String> {
        let (port, silent) = (self.port, self.silent.join(", "));
        let mut all = vec![format!(
            "Traffic between the hosts is encrypted, and needs UDP port {port}."
        )];
        if !silent.is_empty() {
            all.push(format!("WARNING: No answer from {silent} on that port. Open it, and run 'starling swarm doctor' on a manager."));
        }
        if self.encrypted { all } else { Vec::new() }
    }
}
