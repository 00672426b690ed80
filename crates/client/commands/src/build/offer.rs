//! The files and secrets that the daemon may request during a build: only those that the user named.

use super::destination::Destination;
use super::ssh::Agent;
use buildkit::grpc::{Call, Handler};
use buildkit::proto::{BytesMessage, CredentialsResponse, Empty, HealthResponse, IdRequest};
use buildkit::transfer::{self, Selection, Source};
use buildkit::{Status, names};
use bytes::Bytes;
use notation::text::hex;
use ring::digest::{SHA256, digest};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use tokio::io::AsyncReadExt;

pub(super) const METHODS: [&str; 8] = [
    names::HEALTH,
    names::FILE_SYNC,
    names::FILE_SEND,
    names::UPLOAD,
    names::CREDENTIALS,
    names::GET_SECRET,
    names::CHECK_AGENT,
    names::FORWARD_AGENT,
];
/// The name of the directory that contains the Dockerfile.
pub(super) const DOCKERFILE: &str = "dockerfile";
/// The name of the main context, which is empty unless it is a directory.
pub(super) const CONTEXT: &str = "context";

#[derive(Default)]
pub(super) struct Offer {
    /// The context directories, with symlinks resolved.
    pub(super) directories: BTreeMap<String, PathBuf>,
    /// The Dockerfile and its ignore file, without the other files in their directory.
    pub(super) definition: BTreeMap<String, Bytes>,
    /// The archives to upload: the bytes already read from each, and the file with the rest.
    pub(super) uploads: BTreeMap<String, (Vec<u8>, File)>,
    pub(super) secrets: BTreeMap<String, Bytes>,
    pub(super) agents: BTreeMap<String, Agent>,
    /// The destinations by output number.
    pub(super) destinations: BTreeMap<String, Destination>,
    /// The directory that holds the credentials.
    pub(super) config: Option<PathBuf>,
    /// See [`Options::withheld`](super::Options::withheld).
    pub(super) withheld: BTreeSet<PathBuf>,
    /// What the daemon has asked for, of which directory.
    pub(super) asked: Mutex<Vec<(PathBuf, Selection)>>,
}

fn named<'a, T>(all: &'a BTreeMap<String, T>, what: &str, name: &str) -> Result<&'a T, Status> {
    all.get(name)
        .ok_or_else(|| Status::not_found(format!("{what} {name} not found")))
}

impl Offer {
    /// Returns the key under which the daemon caches the transferred files. The daemon does not compare contents, so
    /// the key must be unique to the directories.
    pub(super) fn shared_key(&self) -> String {
        let machine = std::fs::read("/etc/machine-id").ok();
        let identity = (machine, nix::unistd::gethostname(), nix::unistd::getuid());
        "starling:".to_owned()
            + &hex(digest(
                &SHA256,
                format!("{identity:?}{:?}", self.directories).as_bytes(),
            )
            .as_ref())
    }

    pub(super) fn handler(self: Arc<Self>) -> Handler {
        Arc::new(move |call| Box::pin(Arc::clone(&self).answer(call)))
    }

    async fn answer(self: Arc<Self>, mut call: Call) -> Result<(), Status> {
        match call.method.as_str() {
            names::HEALTH => {
                call.input.end().await?;
                call.output.send(&HealthResponse { status: 1 }).await
            }
            names::FILE_SYNC => {
                let mut selection = Selection::of(&call.metadata);
                let source = match selection.name.as_str() {
                    DOCKERFILE => Source::Files(self.definition.clone()),
                    CONTEXT if !self.directories.contains_key(CONTEXT) => {
                        Source::Files(BTreeMap::new())
                    }
                    name => {
                        let directory = named(&self.directories, "directory", name)?;
                        let inside = self
                            .withheld
                            .iter()
                            .flat_map(|it| it.strip_prefix(directory));
                        selection.withheld = inside
                            .map(|it| it.as_os_str().as_encoded_bytes().into())
                            .collect();
                        isolation::lock(&self.asked).push((directory.clone(), selection.clone()));
                        Source::Directory(File::open(directory)?.into())
                    }
                };
                transfer::send(source, selection, &call.output, &mut call.input).await
            }
            names::FILE_SEND => {
                let number = call.get(names::EXPORTER_ID).unwrap_or("0");
                named(&self.destinations, "output", number)?
                    .receive(&mut call.input)
                    .await
            }
            names::UPLOAD => {
                let name = call.get(names::URL_PATH).unwrap_or_default();
                let (head, rest) = named(&self.uploads, "archive", name.trim_start_matches('/'))?;
                let rest = tokio::fs::File::from_std(rest.try_clone()?);
                call.output
                    .copy_from(&mut head.as_slice().chain(rest))
                    .await
            }
            names::CREDENTIALS => {
                let IdRequest { id } = call.input.only().await?;
                // A credential helper may prompt the user.
                let found = isolation::plain::spawn_blocking(move || {
                    console::registry::for_build(self.config.as_deref(), &id)
                });
                let found = found.await.map_err(io::Error::from)?;
                let (username, secret) =
                    found.map_err(|error| Status::unknown(error.to_string()))?;
                call.output
                    .send(&CredentialsResponse { username, secret })
                    .await
            }
            names::GET_SECRET => {
                let IdRequest { id } = call.input.only().await?;
                let data = named(&self.secrets, "secret", &id)?.clone();
                call.output.send(&BytesMessage { data }).await
            }
            names::CHECK_AGENT => {
                let IdRequest { id } = call.input.only().await?;
                self.agent(&id)?;
                call.output.send(&Empty {}).await
            }
            names::FORWARD_AGENT => {
                let agent = self.agent(call.get(names::SSH_ID).unwrap_or_default())?;
                agent.forward(call).await
            }
            other => Err(Status::unimplemented(format!("unknown method {other}"))),
        }
    }

    fn agent(&self, id: &str) -> Result<&Agent, Status> {
        named(
            &self.agents,
            "SSH agent",
            if id.is_empty() { "default" } else { id },
        )
    }
}
