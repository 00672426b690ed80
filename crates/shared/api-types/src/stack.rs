//! `/stacks`, a Starling extension: the revisions of a stack, and the writes that change all its services together.

use crate::Timestamp;
use crate::macros::go_json;
use crate::service::ServiceSpec;
use crate::stack_record::{StackRecord, StackVolumes};
use crate::starling::{Difference, DryRunPlan};
use crate::swarm_images::ImageNote;
use notation::stack_volumes::Origin;

go_json! {
    /// An entry of the response to `GET /stacks`.
    pub struct StackSummary {
        name: String = "Name",
        /// The number of its services.
        services: u64 = "Services",
        disposable: bool = "Disposable",
        /// The volumes that are deleted with it, as their nodes last reported them.
        volumes: Vec<DisposableVolume> = "Volumes" omitempty,
    }

    /// A volume that was created for a disposable stack.
    pub struct DisposableVolume {
        name: String = "Name",
        host: String = "Host",
        host_is_down: bool = "HostIsDown" omitempty,
        /// Whether its stack was removed, so that it only awaits its deletion.
        is_due: bool = "Due" omitempty,
    }

    /// The host name of a service's only replica, or of the container that `migrate` has found for it.
    pub struct StackHostName {
        /// The service's name in the swarm.
        service: String = "Service",
        name: String = "Name",
        /// The volumes that the service writes to, by their targets.
        volumes: crate::StringMap = "Volumes" omitempty,
    }

    /// The response to `GET /stacks/{name}/protection`.
    pub struct StackProtection {
        /// The host names that the stack's services have or had, the latest first.
        host_names: Vec<StackHostName> = "HostNames",
        /// Whether the swarm ties tasks to their volumes.
        has_claims: bool = "HasClaims",
        /// Whether volumes' backups have a destination.
        has_backups: bool = "HasBackups",
        /// Always set. The client of 0.7.0 needs it to keep a stack on one host.
        keeps_together: bool = "KeepsTogether" omitempty,
        /// Always set. The client of 0.7.0 needs it to use `every=auto`.
        has_auto_backups: bool = "HasAutoBackups" omitempty,
        /// The nanoseconds between the backups of the stack's volumes, if `every=auto` has stretched them.
        backups_every: i64 = "BackupsEvery" omitempty,
        /// Why; see `StretchedBy` of a volume's backups.
        backups_stretched_by: String = "BackupsStretchedBy" omitempty,
        /// The number of nodes that are not drained or paused.
        hosts: u64 = "Hosts",
        /// The median of the round trips from this manager to the other ones, in nanoseconds; 0 if none has answered.
        round_trip: i64 = "RoundTrip",
        /// How many more synchronous volumes two active nodes can both take. It is omitted with one node.
        sync_room: Option<u64> = "SyncRoom" omitempty,
        /// The volumes with the stack's prefix that have a claim, or data on some node.
        volumes: Vec<String> = "Volumes",
        /// More about the stack's volumes, and about those that the request names.
        data: Option<StackVolumes> = "Data" omitempty,
        /// Whether all nodes have 0.7.0 or later. Only a manager of 0.7.0 may leave it unset.
        keeps_records: bool = "KeepsRecords" omitempty,
        /// The record of the stack's present state, if there is one.
        record: Option<StackRecord> = "Record" omitempty,
    }

    /// The response to `GET /stacks/{name}/history`.
    pub struct StackHistory {
        /// Oldest first; empty if none was recorded.
        revisions: Vec<StackRevision> = "Revisions",
        /// The revision to which a rollback without a number returns; 0 if there is none.
        rollback_to: u64 = "RollbackTo",
        /// The IDs of the secrets and configs that these revisions need.
        kept: Vec<String> = "Kept",
        /// They stay after `stack rm`, while one of the volumes has a claim. Absent under a hold.
        settings: Option<StackSettings> = "Settings" omitempty,
        /// The names of the variables that the swarm keeps for its deploys.
        variables: Vec<String> = "Variables" omitempty,
    }

    /// The response to `GET /stacks/{name}/variables`.
    pub struct StackVariables {
        /// The values, by name.
        values: crate::StringMap = "Values",
    }

    /// The body of `POST /stacks/{name}/variables`. The variables that it does not name stay.
    pub struct StackVariablesUpdate {
        /// The values to add or replace, by name.
        set: crate::StringMap = "Set" omitempty,
        /// The names to remove. Each must exist.
        remove: Vec<String> = "Remove" omitempty,
    }

    /// What the next deploy of a stack continues.
    pub struct StackSettings {
        options: StackOptions = "Options",
        /// The named volumes that its services mount, and those that they have mounted and that still have claims.
        volumes: Vec<StackVolume> = "Volumes",
    }

    /// A volume of a stack.
    pub struct StackVolume {
        /// Its name, or the template of several names.
        name: String = "Name",
        /// If it replaces a directory of the project, that path.
        directory: Option<String> = "Directory" omitempty,
        /// If it replaces an anonymous volume, the name of that service.
        service: String = "Service" omitempty,
        /// The path of that anonymous volume.
        target: String = "Target" omitempty,
        mounts: Vec<StackMount> = "Mounts" omitempty,
    }

    /// Where a service has a volume.
    pub struct StackMount {
        service: String = "Service",
        target: String = "Target",
        subpath: String = "Subpath" omitempty,
        is_writable: bool = "Writable" omitempty,
    }

    /// The flags of `stack deploy` that a stack remembers.
    pub struct StackOptions {
        protect: Option<String> = "Protect" omitempty,
        spread: bool = "Spread" omitempty,
        backup_every: Option<String> = "BackupEvery" omitempty,
        absolute_volumes: bool = "AbsoluteVolumes" omitempty,
        traefik_routes: Option<bool> = "TraefikRoutes" omitempty,
        upload: Vec<String> = "Upload" omitempty,
        omit: Vec<String> = "Omit" omitempty,
        /// The names of each service, as `HOST:PORT,HOST:PORT/PATH`.
        https: crate::StringMap = "HTTPS" omitempty,
        /// The accepted conditions of each service, separated by commas.
        accepted: crate::StringMap = "Accepted" omitempty,
    }

    /// The services of a stack at one time.
    pub struct StackRevision {
        number: u64 = "Number",
        created_at: Timestamp = "CreatedAt",
        /// Empty for the causes `found` and `return`.
        user: String = "User" omitempty,
        /// `deploy`, `rollback`, `return` (after a failed deploy) or `found` (changed in another way).
        cause: String = "Cause",
        /// The revision to which a rollback or a return went back; 0 is a stack without services.
        restores: u64 = "Restores" omitempty,
        /// `running`, `awaiting promotion`, `succeeded`, `failed`, `returned`, `superseded` or `unpromoted`.
        outcome: String = "Outcome",
        atomic: bool = "Atomic" omitempty,
        /// Whether it is another deploy that returns after a failure, unless old code could then meet new data.
        may_return: bool = "MayReturn" omitempty,
        /// When the leader returns this atomic deploy, if it is still running.
        deadline: Option<Timestamp> = "Deadline" omitempty,
        failure: Option<StackFailure> = "Failure" omitempty,
        /// A rollback or a return has that of the revision which it restores.
        source: Option<StackSource> = "Source" omitempty,
        /// The names of the local volumes to which its services write.
        volumes: Option<Vec<String>> = "Volumes" omitempty,
        /// By name, with those that this revision removed.
        services: Vec<StackService> = "Services",
    }

    /// What a client says about the code that it deploys.
    pub struct StackSource {
        /// The Git commit.
        commit: String = "Commit" omitempty,
        /// Whether the files differed from that commit.
        dirty: bool = "Dirty" omitempty,
        /// One line of at most 150 characters.
        message: String = "Message" omitempty,
    }

    /// Why a revision failed.
    pub struct StackFailure {
        /// The name of the service.
        service: String = "Service",
        task_id: String = "TaskID" omitempty,
        message: String = "Message",
        /// Why the deploy was not returned, although it had `MayReturn`.
        obstacle: String = "Obstacle" omitempty,
    }

    /// A service in a revision, or in a rollback.
    pub struct StackService {
        name: String = "Name",
        /// `create`, `update`, `remove` or `keep`. A rollback also has `stay`, for a finished job that differs.
        action: String = "Action",
        /// The service's own revision.
        revision: u64 = "Revision" omitempty,
        image: String = "Image",
        /// The ID to which the image is pinned, if it was built or loaded on a manager.
        image_id: String = "ImageID" omitempty,
        /// The changes of an update.
        diff: Vec<Difference> = "Diff" omitempty,
        /// In a rollback or a return: the volumes and secrets that change, for the user.
        switches: Vec<String> = "Switches" omitempty,
        /// In the last revision: the newest revision of the stack whose tasks the service starts now; 0 for none.
        runs: u64 = "Runs" omitempty,
    }

    /// The body of `POST /stacks/{name}/deploy`. Services that it does not name stay as they are.
    pub struct StackDeployRequest {
        /// The number of the last revision that the client has read; 0 if there was none.
        after: u64 = "After",
        /// The services to create or update.
        services: Vec<StackServiceWrite> = "Services",
        /// The names of the services to remove, if possible only once the revision has succeeded.
        remove: Vec<String> = "Remove" omitempty,
        /// The names of the services that have left the files, and stay. No other may begin to write to their protected volumes.
        orphans: Vec<String> = "Orphans" omitempty,
        /// Whether the leader returns the stack if a service fails, or after the timeout.
        atomic: bool = "Atomic" omitempty,
        /// Without `Atomic`: whether it returns the stack if a service fails before a migration or a changed task with data has
        /// started. A first deploy and a hold ignore it.
        may_return: bool = "MayReturn" omitempty,
        /// With `Atomic`, in nanoseconds, from 1 second to 24 hours; 0 is 10 minutes.
        timeout: i64 = "Timeout" omitempty,
        source: Option<StackSource> = "Source" omitempty,
        /// For a protected stack.
        record: Option<StackRecord> = "Record" omitempty,
    }

    /// A service that a deploy creates or updates.
    pub struct StackServiceWrite {
        spec: ServiceSpec = "Spec",
        /// The version that the client has read; 0 creates the service.
        version: u64 = "Version" omitempty,
        /// As the header `X-Registry-Auth`. If it is empty, the stored credentials stay.
        registry_auth: String = "RegistryAuth" omitempty,
        /// The ID of the image that this deploy has built on the manager, whatever its name means by now, or of one
        /// to which a service of the caller is pinned.
        built_image: String = "BuiltImage" omitempty,
        /// In a dry run: the service counts as written only if it gets another image, or, unless it is a job, other credentials.
        if_changed: bool = "IfChanged" omitempty,
    }

    /// The response to a deploy.
    pub struct StackDeployResponse {
        /// The new revision, or the last one if the deploy has changed nothing.
        revision: u64 = "Revision",
        /// In the order of the request. A dry run lists none while the leader runs 0.7.0.
        services: Vec<StackServiceWritten> = "Services",
        /// Those about the services that the request leaves unchanged; in a dry run, those about several services.
        warnings: Vec<String> = "Warnings" omitempty,
        /// In a dry run, why the stack would not have output commit, or an empty text.
        open_exit: Option<String> = "OpenExit" omitempty,
        /// In a dry run, why the stack is too large for a revision. The plans are then those of writing each service alone.
        unrecorded: Option<String> = "Unrecorded" omitempty,
        /// Only with `whatIf`: the effects of losing a host that the deploy adds or worsens.
        worse: Option<crate::what_if::WhatIf> = "Worse" omitempty,
    }

    /// A service that a deploy has created or updated.
    pub struct StackServiceWritten {
        name: String = "Name",
        id: String = "ID",
        /// They include the message of the note.
        warnings: Vec<String> = "Warnings" omitempty,
        image_note: Option<ImageNote> = "ImageNote" omitempty,
        /// In a dry run, the effects on its tasks.
        plan: Option<DryRunPlan> = "Plan" omitempty,
    }

    /// The response to a rollback and to its dry run.
    pub struct StackRollbackResponse {
        /// The new revision; 0 in a dry run.
        revision: u64 = "Revision",
        /// The revision that it returns to.
        to: u64 = "To",
        /// Confirms `codeOnly`, as the client of 0.7.0 demands.
        code_only: bool = "CodeOnly" omitempty,
        services: Vec<StackService> = "Services",
        /// What does not go back, for the user.
        notes: Vec<String> = "Notes",
        /// In a dry run, the effects on tasks.
        plan: Option<DryRunPlan> = "Plan" omitempty,
    }

    /// The response to a promotion and to its dry run.
    pub struct StackPromoteResponse {
        /// The names of the services that have canaries.
        services: Vec<String> = "Services",
        /// In a dry run, the effects on tasks.
        plan: Option<DryRunPlan> = "Plan" omitempty,
    }
}

impl StackVolume {
    /// What it stands for in the Compose files.
    pub fn origin(&self) -> Origin {
        match &self.directory {
            Some(path) => Origin::Directory(path.clone()),
            None if self.service.is_empty() => Origin::Named,
            None => Origin::Anonymous {
                service: self.service.clone(),
                target: self.target.clone(),
            },
        }
    }
}

impl From<notation::stack_options::StackOptions> for StackOptions {
    fn from(it: notation::stack_options::StackOptions) -> Self {
        Self {
            protect: it.protect,
            spread: it.spread,
            backup_every: it.backup_every,
            absolute_volumes: it.absolute_volumes,
            traefik_routes: it.traefik_routes,
            upload: it.upload,
            omit: it.omit,
            https: it.https,
            accepted: it.accepted,
        }
    }
}

impl From<StackOptions> for notation::stack_options::StackOptions {
    fn from(it: StackOptions) -> Self {
        Self {
            protect: it.protect,
            spread: it.spread,
            backup_every: it.backup_every,
            absolute_volumes: it.absolute_volumes,
            traefik_routes: it.traefik_routes,
            upload: it.upload,
            omit: it.omit,
            https: it.https,
            accepted: it.accepted,
        }
    }
}
