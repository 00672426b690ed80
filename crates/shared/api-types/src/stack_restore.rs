//! `/stacks/{name}/restore` and `/copy`, a Starling extension.

use crate::macros::go_json;
use crate::{StringMap, Timestamp};

go_json! {
    /// The body of `POST /stacks/{name}/restore`.
    pub struct StackRestoreRequest {
        /// The time for which the backups were chosen.
        at: Timestamp = "At",
        /// The full ID of a backup for each volume.
        backups: StringMap = "Backups",
    }

    /// A restore of a stack's volumes.
    pub struct StackRestore {
        /// The stack that has it.
        stack: String = "Stack" omitempty,
        /// From 1. An undo is a restore of its own.
        number: u64 = "Number",
        /// Who began it.
        user: String = "User" omitempty,
        /// The time to which it goes back; absent in an undo.
        at: Option<Timestamp> = "At" omitempty,
        /// `copying`, `stopping`, `switching`, `succeeded` or `failed`.
        phase: String = "Phase",
        /// When it entered that phase.
        since: Timestamp = "Since",
        /// Why it waits, or why it has failed.
        obstacle: String = "Obstacle" omitempty,
        /// Whether it is to be undone before its end.
        is_cancelled: bool = "Cancelled" omitempty,
        /// Whether some volumes may have their new data, and others not.
        may_be_mixed: bool = "MayBeMixed" omitempty,
        /// What the operator must know about its switches.
        warnings: Vec<String> = "Warnings" omitempty,
        volumes: Vec<StackRestoreVolume> = "Volumes",
        /// The services that it has stopped. Its end starts them.
        stopped: Vec<String> = "Stopped",
    }

    /// A volume of a restore.
    pub struct StackRestoreVolume {
        name: String = "Name",
        /// The bytes that were copied, of `Total`.
        bytes: u64 = "Bytes",
        total: u64 = "Total",
        is_copied: bool = "Copied",
        is_switched: bool = "Switched",
        /// After `volume use`, the new name of the volume that had the name on the copy's host.
        retired: String = "Retired" omitempty,
    }

    /// The body of `POST /stacks/{name}/copy`.
    pub struct StackCopyRequest {
        /// The name of the new stack.
        name: String = "Name",
        /// The revision whose services it gets; 0 for the present ones.
        revision: u64 = "Revision" omitempty,
        /// The ID of an internal overlay network, which is its only one.
        network: String = "Network",
        /// The volume that takes the place of each one. Those that are not named become anonymous.
        volumes: StringMap = "Volumes",
    }

    /// The response to `POST /stacks/{name}/copy`.
    pub struct StackCopy {
        services: Vec<String> = "Services",
        /// What it lacks of the original.
        notes: Vec<String> = "Notes",
    }
}
