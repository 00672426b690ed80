//! Images: lists, inspection, history, removal, and the progress of long operations.

use crate::StringMap;
use crate::container::{HealthConfig, Nothing};
use crate::macros::go_json;
use crate::time::Timestamp;
use serde_json::Value;
use std::collections::BTreeMap;

go_json! {
    /// An entry of `GET /images/json`.
    pub struct Summary {
        /// -1 when it was not counted.
        containers: i64 = "Containers",
        /// Unix seconds.
        created: i64 = "Created",
        id: String = "Id",
        /// `null` when the image has none.
        labels: Option<StringMap> = "Labels",
        parent_id: String = "ParentId",
        repo_digests: Vec<String> = "RepoDigests",
        repo_tags: Vec<String> = "RepoTags",
        /// -1 when it was not counted.
        shared_size: i64 = "SharedSize",
        size: i64 = "Size",
    }

    /// An image, as returned by `GET /images/{name}/json`.
    pub struct Image {
        id: String = "Id",
        repo_tags: Vec<String> = "RepoTags",
        repo_digests: Vec<String> = "RepoDigests",
        parent: String = "Parent",
        comment: String = "Comment",
        /// RFC 3339.
        created: String = "Created" omitempty,
        /// The container that it was committed from. Before API 1.45.
        container: String = "Container" omitempty,
        docker_version: String = "DockerVersion",
        author: String = "Author",
        config: Option<ImageConfig> = "Config",
        /// A copy of `Config`. Docker dropped it in API 1.45, but docker-compose 1.29 uses the newest version and
        /// needs it.
        container_config: Option<ImageConfig> = "ContainerConfig" omitempty,
        architecture: String = "Architecture",
        variant: String = "Variant" omitempty,
        os: String = "Os",
        os_version: String = "OsVersion" omitempty,
        size: i64 = "Size",
        graph_driver: DriverData = "GraphDriver",
        root_fs: RootFs = "RootFS",
        metadata: Metadata = "Metadata",
        descriptor: Option<Descriptor> = "Descriptor" omitempty,
    }

    /// The configuration that containers inherit from an image.
    pub struct ImageConfig {
        user: String = "User" omitempty,
        exposed_ports: BTreeMap<String, Nothing> = "ExposedPorts" omitempty,
        env: Vec<String> = "Env" omitempty,
        entrypoint: Vec<String> = "Entrypoint" omitempty,
        cmd: Vec<String> = "Cmd" omitempty,
        volumes: BTreeMap<String, Nothing> = "Volumes" omitempty,
        working_dir: String = "WorkingDir" omitempty,
        labels: StringMap = "Labels" omitempty,
        stop_signal: String = "StopSignal" omitempty,
        args_escaped: bool = "ArgsEscaped" omitempty,
        healthcheck: Option<HealthConfig> = "Healthcheck" omitempty,
        on_build: Vec<String> = "OnBuild" omitempty,
        shell: Vec<String> = "Shell" omitempty,
        /// In `ContainerConfig`, the image of the container that was committed.
        image: String = "Image" omitempty,
    }

    /// The layers of an image.
    pub struct RootFs {
        kind: String = "Type" omitempty,
        /// Digests of the unpacked layers, lowest first.
        layers: Vec<String> = "Layers" omitempty,
    }

    /// Image metadata that is local to this host.
    pub struct Metadata {
        last_tag_time: Timestamp = "LastTagTime",
        /// A Starling extension: the tags that `stack deploy --build` has set, each with its stack.
        stack_tags: StringMap = "StackTags" omitempty,
    }

    /// A storage driver's name and storage locations.
    pub struct DriverData {
        data: Option<StringMap> = "Data",
        name: String = "Name",
    }

    /// An entry of `GET /images/{name}/history`.
    pub struct HistoryItem {
        comment: String = "Comment",
        /// Unix seconds.
        created: i64 = "Created",
        created_by: String = "CreatedBy",
        /// `<missing>` for layers that are not images themselves.
        id: String = "Id",
        size: i64 = "Size",
        tags: Option<Vec<String>> = "Tags",
    }

    /// An entry of the response to `DELETE /images/{name}`. One of the two fields is set.
    pub struct DeleteResponse {
        deleted: String = "Deleted" omitempty,
        untagged: String = "Untagged" omitempty,
    }

    /// The response to `POST /images/prune`.
    pub struct PruneReport {
        images_deleted: Option<Vec<DeleteResponse>> = "ImagesDeleted",
        space_reclaimed: u64 = "SpaceReclaimed",
    }

    /// An entry of `GET /images/search`.
    pub struct SearchResult {
        star_count: i64 = "star_count",
        is_official: bool = "is_official",
        name: String = "name",
        is_automated: bool = "is_automated",
        description: String = "description",
    }

    /// A manifest in a registry, as `docker manifest` stores it. A Starling extension:
    /// `GET /distribution/{name}/manifest` returns one, and `POST` on that path creates a list from several.
    pub struct RemoteManifest {
        reference: String = "Ref",
        descriptor: Descriptor = "Descriptor",
        /// The manifest's bytes in base64.
        raw: String = "Raw" omitempty,
    }

    /// A pointer into a registry or content store.
    pub struct Descriptor {
        media_type: String = "mediaType",
        digest: String = "digest",
        size: i64 = "size",
        urls: Vec<String> = "urls" omitempty,
        annotations: StringMap = "annotations" omitempty,
        platform: Option<OciPlatform> = "platform" omitempty,
        artifact_type: String = "artifactType" omitempty,
    }

    /// A platform in OCI's spelling (`amd64`, `linux`).
    pub struct OciPlatform {
        architecture: String = "architecture",
        os: String = "os",
        os_version: String = "os.version" omitempty,
        os_features: Vec<String> = "os.features" omitempty,
        variant: String = "variant" omitempty,
    }

    /// The response to `GET /distribution/{name}/json`. Docker prints `null` if the platforms are unknown.
    pub struct DistributionInspect {
        descriptor: Descriptor = "Descriptor",
        platforms: Option<Vec<OciPlatform>> = "Platforms",
        /// Only with `declared=1`. A Starling extension.
        declared: Option<Declared> = "StarlingDeclared" omitempty,
    }

    /// What an image declares with `VOLUME` and `EXPOSE`.
    pub struct Declared {
        volumes: Vec<String> = "Volumes",
        /// Such as `80/tcp`.
        ports: Vec<String> = "Ports",
    }

    /// A line of the response stream of pull, load, import and push.
    pub struct ProgressMessage {
        stream: String = "stream" omitempty,
        status: String = "status" omitempty,
        /// Docker sends `{}` where nothing is counted.
        progress_detail: Option<ProgressDetail> = "progressDetail" omitempty,
        /// A pre-rendered progress bar, for old clients.
        progress: String = "progress" omitempty,
        id: String = "id" omitempty,
        error_detail: Option<ErrorDetail> = "errorDetail" omitempty,
        error: String = "error" omitempty,
        aux: Option<Value> = "aux" omitempty,
    }

    /// The progress of an operation.
    pub struct ProgressDetail {
        /// Bytes, unless `units` says otherwise.
        current: i64 = "current" omitempty,
        total: i64 = "total" omitempty,
        /// Unix seconds.
        start: i64 = "start" omitempty,
        units: String = "units" omitempty,
    }

    /// An error in the middle of a stream, after the HTTP status has been sent.
    pub struct ErrorDetail {
        code: i64 = "code" omitempty,
        message: String = "message" omitempty,
    }
}

impl ProgressMessage {
    /// A line of human-readable text. By convention it ends with a line feed.
    pub fn text(text: impl Into<String>) -> Self {
        ProgressMessage {
            stream: text.into(),
            ..Default::default()
        }
    }

    /// A status update for `id`, which is a layer, a tag or empty.
    pub fn status(id: impl Into<String>, status: impl Into<String>) -> Self {
        ProgressMessage {
            id: id.into(),
            status: status.into(),
            ..Default::default()
        }
    }

    /// An error; nothing follows it.
    pub fn failure(message: impl Into<String>) -> Self {
        let message = message.into();
        ProgressMessage {
            error: message.clone(),
            error_detail: Some(ErrorDetail { code: 0, message }),
            ..Default::default()
        }
    }
}
