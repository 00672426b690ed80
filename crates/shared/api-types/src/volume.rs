//! Volumes of a host.

use crate::StringMap;
use crate::macros::go_json;
use crate::starling::StarlingVolumeList;
use crate::volume_backup::State;
use std::collections::BTreeMap;

go_json! {
    /// A volume, as returned by `GET /volumes/{name}`. Docker prints `null` for unset maps.
    pub struct Volume {
        /// RFC 3339; empty for old volumes.
        created_at: String = "CreatedAt" omitempty,
        driver: String = "Driver",
        labels: Option<StringMap> = "Labels",
        mountpoint: String = "Mountpoint",
        name: String = "Name",
        options: Option<StringMap> = "Options",
        /// `local` or `global`.
        scope: String = "Scope",
        usage_data: Option<VolumeUsage> = "UsageData" omitempty,
    }

    /// A volume's usage, if it was requested.
    pub struct VolumeUsage {
        /// The number of containers that use the volume; -1 if not counted.
        ref_count: i64 = "RefCount",
        /// Bytes; -1 when it was not measured.
        size: i64 = "Size",
    }

    /// The response to `GET /volumes`.
    pub struct VolumeList {
        volumes: Option<Vec<Volume>> = "Volumes",
        warnings: Option<Vec<String>> = "Warnings",
        starling: Option<StarlingVolumeList> = "Starling" omitempty,
        /// The backups of this host's volumes, by name. Present with `claims=1` if a destination is set. A Starling extension.
        backups: Option<BTreeMap<String, State>> = "StarlingBackups" omitempty,
    }

    /// Body of `POST /volumes/create`.
    pub struct VolumeCreateRequest {
        driver: String = "Driver" omitempty,
        driver_opts: StringMap = "DriverOpts" omitempty,
        labels: StringMap = "Labels" omitempty,
        name: String = "Name" omitempty,
    }

    /// The response to `POST /volumes/prune`.
    pub struct VolumePruneResponse {
        volumes_deleted: Option<Vec<String>> = "VolumesDeleted",
        /// Bytes.
        space_reclaimed: u64 = "SpaceReclaimed",
        /// One sentence for each volume that was kept for the swarm. A Starling extension.
        warnings: Vec<String> = "Warnings" omitempty,
    }
}
