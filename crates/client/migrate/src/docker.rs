//! The only access to the daemons of `--from`. Their client is private to this module. For a swarm, it sends nothing but GET and
//! HEAD, except to run `cat` in [`Docker::read_by_exec`]. The methods that change containers are only for a Compose project.

use crate::MigrateArgs;
use api_types::container::CreateResponse;
use api_types::exec::{ExecCreateRequest, ExecCreateResponse, ExecInspect, ExecStartRequest};
use api_types::files::{PATH_STAT_HEADER, PathStat};
use api_types::image::Image;
use client::{Client, Download, Error, FrameDecoder, Host, Query, Result, Stream, escape};
use serde::de::DeserializeOwned;
use tokio::io::AsyncReadExt;

/// The most output that is read from `cat`: twice Docker's largest secret.
const MAX_OUTPUT_BYTES: u64 = 2 << 20;

/// Proof that the user has allowed processes to be started in Docker's containers.
pub(crate) struct ExecAllowed(());

impl ExecAllowed {
    pub(crate) fn by(args: &MigrateArgs) -> Option<ExecAllowed> {
        (args.secrets_from_tasks && !args.check).then_some(ExecAllowed(()))
    }
}

/// One Docker daemon, or one of Starling that has a Compose project.
pub(crate) struct Docker {
    /// The value of `--from`.
    pub(crate) name: String,
    pub(crate) is_starling: bool,
    client: Client,
}

impl Docker {
    pub(crate) fn new(name: &str, host: Host) -> Docker {
        Docker {
            name: name.to_owned(),
            is_starling: false,
            client: Client::new(host, None),
        }
    }

    /// The client's messages are about Starling's daemon, so they are reworded.
    pub(crate) fn failed(&self, error: Error) -> Error {
        let why = match error {
            Error::Connect { source, .. } => format!("cannot connect: {source}"),
            Error::Permission { .. } => "permission denied: run the command as root, or as a member of the group that owns the socket".into(),
            Error::Api { message, .. } => message,
            error => error.to_string(),
        };
        let program = if self.is_starling {
            "Starling"
        } else {
            "Docker"
        };
        Error::Failed(format!("{program} at {}: {why}", self.name))
    }

    pub(crate) fn address(&self) -> String {
        self.client.host().to_string()
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str, query: Query<'_>) -> Result<T> {
        let answer = self.client.get(path, query).await;
        answer.map_err(|error| self.failed(error))
    }

    /// Returns `None` if the object does not exist.
    pub(crate) async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>> {
        match self.client.get(path, &[]).await {
            Err(error) if error.is_not_found() => Ok(None),
            answer => answer.map(Some).map_err(|error| self.failed(error)),
        }
    }

    pub(crate) async fn download(&self, path: &str, query: Query<'_>) -> Result<Download> {
        let answer = self.client.stream(http::Method::GET, path, query).await;
        answer.map_err(|error| self.failed(error))
    }

    pub(crate) async fn image(&self, name: &str) -> Result<Option<Image>> {
        self.find(&format!("/images/{}/json", escape(name))).await
    }

    /// Asks a container's archive `route` about a path.
    pub(crate) async fn stat(&self, route: &str, path: &str) -> Result<PathStat> {
        let stat = self.stat_if_any(route, path).await?;
        stat.ok_or_else(|| self.failed(Error::Failed(format!("{path} does not exist"))))
    }

    /// Like [`Docker::stat`], for a path that may be gone.
    pub(crate) async fn stat_if_any(&self, route: &str, path: &str) -> Result<Option<PathStat>> {
        let headers = match self.client.head(route, &[("path", path)]).await {
            Err(Error::Api { status: 404, .. }) => return Ok(None),
            headers => headers.map_err(|error| self.failed(error))?,
        };
        let stat = commands::layer::stat_in(&headers);
        let why = || format!("the header {PATH_STAT_HEADER} is missing or invalid");
        stat.map(Some)
            .ok_or_else(|| self.failed(Error::Failed(why())))
    }

    /// Whether the daemon can tell if a path exists, which it cannot in a directory that is closed to it.
    pub(crate) async fn can_look_up(&self, route: &str, path: &str) -> Result<bool> {
        match self.client.head(route, &[("path", path)]).await {
            Ok(_) | Err(Error::Api { status: 404, .. }) => Ok(true),
            Err(Error::Api { .. }) => Ok(false),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// Returns the container's ID.
    pub(crate) async fn create_container(&self, request: &serde_json::Value) -> Result<String> {
        let created = self
            .client
            .post_json("/containers/create", &[], Some(request));
        let created: CreateResponse = created.await.map_err(|error| self.failed(error))?;
        Ok(created.id)
    }

    /// Also removes the volumes that its image has declared, but none that its request has named.
    pub(crate) async fn remove_container(&self, id: &str) -> Result<()> {
        let path = format!("/containers/{}", escape(id));
        let removed = self
            .client
            .delete(&path, &[("v", "1"), ("force", "1")])
            .await;
        removed.map(drop).map_err(|error| self.failed(error))
    }

    /// `action` is `start` or `stop`.
    pub(crate) async fn start_or_stop(&self, container: &str, action: &str) -> Result<()> {
        let path = format!("/containers/{}/{action}", escape(container));
        let done = self.client.post_action(&path, &[]).await;
        done.map_err(|error| self.failed(error))
    }

    /// Waits for a container's end. Returns its standard output if it has failed.
    pub(crate) async fn output_of_failure(&self, container: &str) -> Result<Option<Vec<u8>>> {
        let path = format!("/containers/{}", escape(container));
        let output = async {
            let wait = format!("{path}/wait");
            let ended: serde_json::Value = self.client.post_json(&wait, &[], None::<&()>).await?;
            if ended["StatusCode"] == 0 {
                return Ok(None);
            }
            let logs = format!("{path}/logs");
            let output = self.client.get_bytes(&logs, &[("stdout", "1")]).await?;
            let frames = FrameDecoder::default().push(&output)?.into_iter();
            Ok(Some(frames.flat_map(|frame| frame.bytes).collect()))
        };
        output.await.map_err(|error| self.failed(error))
    }

    /// Keeps a reboot from starting a stopped container.
    pub(crate) async fn stay_stopped(&self, container: &str) -> Result<()> {
        let path = format!("/containers/{}/update", escape(container));
        let body = serde_json::json!({"RestartPolicy": {"Name": "unless-stopped"}});
        let done = self.client.post(&path, &[], Some(&body)).await;
        done.map(drop).map_err(|error| self.failed(error))
    }

    /// Reads a file of a running container. The archive route shows a secret as an empty file.
    pub(crate) async fn read_by_exec(
        &self,
        _: &ExecAllowed,
        container: &str,
        file: &str,
    ) -> Result<Vec<u8>> {
        let content = self.cat(container, file).await;
        content.map_err(|error| self.failed(error))
    }

    async fn cat(&self, container: &str, file: &str) -> Result<Vec<u8>> {
        let request = ExecCreateRequest {
            user: "0".into(),
            attach_stdout: true,
            cmd: vec!["cat".into(), file.into()],
            ..ExecCreateRequest::default()
        };
        let path = format!("/containers/{}/exec", escape(container));
        let exec: ExecCreateResponse = self.client.post_json(&path, &[], Some(&request)).await?;
        let path = format!("/exec/{}", escape(&exec.id));
        let (start, request) = (format!("{path}/start"), ExecStartRequest::default());
        let connection = self.client.hijack(&start, &[], Some(&request)).await?;
        let mut output = Vec::new();
        let read = connection
            .take(MAX_OUTPUT_BYTES)
            .read_to_end(&mut output)
            .await;
        read.map_err(|error| Error::Transport(error.to_string()))?;
        let mut decoder = FrameDecoder::default();
        let frames = decoder.push(&output)?;
        let ended: ExecInspect = self.client.get(&format!("{path}/json"), &[]).await?;
        // The output is never quoted, because it may be the secret.
        if ended.running || ended.exit_code != Some(0) || decoder.has_partial_frame() {
            return Err(Error::Failed(format!(
                "'cat {file}' failed in container {container:.12}; its image may lack that program"
            )));
        }
        let frames = frames.into_iter().filter(|it| it.stream == Stream::Out);
        Ok(frames.flat_map(|frame| frame.bytes).collect())
    }
}
