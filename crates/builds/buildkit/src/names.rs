//! The names of methods, with their request and response types, and the names of headers.

/// `SolveRequest`; `SolveResponse`.
pub const SOLVE: &str = "/moby.buildkit.v1.Control/Solve";
/// `StatusRequest`; many `StatusResponse`.
pub const STATUS: &str = "/moby.buildkit.v1.Control/Status";
/// `Empty`; `ListWorkersResponse`.
pub const LIST_WORKERS: &str = "/moby.buildkit.v1.Control/ListWorkers";
/// `Empty`; `InfoResponse`.
pub const INFO: &str = "/moby.buildkit.v1.Control/Info";
/// `DiskUsageRequest`; `DiskUsageResponse`.
pub const DISK_USAGE: &str = "/moby.buildkit.v1.Control/DiskUsage";
/// `PruneRequest`; many `UsageRecord`.
pub const PRUNE: &str = "/moby.buildkit.v1.Control/Prune";
/// `BytesMessage`s both ways, which carry the same data as the connection of `POST /session`.
pub const SESSION: &str = "/moby.buildkit.v1.Control/Session";
/// `Empty`; `PongResponse`.
pub const BRIDGE_PING: &str = "/moby.buildkit.v1.frontend.LLBBridge/Ping";
/// `BridgeSolveRequest`; `BridgeSolveResponse`.
pub const BRIDGE_SOLVE: &str = "/moby.buildkit.v1.frontend.LLBBridge/Solve";
/// `EvaluateRequest`; `Empty`.
pub const BRIDGE_EVALUATE: &str = "/moby.buildkit.v1.frontend.LLBBridge/Evaluate";
/// `ReturnRequest`; `Empty`.
pub const BRIDGE_RETURN: &str = "/moby.buildkit.v1.frontend.LLBBridge/Return";
/// `StatFileRequest`; always an error.
pub const BRIDGE_STAT_FILE: &str = "/moby.buildkit.v1.frontend.LLBBridge/StatFile";
/// `Empty`; `PolicyResponse`.
pub const CHECK_POLICY: &str =
    "/moby.buildkit.v1.sourcepolicy.policysession.PolicyVerifier/CheckPolicy";
/// `Empty`; `HealthResponse`.
pub const HEALTH: &str = "/grpc.health.v1.Health/Check";
/// `Packet`s both ways: the client sends a directory.
pub const FILE_SYNC: &str = "/moby.filesync.v1.FileSync/DiffCopy";
/// The daemon sends an output: `Packet`s both ways for a directory, many `BytesMessage` for a file.
pub const FILE_SEND: &str = "/moby.filesync.v1.FileSend/DiffCopy";
/// `IdRequest`; `CredentialsResponse`.
pub const CREDENTIALS: &str = "/moby.filesync.v1.Auth/Credentials";
/// `IdRequest`; `BytesMessage`.
pub const GET_SECRET: &str = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
/// `IdRequest`; `Empty`.
pub const CHECK_AGENT: &str = "/moby.sshforward.v1.SSH/CheckAgent";
/// `BytesMessage`s both ways.
pub const FORWARD_AGENT: &str = "/moby.sshforward.v1.SSH/ForwardAgent";
/// Nothing; many `BytesMessage`.
pub const UPLOAD: &str = "/moby.upload.v1.Upload/Pull";
/// Metadata of the bridge: the build's ID.
pub const BUILD_ID: &str = "buildkit-controlapi-buildid";
/// Metadata of [`FILE_SEND`]: the output's index.
pub const EXPORTER_ID: &str = "buildkit-attachable-exporter-id";
/// Metadata of [`FORWARD_AGENT`]: the agent's ID.
pub const SSH_ID: &str = "buildkit.ssh.id";
/// Metadata of [`UPLOAD`]: `/` and what follows [`UPLOAD_URL`].
pub const URL_PATH: &str = "urlpath";
/// The URL prefix of a context that the session provides.
pub const UPLOAD_URL: &str = "http://buildkit-session/";
/// Header of `POST /session`: the ID by which builds refer to the session.
pub const SESSION_ID: &str = "x-docker-expose-session-uuid";
/// Header of `POST /session`: a key that is identical for builds of the same directory.
pub const SESSION_KEY: &str = "x-docker-expose-session-sharedkey";
/// Header of `POST /session`, once for each method that is offered.
pub const SESSION_METHOD: &str = "x-docker-expose-session-grpc-method";
/// An attribute of the frontend, and a Starling extension: the stack whose deploy the build is part of.
pub const STACK: &str = "starling.stack";
/// The type of the error detail that contains the Dockerfile and the affected lines.
pub const SOURCE_DETAIL: &str = "github.com/moby/buildkit/errdefs.Source+json";
