//! Copies the images that no registry has, and names the tags that now mean other images.

use super::Run;
use super::layout::image_name;
use crate::copy::images::{inspect, load_all};
use crate::decide::images::is_same;
use crate::report::Level;
use api_types::image::{Declared, DistributionInspect, Image};
use client::{Error, Result, escape};
use compose::containers::labels;
use console::reference::Reference;
use std::collections::BTreeMap;

/// An image, and its name in a deploy.
pub(super) struct Wanted(Reference, Image);

/// What a registry has under an image's name.
#[derive(PartialEq)]
enum InRegistry {
    Nothing,
    /// The image itself, although its tag may have moved on.
    Same,
    /// Only another image.
    Other,
}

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
            let details = old.inspect(&container.id).await?;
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
            let mut reference = reference.with_default_tag();
            let in_registry = match reference.digest {
                Some(_) => InRegistry::Same,
                None => self.in_registry(&name, &reference, &image).await,
            };
            // A deploy prefers the registry's image to a copy, unless its files build the image.
            let mut labels = image.config.iter().flat_map(|it| &it.labels);
            if in_registry == InRegistry::Other && !labels.any(|it| it.0 == labels::PROJECT) {
                reference.tag = reference.tag.map(|it| format!("{it}-migrated"));
                self.copied_as.insert(name.clone(), reference.to_string());
            }
            if in_registry == InRegistry::Same {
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
    ///
    /// A digest does not show that an image was pulled or pushed: containerd's store gives one to each.
    async fn in_registry(
        &mut self,
        name: &str,
        reference: &Reference,
        image: &Image,
    ) -> InRegistry {
        let pulled = image
            .repo_digests
            .iter()
            .flat_map(|it| Reference::parse(it));
        let pulled = pulled.filter(|it| it.name == reference.name);
        let digests = Vec::from_iter(pulled.filter_map(|it| it.digest));
        // Only the default registry's own images have a name without a slash, and those are pulled.
        if digests.is_empty() && !reference.name.contains('/') {
            return InRegistry::Nothing;
        }
        let client = &self.session.client;
        let digest_of = async |name: String| {
            let path = format!("/distribution/{}/json", escape(&name));
            let found = client.get::<DistributionInspect>(&path, &[]).await;
            found.ok().map(|it| it.descriptor.digest)
        };
        match digest_of(reference.to_string()).await {
            Some(tagged) if digests.contains(&tagged) => return InRegistry::Same,
            Some(_) => {}
            None => return InRegistry::Nothing,
        }
        for digest in &digests {
            if digest_of(format!("{}@{digest}", reference.name))
                .await
                .is_some()
            {
                self.moved_tags.insert(name.to_owned());
                self.report.add(Level::Step, &format!("image {name}"), format!(
                    "its tag now means another image than the one that wrote the data. To keep that one, write 'image: {reference}@{digest}'"
                ));
                return InRegistry::Same;
            }
        }
        InRegistry::Other
    }

    /// Images with the same base go in one archive, which has each layer once.
    pub(super) async fn copy_images(&mut self, images: &[Wanted]) -> Result<()> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for Wanted(reference, image) in images {
            if self.args.check {
                (self.session.console).line(format!("image {reference}: would be copied"))?;
                continue;
            }
            let tag = reference.tag.as_deref().unwrap_or("latest");
            let group = groups.entry(image.root_fs.layers.first()).or_default();
            group.push((image, reference.name.as_str(), tag));
        }
        for group in groups.values() {
            let names = Vec::from_iter(group.iter().map(|(_, name, tag)| format!("{name}:{tag}")));
            let size = load_all(self.session, &self.old.daemon, group).await;
            let failed = |error| Error::Failed(format!("image {}: {error}", names.join(", ")));
            let mut how = format!("({})", size.map_err(failed)?);
            for name in &names {
                (self.session.console).line(format!("image {name}: copied {how}"))?;
                how = format!("with {}", names[0]);
            }
        }
        Ok(())
    }
}
