//! Exports the result of a build: images, files for the client, and caches.

mod caches;
mod document;

use std::io::{BufWriter, Write};

use futures_util::TryStreamExt;
use images::{Bundle, Reference};
use tokio::io::AsyncWriteExt;
use tokio_util::io::SyncIoBridge;

use crate::attributes::tag;
use crate::builder::Shared;
use crate::cache::{FIELD, layers};
use crate::cancel::cancelable;
use crate::progress::Vertex;
use crate::session::credentials;
use crate::solve::{Origin, Outcome};
use crate::{
    CacheDestination, Error, Export, Exported, Output, Progress, Result, Session, snapshot,
};
pub(crate) use document::document;

/// The size in bytes of the buffer for sending a tar to the client.
const BUFFER: usize = 256 << 10;

pub(crate) struct Exporter<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) outcome: &'a Outcome,
    pub(crate) session: &'a dyn Session,
    pub(crate) progress: &'a Progress,
}

impl Exporter<'_> {
    pub(crate) async fn export(&self, export: &Export) -> Result<Exported> {
        export.check()?;
        let export = match self.outcome.deployer_stack {
            Some(_) => &crate::deployers::outputs(export)?,
            None => export,
        };
        let inline = self.outcome.inline
            || export
                .caches
                .iter()
                .any(|cache| cache.destination == CacheDestination::Inline);
        if !export.ignored.is_empty() {
            let ignored = Vec::from_iter(export.ignored.iter().cloned()).join(", ");
            let vertex = self.progress.start("checking the options");
            vertex.warn(format!("not supported, and ignored: {ignored}"));
            vertex.finish(Ok(()))?;
        }
        let (image, mut exported) = (self.image(inline), Exported::default());
        for (number, output) in export.outputs.iter().enumerate() {
            let vertex = self.progress.expect(match output {
                Output::Image { .. } => "exporting to image",
                Output::Local => "exporting to client directory",
                Output::Tar => "exporting to client tarball",
                Output::Archive { .. } => "exporting to oci image format",
                Output::CacheOnly => continue,
            });
            let stack = export.stack.clone();
            vertex
                .during(self.output(number, output, &image, stack, &vertex, &mut exported))
                .await?;
        }
        if let Some(name) = exported.names.first() {
            self.built_for(name);
        }
        for cache in &export.caches {
            Box::pin(self.cache(cache)).await?;
        }
        Ok(exported)
    }

    /// The repository identifies a Dockerfile better than its location: several may share a context, and checkouts
    /// move.
    fn built_for(&self, name: &Reference) {
        let Outcome {
            origin,
            began,
            steps,
            ..
        } = self.outcome;
        let better = Origin {
            location: name.name(),
            what: origin.what.clone(),
        };
        let states = steps.iter().map(|done| done.state.as_str());
        self.shared
            .cache
            .built(&better.name(), *began, true, states);
        self.shared.cache.forget_build(&origin.name(), *began);
    }

    fn image(&self, inline: bool) -> Bundle {
        let mut document = self.outcome.document.clone();
        if inline {
            document[FIELD] = caches::listed(&self.own_steps());
        }
        let mut layers: Vec<_> = layers(&self.outcome.root).collect();
        layers.reverse();
        Bundle {
            config: document.to_string().into_bytes(),
            layers,
        }
    }

    async fn output(
        &self,
        number: usize,
        output: &Output,
        image: &Bundle,
        stack: Option<String>,
        vertex: &Vertex,
        exported: &mut Exported,
    ) -> Result<()> {
        let names = match output {
            Output::CacheOnly => return Ok(()),
            Output::Local => return self.directory(number).await,
            Output::Tar => return self.tar(number).await,
            Output::Image { names, .. } | Output::Archive { names } => names,
        };
        let names = names
            .iter()
            .map(|name| tag(name))
            .collect::<Result<Vec<_>>>()?;
        self.keep(image).await?;
        vertex.status("exporting layers", 0, None, true);
        exported.image = Some(image.id());
        add_new(&mut exported.names, &names);
        let Output::Image { push, .. } = output else {
            return self.archive(number, image.clone(), &names).await;
        };
        let (images, bundle, tags) = (self.shared.images.clone(), image.clone(), names.clone());
        let deployer_stack = self.outcome.deployer_stack.clone();
        let id = cancelable(move |_| {
            let created = match deployer_stack {
                Some(stack) => images.create_for_deployer(&bundle, &stack),
                None => images.create(&bundle, &tags, stack.as_deref()),
            };
            created.map_err(Error::failed)
        })
        .await?;
        vertex.status(&format!("writing image {id}"), 0, None, true);
        add_new(&mut exported.tagged, &names);
        for name in names {
            vertex.status(&format!("naming to {name}"), 0, None, true);
            if *push {
                let digest = Box::pin(self.push(image, &name, vertex)).await?;
                exported.pushed.push((name, digest));
            }
        }
        Ok(())
    }

    /// Persists the layers. The build usually has, but not those that were pruned or fetched since.
    async fn keep(&self, bundle: &Bundle) -> Result<()> {
        let (images, layers) = (self.shared.images.clone(), bundle.layers.clone());
        cancelable(move |_| images.keep(&layers).map_err(Error::failed)).await
    }

    /// Pushes the bundle itself, because another build may have taken over the local tag by now.
    async fn push(
        &self,
        bundle: &Bundle,
        name: &Reference,
        vertex: &Vertex,
    ) -> Result<images::Digest> {
        let auth = credentials(self.session, &name.to_string(), vertex).await;
        let pushed = self
            .shared
            .images
            .push_bundle(bundle, name.clone(), auth, vertex.transfers())
            .await;
        Ok(pushed
            .map_err(Error::because(format!(
                "failed to push {}",
                name.familiar()
            )))?
            .digest)
    }

    async fn archive(&self, number: usize, bundle: Bundle, names: &[Reference]) -> Result<()> {
        let mut file = self.session.write_file(number).await?;
        let mut chunks = self.shared.images.save_bundle(bundle, names);
        while let Some(chunk) = chunks.try_next().await? {
            file.write_all(&chunk).await?;
        }
        Ok(file.shutdown().await?)
    }

    async fn directory(&self, number: usize) -> Result<()> {
        let (images, root) = (self.shared.images.clone(), self.outcome.root.clone());
        let view = cancelable(move |_| Ok(snapshot::view(&images, &root)?)).await?;
        Ok(self
            .session
            .write_directory(number, &rooted::proc_path(view.root(), b"."))
            .await?)
    }

    async fn tar(&self, number: usize) -> Result<()> {
        let file = SyncIoBridge::new(self.session.write_file(number).await?);
        let (files, root) = (self.shared.files.clone(), self.outcome.root.clone());
        cancelable(move |cancel| {
            let mut file = BufWriter::with_capacity(BUFFER, file);
            files.write_tar(&root, &mut file, cancel)?;
            file.flush()?;
            Ok(file.get_mut().shutdown()?)
        })
        .await
    }
}

fn add_new(list: &mut Vec<Reference>, names: &[Reference]) {
    for name in names {
        if !list.contains(name) {
            list.push(name.clone());
        }
    }
}
