//! Copies one volume, verifies it, and records its checksum.
//!
//! The checksums are the labels of a config. They tell a later run which side has changed since. One is recorded only after
//! its copy is verified, and without it that run replaces nothing.

use super::Run;
use super::holes;
use super::layout::{Data, Origin, service_of};
use super::old::Starts;
use crate::copy::stream::{Reader, Relay, collect, contents, converted, hash};
use crate::decide::archive::Contents;
use crate::report::Level;
use api_types::StringMap;
use api_types::secret_or_config::{Config, ConfigSpec};
use api_types::starling::VolumeImported;
use api_types::swarm::Node;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use client::{Error, Result, escape};
use futures_util::{StreamExt, TryStreamExt, stream};
use notation::mounts::{MIGRATED_HOST_NAME, migration_record};
use std::io;
use tokio::sync::mpsc;
use tokio_util::io::{ReaderStream, StreamReader};

/// The bytes that are sent and hashed at a time: enough to amortize the switch between threads.
const CHUNK_BYTES: usize = 256 << 10;
/// The chunks that wait for the checksum, which lets it work while others are sent.
const QUEUED_CHUNKS: usize = 16;

/// The start of the record's label that has the source of a volume on the old host, as `docker run -v` takes it. The
/// guide for the return to Docker reads it.
const SOURCE: &str = "from:";

/// Returns two readers of the same bytes. The second ends when the first is dropped.
fn duplicate(reader: Reader) -> (Reader, Reader) {
    let (sender, mut receiver) = mpsc::channel::<Bytes>(QUEUED_CHUNKS);
    let first = ReaderStream::with_capacity(reader, CHUNK_BYTES).and_then(move |chunk| {
        let sender = sender.clone();
        async move {
            // A second reader that has left reports why itself.
            let _ = sender.send(chunk.clone()).await;
            Ok(chunk)
        }
    });
    let second = stream::poll_fn(move |context| receiver.poll_recv(context));
    (
        Box::new(StreamReader::new(Box::pin(first))),
        Box::new(StreamReader::new(second.map(Ok::<_, io::Error>))),
    )
}

impl Run<'_> {
    fn record_name(&self) -> String {
        migration_record(&self.old.project.name)
    }

    /// The checksum of the last copy that an earlier run has verified.
    pub(super) fn copied(&self, volume: &str) -> Option<&str> {
        let (name, mut configs) = (self.record_name(), self.target.configs.iter());
        let record = configs.find(|it| it.spec.name == name)?;
        record.spec.labels.get(volume).map(String::as_str)
    }

    pub(super) async fn record_copy(&self, data: &Data, checksum: String) -> Result<()> {
        let (Origin::Volume(source) | Origin::Path(source)) = data.origin.clone();
        let (volume, key) = (data.name.clone(), format!("{SOURCE}{}", data.name));
        self.record([(volume, checksum), (key, source)].into())
            .await
    }

    async fn record(&self, mut labels: StringMap) -> Result<()> {
        let (client, name) = (&self.session.client, self.record_name());
        let path = format!("/configs/{}", escape(&name));
        match client.get::<Config>(&path, &[]).await {
            Err(error) if error.is_not_found() => {
                let text = "Its labels are the checksums and the sources of the volumes that were migrated, and the host names of their containers.\n";
                // The stack's deployers need the host names.
                labels.insert("starling.shared-with".into(), self.old.project.name.clone());
                let spec = ConfigSpec {
                    name,
                    labels,
                    data: BASE64_STANDARD.encode(text),
                    templating: None,
                };
                client.post("/configs/create", &[], Some(&spec)).await?;
            }
            config => {
                let Config {
                    mut spec, version, ..
                } = config?;
                spec.labels.extend(labels);
                let (path, version) = (format!("{path}/update"), version.index.to_string());
                (client.post(&path, &[("version", &version)], Some(&spec))).await?;
            }
        }
        Ok(())
    }

    /// Records the host name of each service's only container that may have stored data under it. The deploy keeps it.
    pub(super) async fn record_host_names(&self) -> Result<()> {
        let project = &self.old.project;
        for container in &project.containers {
            let service = service_of(container);
            let replicas = project
                .containers
                .iter()
                .filter(|it| service_of(it) == service);
            if replicas.count() > 1 || !container.mounts.iter().any(|it| it.rw) {
                continue;
            }
            let details = self.old.inspect(&container.id).await?;
            let name = details.and_then(|it| it.config).map(|it| it.hostname);
            let service = compose::stack::service_name(&project.name, service);
            let key = format!("{MIGRATED_HOST_NAME}{service}");
            if let Some(name) =
                name.filter(|it| !it.is_empty() && self.copied(&key) != Some(it.as_str()))
            {
                self.record([(key, name)].into()).await?;
            }
        }
        Ok(())
    }

    /// The volume's files on a node, if it is there.
    pub(super) async fn ours(&mut self, data: &Data, node: &Node) -> Result<Option<Contents>> {
        let path = format!("/volumes/{}/export", escape(&data.name));
        let query = [("node", node.id.as_str()), ("noClaim", "1"), ("live", "1")];
        let archive = self.session.client.stream(http::Method::GET, &path, &query);
        let archive = match archive.await {
            Err(error) if error.is_not_found() => return Ok(None),
            archive => archive?,
        };
        let object = format!("volume {}", data.name);
        (contents(&mut self.session.console, &object, archive).await).map(Some)
    }

    /// The checksum of the files on the old host.
    pub(super) async fn theirs(&mut self, data: &Data) -> Result<String> {
        let archive = self.old.archive(&data.origin, ".").await?;
        let object = format!("volume {}", data.name);
        let contents = contents(&mut self.session.console, &object, archive).await?;
        Ok(contents.checksum())
    }

    /// Returns the size as text.
    pub(super) async fn transfer(
        &mut self,
        data: &Data,
        node: &Node,
        replaces: bool,
        starts: &Starts,
    ) -> Result<String> {
        let (name, object) = (&data.name, format!("volume {}", data.name));
        let holes = self.holes(data).await;
        let labels = data.labels.iter();
        let mut labels = Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}")));
        labels.push(format!("{}=true", notation::mounts::MIGRATED_LABEL));
        let mut query = vec![("node", node.id.as_str())];
        query.extend(replaces.then_some(("force", "1")));
        query.extend(labels.iter().map(|label| ("label", label.as_str())));
        let (client, path) = (
            &self.session.client,
            format!("/volumes/{}/import", escape(name)),
        );
        let relay = Relay {
            console: &mut self.session.console,
            title: format!("{object}: copying"),
            from: self.old.archive(&data.origin, ".").await?,
        };
        let send = async |reader: Reader| {
            let (sent, hashed) = duplicate(reader);
            let upload = async |tar| collect(client.upload(&path, &query, tar).await?).await;
            let upload = async {
                if holes.is_empty() {
                    return upload(sent).await;
                }
                let (sent, work) =
                    converted(sent, move |from, to| holes::restore(from, &holes, to));
                match tokio::join!(upload(sent), work) {
                    (_, Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
                        Err(Error::file("cannot keep the holes of its files")(error))
                    }
                    (answer, _) => answer,
                }
            };
            // If the import fails, its error is the cause of the other.
            let (answer, theirs) = tokio::join!(upload, hash(hashed));
            Ok((answer?, theirs?))
        };
        let confirm = self
            .old
            .confirm_no_writer(std::slice::from_ref(&data), starts);
        let ((answer, theirs), size) = relay.to(send, confirm).await?;
        let answer: VolumeImported = api_types::from_json(&answer).map_err(|error| {
            let (path, why) = (path.clone(), error.to_string());
            Error::Answer { path, why }
        })?;
        for warning in answer.warnings {
            self.report.add(Level::Note, &object, warning);
        }
        let ours = self.ours(data, node).await?.unwrap_or_default();
        if let Some(path) = ours.first_difference(&theirs) {
            return Err(Error::Failed(format!(
                "its copy differs from the original at ./{path}; the next run needs --overwrite {name}"
            )));
        }
        let listed = self.confirm_all_listed(data, &theirs).await;
        listed
            .map_err(|it| Error::Failed(format!("{it}; the next run needs --overwrite {name}")))?;
        self.record_copy(data, theirs.checksum()).await?;
        Ok(size)
    }
}
