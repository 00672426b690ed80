//! Read-only image mounts. Like volume subpaths, they are mounted at a temporary path while the container is starting.

use super::{copy, subpath};
use crate::config::{ContainerConfig, ImageMount, MountKind};
use crate::engine::Engine;
use crate::error::VolumeError;
use crate::record::ContainerRecord;
use crate::spec::Sources;
use images::{Images, LayerHold, LookupError};
use rustix::mount::MoveMountFlags;
use std::io;
use std::path::{Path, PathBuf};

/// The images among a container's mounts.
pub(crate) fn of(config: &ContainerConfig) -> impl Iterator<Item = (&Path, &ImageMount)> {
    config.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Image(image) => Some((mount.target.as_path(), image)),
        _ => None,
    })
}

/// Resolves the image references to IDs, to which the container then stays pinned.
pub(crate) fn resolve(config: &mut ContainerConfig, images: &Images) -> Result<(), LookupError> {
    for mount in &mut config.mounts {
        if let MountKind::Image(image) = &mut mount.kind
            && image.id.is_empty()
        {
            let found = images.rootfs(&images.inspect(&image.reference)?.id)?;
            image.id = found.id.to_string();
            image.layers = found.hold.chain_id;
            mount.read_only = true;
        }
    }
    Ok(())
}

/// Holds the layers of the mounted images.
pub(crate) fn hold(
    config: &ContainerConfig,
    images: &Images,
) -> Result<Vec<LayerHold>, LookupError> {
    let layers = of(config).filter_map(|(_, image)| image.layers.as_ref());
    layers.map(|layers| images.hold_layers(layers)).collect()
}

impl Engine {
    /// Mounts the images and returns their host paths by target, valid until [`super::Store::started`].
    pub(crate) fn mount_images(&self, record: &ContainerRecord) -> Result<Sources, VolumeError> {
        let mounted = of(&record.config)
            .enumerate()
            .map(|(number, (target, image))| {
                let source = self.mount_image(image, &format!("{}.image{number}", record.id));
                let source = source.map_err(|source| VolumeError::Image {
                    image: image.reference.clone(),
                    subpath: image.subpath.clone(),
                    source,
                })?;
                Ok((target.to_owned(), source))
            });
        mounted.collect()
    }

    /// Mounts one image. It uses an overlay even for one layer, because no privilege can make such an overlay writable.
    fn mount_image(&self, image: &ImageMount, name: &str) -> io::Result<PathBuf> {
        let paths = &self.0.paths;
        let layers = image
            .layers
            .as_ref()
            .ok_or_else(|| io::Error::other("the image has no files"))?;
        let layers = self
            .0
            .images
            .hold_layers(layers)
            .map_err(io::Error::other)?;
        let whole = paths.mounts().join(name);
        std::fs::create_dir(&whole)?;
        let tree = copy::overlay(&layers.lower, &whole, &paths.empty())?;
        rustix::mount::move_mount(
            &tree,
            "",
            rustix::fs::CWD,
            &whole,
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH,
        )?;
        if image.subpath.is_empty() {
            return Ok(whole);
        }
        let part = paths.mounts().join(format!("{name}.part"));
        subpath::mount("image", &whole, &image.subpath, &part)?;
        Ok(part)
    }
}
