//! The only access to Docker. Its client is private to this module, which sends nothing but GET and HEAD, except to run
//! `cat` in [`Docker::read_by_exec`].

use crate::MigrateArgs;
use api_types::exec::{ExecCreateRequest, ExecCreateResponse, ExecInspect, ExecStartRequest};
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

/// One Docker daemon.
pub(crate) struct Docker {
    /// The value of `--from`.
    pub(crate) name: String,
    client: Client,
}

impl Docker {
    pub(crate) fn new(name: &str, host: Host) -> Docker {
        Docker {
            name: name.to_owned(),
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
        Error::Failed(format!("Docker at {}: {why}", self.name))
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
