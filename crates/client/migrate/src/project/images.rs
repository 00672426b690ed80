//! Copies the images that no registry has, and names the tags that now mean other images.

use super::Run;
use super::layout::image_name;
use crate::copy::images::{inspect, load};
use crate::decide::images::is_same;
use crate::report::Level;
use api_types::image::{Declared, DistributionInspect, Image};
use client::{Error, Result, escape};
use console::reference::Reference;
use std::collections::BTreeMap;

/// An image, and its name in a deploy.
pub(super) struct Wanted(Reference, Image);

impl Wanted {
    pub(super) fn declared(&self) -> (String, Declared) {
        let config = self.1.config.clone().unwrap_or_default();
        let declared = Declared {
            volumes: config.volumes.into_keys().collect(),
            ports: config.exposed_ports.into_keys().collect(),
        };
        (self.0.to_string(), declared)
    }
}

impl Run<'_> {
    /// The images that are to be copied.
    pub(super) async fn images(&mut self) -> Result<Vec<Wanted>> {
        let (old, mut used) = (self.old, BTreeMap::new());
        let mut containers = Vec::from_iter(&old.project.containers);
        // If containers have different images under one name, the newest counts.
        containers.sort_by_key(|it| it.created);
        for container in containers {
            let details = old.inspect(&container.id, false).await?;
            let name = image_name(&old.project.name, container, &details.unwrap_or_default());
            used.insert(name, &container.image_id);
        }
        let mut wanted = Vec::new();
        for (name, id) in used {
            let object = format!("image {name}");
            let reference = match name.starts_with("sha256:") {
                true => None,
                false => Reference::parse(&name).ok(),
            };
            let (Some(reference), Some(image)) = (reference, old.daemon.image(id).await?) else {
                let text = "it is not copied, because it has no name or is gone: the deploy must pull or build it";
                self.report.add(Level::Note, &object, text);
                continue;
            };
            let reference = reference.with_default_tag();
            if reference.digest.is_some() || self.is_in_registry(&name, &reference, &image).await {
                self.session
                    .console
                    .line(format!("{object}: left to its registry"))?;
            } else if old.info.architecture != self.target.info.architecture {
                let text = format!(
                    "it is not copied, because it is for {}: deploy with --build, or push one for {}",
                    old.info.architecture, self.target.info.architecture
                );
                self.report.add(Level::Step, &object, text);
            } else {
                let path = inspect(&reference.to_string());
                match self.session.client.get::<Image>(&path, &[]).await {
                    Err(error) if error.is_not_found() => wanted.push(Wanted(reference, image)),
                    Err(error) => return Err(error),
                    Ok(ours) if is_same(&ours, &image) => {
                        self.session.console.line(format!("image {reference}: unchanged"))?;
                    }
                    Ok(_) => self.report.add(Level::Error, &object, format!(
                        "the manager has another image of this name, which the deploy would take: run 'starling image rm {reference}'"
                    )),
                }
            }
        }
        Ok(wanted)
    }

    /// A deploy takes what a tag means in its registry by then. A later major version may not open the data.
    async fn is_in_registry(&mut self, name: &str, reference: &Reference, image: &Image) -> bool {
        let object = &format!("image {name}");
        let pulled = image
            .repo_digests
            .iter()
            .flat_map(|it| Reference::parse(it));
        let pulled = pulled.filter(|it| it.name == reference.name);
        let digests = Vec::from_iter(pulled.filter_map(|it| it.digest));
        let Some(digest) = digests.first() else {
            return false;
        };
        let path = format!("/distribution/{}/json", escape(&reference.to_string()));
        let found: Result<DistributionInspect> = self.session.client.get(&path, &[]).await;
        let pin = format!("write 'image: {reference}@{digest}'");
        match &found {
            Ok(found) if digests.contains(&found.descriptor.digest) => {}
            Ok(_) => {
                self.moved_tags.insert(name.to_owned());
                self.report.add(Level::Step, object, format!(
                    "its tag now means another image than the one that wrote the data. To keep that one, {pin}"
                ));
            }
            Err(_) => self.report.add(Level::Note, object, format!(
                "no registry has answered for it. If one answers the deploy, the tag may mean a newer image; to prevent that, {pin}"
            )),
        }
        found.is_ok()
    }

    pub(super) async fn copy_image(&mut self, Wanted(reference, image): &Wanted) -> Result<()> {
        let object = format!("image {reference}");
        if self.args.check {
            return self
                .session
                .console
                .line(format!("{object}: would be copied"));
        }
        let tag = reference.tag.as_deref().unwrap_or("latest");
        let size = load(self.session, &self.old.daemon, image, &reference.name, tag).await;
        let size = size.map_err(|error| Error::Failed(format!("{object}: {error}")))?;
        self.session
            .console
            .line(format!("{object}: copied ({size})"))
    }
}
