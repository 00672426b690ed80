//! What a revision of a protected stack records beyond its services' specs. Managers store it, and only clients
//! interpret it. It is a stored format, so fields are only added.

use crate::macros::go_json;
use std::collections::BTreeMap;

/// The origin of a file that the project's repository tracks.
pub const TRACKED: &str = "tracked";
/// The origin of another file of a checkout.
pub const UNTRACKED: &str = "untracked";
/// The origin of a variable that a tracked file has only with changes that are not committed.
pub const MODIFIED: &str = "modified";
/// The origin of a variable that the swarm keeps.
pub const SWARM: &str = "swarm";

go_json! {
    /// What a deploy had. Paths are relative to the project's directory, as in `./data`.
    pub struct StackRecord {
        /// The project's directory, relative to the top of its repository; empty without Git.
        directory: String = "Directory" omitempty,
        /// The files that have set the variables of the Compose files, in order.
        variable_files: Vec<String> = "VariableFiles" omitempty,
        /// The Compose files, in order.
        files: Vec<RecordedFile> = "Files" omitempty,
        /// Whether flags have named those, so that the next deploy reads them without flags.
        names_files: bool = "NamesFiles" omitempty,
        /// The values of `--env-file` that are in the checkout.
        env_files: Vec<String> = "EnvFiles" omitempty,
        /// The values of `--profile`.
        profiles: Vec<String> = "Profiles" omitempty,
        /// The images that deploys have built, by the keys of their services.
        builds: BTreeMap<String, RecordedBuild> = "Builds" omitempty,
        /// The digests of the sources that were rolled back.
        rejected_builds: Vec<String> = "RejectedBuilds" omitempty,
        /// Digests of the rows and sentences of advice that applied. A later deploy prints only others.
        advice: Vec<String> = "Advice" omitempty,
        /// The variables that were set, and had an effect.
        variables: Vec<RecordedVariable> = "Variables" omitempty,
        uploads: Vec<RecordedUpload> = "Uploads" omitempty,
        /// The named volumes of the services in the files.
        mounts: Vec<RecordedMount> = "Mounts" omitempty,
        /// The unused volumes whose data was carried to another one, and is out of date since.
        superseded: Vec<String> = "Superseded" omitempty,
    }

    /// The last build of a service's image.
    pub struct RecordedBuild {
        /// A digest of its sources; empty if they were not committed.
        sources: String = "Sources" omitempty,
        /// The ID of the image.
        image: String = "Image" omitempty,
        /// Whether its sources were outside of Git.
        is_unversioned: bool = "Unversioned" omitempty,
        /// A digest of each file or directory that it took although Git ignores it.
        ignored: BTreeMap<String, String> = "Ignored" omitempty,
    }

    /// A file of the checkout.
    pub struct RecordedFile {
        /// In an upload, it is relative to the source, and an empty directory ends with `/`.
        path: String = "Path",
        /// `tracked` or `untracked`; empty without Git.
        origin: String = "Origin" omitempty,
        /// In an upload, the beginning of the content's SHA-256.
        digest: String = "Digest" omitempty,
        mode: u32 = "Mode" omitempty,
    }

    /// A variable's name, and where a spec has its value.
    pub struct RecordedVariable {
        name: String = "Name",
        /// The file that has set it; empty for the client's environment.
        file: String = "File" omitempty,
        /// The origin of that file, `modified`, or `swarm`.
        origin: String = "Origin" omitempty,
        /// Whether the file is a service's `env_file`.
        is_env_file: bool = "EnvFile" omitempty,
        /// The service whose spec has the value; empty if none has it verbatim.
        service: String = "Service" omitempty,
        /// The text of that spec, such as `Env.DATABASE_URL`.
        field: String = "Field" omitempty,
        /// The bytes of that text before the value.
        before: u64 = "Before" omitempty,
        /// Those after it.
        after: u64 = "After" omitempty,
        /// A checksum of those bytes, which tells whether the service still has that text.
        around: u64 = "Around" omitempty,
        is_empty: bool = "Empty" omitempty,
        /// Whether a tracked template beside the file, such as `.env.example`, has another value.
        differs_from_template: bool = "NotTemplate" omitempty,
    }

    /// The source of a bind whose files were uploaded.
    pub struct RecordedUpload {
        source: String = "Source",
        /// The version of the secret that has the files.
        secret: String = "Secret" omitempty,
        /// Where the source leads, if that is outside of the project.
        outside: String = "Outside" omitempty,
        files: Vec<RecordedFile> = "Files" omitempty,
        /// Whether files are left out of the list, to keep the record within its limit.
        is_partial: bool = "Partial" omitempty,
        /// How many those are.
        unlisted: u64 = "Unlisted" omitempty,
        /// Whether the leader has added files of an earlier version, so that no client has the same archive.
        is_merged: bool = "Merged" omitempty,
        /// In a directory of data, the first files that were not uploaded.
        left: Vec<String> = "Left" omitempty,
    }

    /// A part of a volume in a service.
    pub struct RecordedMount {
        service: String = "Service",
        target: String = "Target",
        volume: String = "Volume",
        subpath: String = "Subpath" omitempty,
    }

    /// What the swarm knows about the volumes of a stack.
    pub struct StackVolumes {
        /// The host name of each volume that has data or a claim, and that is the stack's or was asked for. It is empty
        /// if no claim tells.
        hosts: BTreeMap<String, String> = "Hosts",
        /// Those among them that are the stack's, by label or else by name, and that may have files.
        own: Vec<String> = "Own",
        /// The volumes that were asked for, and that no node has.
        missing: Vec<String> = "Missing",
        /// Those of `Hosts` that have files on several nodes, and no claim.
        split: Vec<String> = "Split" omitempty,
    }
}
