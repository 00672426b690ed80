//! Copies a volume from the archive route of a Docker container into `volume import`.

use super::Run;
use super::stream::{Reader, Relay, collect, contents};
use crate::decide::archive::Contents;
use crate::decide::volumes::{Transfer, Verdict, kept, removed_writer, verdict, writer_since};
use crate::report::Level;
use crate::survey;
use api_types::starling::VolumeImported;
use client::{Download, Error, Result, escape};

/// More bytes than an archive of an empty directory has, with its attributes and padding.
const EMPTY_ARCHIVE_BYTES: usize = 128 << 10;

/// Reads only the start of a large archive.
async fn has_files(mut archive: Download) -> Result<bool> {
    let mut start = Vec::new();
    while let Some(bytes) = archive.next().await? {
        start.extend_from_slice(&bytes);
        if start.len() > EMPTY_ARCHIVE_BYTES {
            return Ok(true);
        }
    }
    let contents = Contents::of(&start[..]).map_err(Error::file("cannot list its files"))?;
    Ok(contents.has_files())
}

impl Run<'_> {
    pub(super) async fn volumes(&mut self, transfers: &[Transfer<'_>]) -> Result<()> {
        for transfer in transfers {
            let done = self.volume(transfer).await;
            self.record(&format!("volume {}", transfer.volume.name), done)?;
        }
        Ok(())
    }

    async fn volume(&mut self, transfer: &Transfer<'_>) -> Result<()> {
        let (name, node) = (&transfer.volume.name, transfer.node);
        let host = &node.description.hostname;
        let object = format!("volume {name} on {host}");
        let claim = self
            .swarms
            .target
            .claims
            .iter()
            .find(|it| it.volume == *name);
        if let Some(claim) = claim.filter(|it| transfer.claims && it.node_id != node.id) {
            return Err(Error::Failed(format!(
                "Docker has it on {host}, but Starling has claimed one on {}: stop its services, and run 'starling volume release {name}'",
                claim.host
            )));
        }
        let path = format!("/volumes/{}/export", escape(name));
        let query = [("node", node.id.as_str()), ("noClaim", "1"), ("live", "1")];
        let ours = self
            .session
            .client
            .stream(http::Method::GET, &path, &query)
            .await;
        let Some(reader) = transfer.reader else {
            // Only a volume with driver options is refused as a bad request. The options may contain a password.
            return match ours {
                Err(Error::Api { status: 400, .. }) => self.unchanged(&object),
                Err(error) if !error.is_not_found() => Err(error),
                _ => {
                    let text = format!(
                        "its files are on a device or a server: on {host}, run 'starling volume create' with the options that 'docker volume inspect {name}' shows"
                    );
                    Err(Error::Failed(text))
                }
            };
        };
        let force = match ours {
            Err(error) if error.is_not_found() => false,
            Ok(ours) if transfer.keeps_ours => {
                let ours = has_files(ours).await?;
                let theirs = has_files(self.archive(transfer, reader).await?).await?;
                let (level, why) = kept(ours, theirs);
                self.report.add(
                    level,
                    &format!("volume {name}"),
                    format!("on {host}, {why}"),
                );
                return Ok(());
            }
            ours => {
                let ours = contents(&mut self.session.console, &object, ours?).await?;
                let theirs = self.archive(transfer, reader).await?;
                let theirs = contents(&mut self.session.console, &object, theirs).await?;
                let lacks_claim = transfer.claims && claim.is_none();
                match verdict(
                    &ours,
                    &theirs,
                    lacks_claim,
                    self.args.overwrite.contains(name),
                ) {
                    Verdict::Unchanged => return self.unchanged(&object),
                    Verdict::Import { force } => force,
                    Verdict::Conflict => {
                        return Err(Error::Failed(format!(
                            "on {host}, Starling has other files in it than Docker, and keeps them: if Docker's are the current ones, pass --overwrite {name}"
                        )));
                    }
                }
            }
        };
        let action = if transfer.claims {
            "copied and claimed"
        } else {
            "copied"
        };
        if self.args.check {
            return self.did(&object, action);
        }
        let size = self.import(&object, transfer, reader, force).await?;
        self.did(&object, &format!("{action} ({size})"))
    }

    async fn archive(
        &self,
        transfer: &Transfer<'_>,
        (container, at): (&str, &str),
    ) -> Result<Download> {
        // With the dot, the archive's root is the volume's own directory, with its owner and mode.
        let (path, root) = (
            format!("/containers/{}/archive", escape(container)),
            format!("{at}/."),
        );
        self.dockers[transfer.host]
            .download(&path, &[("path", &root)])
            .await
    }

    async fn import(
        &mut self,
        object: &str,
        transfer: &Transfer<'_>,
        reader: (&str, &str),
        force: bool,
    ) -> Result<String> {
        let name = &transfer.volume.name;
        let labels = transfer.volume.labels.iter().flatten();
        let labels = Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}")));
        let mut query = vec![("node", transfer.node.id.as_str())];
        query.extend((!transfer.claims).then_some(("noClaim", "1")));
        query.extend(force.then_some(("force", "1")));
        query.extend(labels.iter().map(|label| ("label", label.as_str())));
        let (path, docker) = (
            format!("/volumes/{}/import", escape(name)),
            &self.dockers[transfer.host],
        );
        let before = &self.swarms.source.hosts[transfer.host].with_volumes;
        let since = survey::time(docker).await?;
        let nothing_wrote = async {
            let now = survey::mounting(docker, name).await?;
            let events = survey::events(docker, &since, r#"{"type":{"volume":true}}"#).await?;
            let writer = writer_since(before, &now, name).map(str::to_owned);
            match writer.or_else(|| removed_writer(&events, &now, name)) {
                Some(writer) => Err(Error::Failed(format!(
                    "container {writer} started during the copy, which was discarded: stop it, and repeat the command"
                ))),
                None => Ok(()),
            }
        };
        let from = self.archive(transfer, reader).await?;
        let client = &self.session.client;
        let relay = Relay {
            console: &mut self.session.console,
            title: format!("{object}: copying"),
            from,
        };
        let send =
            async |reader: Reader| collect(client.upload(&path, &query, reader).await?).await;
        let (answer, size) = relay.to(send, nothing_wrote).await?;
        let answer: VolumeImported =
            api_types::from_json(&answer).map_err(|error| Error::Answer {
                path: path.clone(),
                why: error.to_string(),
            })?;
        for warning in answer.warnings {
            self.report
                .add(Level::Note, &format!("volume {name}"), warning);
        }
        Ok(size)
    }
}
