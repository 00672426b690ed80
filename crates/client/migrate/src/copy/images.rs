//! Copies the image of a service to the manager, from which the other nodes get it.

use super::Run;
use super::stream::{Reader, Relay, collect};
use crate::decide::images::{Pull, candidates, is_same, needs_registry, tags};
use crate::decide::services::Migrant;
use crate::docker::Docker;
use crate::report::Level;
use api_types::image::{Image, ProgressMessage};
use client::{Error, Result, escape};
use console::reference::Reference;
use console::session::Session;
use std::collections::BTreeSet;
use std::future::ready;

/// The start of the message that names a loaded image without a tag.
const LOADED: &str = "Loaded image ID: ";

impl Run<'_> {
    /// Returns the image's name for the service in Starling.
    pub(super) async fn image(&mut self, migrant: &Migrant<'_>, name: &str) -> Result<String> {
        let reference = Reference::parse(name).map_err(Error::Failed)?;
        let needs_registry = needs_registry(self.swarms, &reference);
        let found = if needs_registry {
            None
        } else {
            self.find_image(migrant, name).await?
        };
        let Some((host, image)) = found else {
            let why = if needs_registry {
                Pull::Architectures
            } else {
                Pull::NotFound
            };
            return Ok(self.leave_to_registry(migrant, name, why));
        };
        for (index, tag) in tags(&reference, &image).iter().enumerate() {
            let copy = format!("{}:{tag}", reference.name);
            let ours = match self.tagged.get(&copy) {
                Some(ours) => Some(ours.clone()),
                None => match self.session.client.get::<Image>(&inspect(&copy), &[]).await {
                    Err(error) if error.is_not_found() => None,
                    ours => Some(ours?),
                },
            };
            match ours {
                Some(ours) if !is_same(&ours, &image) => continue,
                // The manager does not pin an image that it has pulled, so the tag could come to mean a newer one.
                Some(ours) if !self.tagged.contains_key(&copy) && !ours.repo_digests.is_empty() => {
                    return Ok(self.leave_to_registry(migrant, name, Pull::PulledByManager));
                }
                Some(_) if self.tagged.contains_key(&copy) => {}
                Some(_) => self.unchanged(&format!("image {copy}"))?,
                None => self.load(host, &image, &reference.name, tag).await?,
            }
            if index > 0 {
                self.report.add(Level::Note, &migrant.object(), format!("its image is named {copy}, because Starling has another image with the tag of {name}"));
            }
            self.tagged.insert(copy.clone(), image);
            let keeps_name = index == 0 && reference.digest.is_none();
            return Ok(if keeps_name { name.to_owned() } else { copy });
        }
        Err(Error::Failed(format!(
            "Starling has other images with the tags for {name}: remove them"
        )))
    }

    fn leave_to_registry(&mut self, migrant: &Migrant<'_>, name: &str, why: Pull) -> String {
        let note = why.note(name, self.args.with_registry_auth);
        self.report.add(Level::Note, &migrant.object(), note);
        name.to_owned()
    }

    pub(super) async fn find_image(
        &self,
        migrant: &Migrant<'_>,
        name: &str,
    ) -> Result<Option<(usize, Image)>> {
        for (host, name) in candidates(&self.swarms.source, migrant.docker, name) {
            if let Some(image) = self.dockers[host].image(&name).await? {
                return Ok(Some((host, image)));
            }
        }
        Ok(None)
    }

    async fn load(
        &mut self,
        host: usize,
        image: &Image,
        repository: &str,
        tag: &str,
    ) -> Result<()> {
        let object = format!("image {repository}:{tag}");
        if self.args.check {
            return self.did(&object, "copied");
        }
        let size = load_all(
            self.session,
            &self.dockers[host],
            &[(image, repository, tag)],
        )
        .await?;
        self.did(&object, &format!("copied ({size})"))
    }
}

/// Copies images to the manager in one archive, and gives each its repository and tag. Returns the archive's size as text.
pub(crate) async fn load_all(
    session: &mut Session,
    docker: &Docker,
    images: &[(&Image, &str, &str)],
) -> Result<String> {
    let ids = BTreeSet::from_iter(images.iter().map(|it| it.0.id.as_str()));
    let names = images.iter().map(|(_, name, tag)| format!("{name}:{tag}"));
    let object = format!("image {}", Vec::from_iter(names).join(", "));
    let (size, loaded) = load(session, docker, &object, &ids).await?;
    for (image, repository, tag) in images {
        let id = match &loaded[..] {
            all if all.contains(&image.id) => image.id.clone(),
            [only] if ids.len() == 1 => only.clone(),
            all => match same_among(session, all, image).await? {
                Some(id) => id,
                None => {
                    let alone = [image.id.as_str()].into();
                    let (_, mut loaded) = load(session, docker, &object, &alone).await?;
                    loaded.pop().unwrap_or_else(|| image.id.clone())
                }
            },
        };
        let path = format!("/images/{}/tag", escape(&id));
        let query = [("repo", *repository), ("tag", *tag)];
        session.client.post_action(&path, &query).await?;
    }
    Ok(size)
}

/// The only one of these images of the manager that equals one of Docker, whose ID may differ.
async fn same_among(session: &Session, ids: &[String], image: &Image) -> Result<Option<String>> {
    let mut same = Vec::new();
    for id in ids {
        let ours: Image = session.client.get(&inspect(id), &[]).await?;
        same.extend(is_same(&ours, image).then(|| id.clone()));
    }
    Ok(same.pop().filter(|_| same.is_empty()))
}

/// Returns the size of the archive as text, and the IDs that the manager has given its images.
async fn load(
    session: &mut Session,
    docker: &Docker,
    object: &str,
    ids: &BTreeSet<&str>,
) -> Result<(String, Vec<String>)> {
    // An archive that is requested by ID has no tags, so loading it moves none.
    let names = Vec::from_iter(ids.iter().map(|id| ("names", *id)));
    let from = docker.download("/images/get", &names).await?;
    let client = &session.client;
    let relay = Relay {
        console: &mut session.console,
        title: format!("{object}: copying"),
        from,
    };
    let send = async |reader: Reader| {
        collect(
            client
                .upload("/images/load", &[("quiet", "1")], reader)
                .await?,
        )
        .await
    };
    let (answer, size) = relay.to(send, ready(Ok(()))).await?;
    let mut loaded = Vec::new();
    for line in answer.split(|byte| *byte == b'\n') {
        let message: ProgressMessage = api_types::from_json(line).unwrap_or_default();
        let error = message.error_detail.map_or(message.error, |it| it.message);
        if !error.is_empty() {
            return Err(Error::Failed(format!("cannot load its {object}: {error}")));
        }
        loaded.extend(
            message
                .stream
                .strip_prefix(LOADED)
                .map(|it| it.trim().to_owned()),
        );
    }
    Ok((size, loaded))
}

pub(crate) fn inspect(name: &str) -> String {
    format!("/images/{}/json", escape(name))
}
