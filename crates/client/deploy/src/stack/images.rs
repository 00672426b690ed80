//! Resolves the digests of a stack's images. Each image is looked up once, and all lookups run concurrently.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use compose::stack::{Found, IMAGE, Image, Stack};
use futures_util::future::join_all;

use super::builds::{Builds, Source};
use super::{DeployArgs, Resolve};
use client::{Error, Result};
use commands::service::spec::{self, lookup_image, retry_with_credentials};
use console::reference::Reference;
use console::session::Session;

/// Returns the images that the manager pins itself. For one that the files build, that takes precedence over a registry.
pub(super) async fn resolve(
    session: &Session,
    args: &DeployArgs,
    stack: &Stack,
    builds: &Builds,
    found: &mut Found,
) -> Result<BTreeSet<String>> {
    let mut only_here = BTreeSet::new();
    let mut sources = BTreeMap::new();
    let mut asked = BTreeMap::<String, (Reference, Vec<&String>)>::new();
    for service in &stack.services {
        if let Some(taken) = builds.taken.get(&service.name) {
            only_here.insert(taken.image.name.clone());
            found.built.insert(service.name.clone());
            found
                .images
                .insert(service.name.clone(), taken.image.clone());
            continue;
        }
        let image = Reference::parse(service.labels.get(IMAGE).map_or("", String::as_str));
        let mut image = image
            .map_err(|why| Error::Failed(format!("service {}: {why}", service.name)))?
            .with_default_tag();
        let source = match sources.entry(image.to_string()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(builds.source(session, &image).await?),
        };
        if let Source::Pushed(digest) = source {
            image.digest = Some(digest.clone());
        }
        let name = image.to_string();
        let is_new = found.same_image(&service.name, &name).is_none();
        let is_of_manager = match source {
            Source::Manager => true,
            Source::OtherDeploy => !has_digest(found, &name),
            Source::Missing => is_built(found, &name) && !has_digest(found, &name),
            Source::Pushed(_) | Source::Registry => false,
        };
        if is_of_manager {
            if *source == Source::Missing && !only_here.contains(&name) {
                session.console.warn(format!(
                    "image {name} is not on this manager, so its services keep the one that was built: to take a registry's instead, pull it first, or name its digest"
                ));
            }
            only_here.insert(name.clone());
            // Otherwise the service would keep the digest of an image that was once pushed under this name.
            found.built.insert(service.name.clone());
        } else if args.resolve_image == Resolve::Always
            || (args.resolve_image == Resolve::Changed && is_new)
        {
            asked
                .entry(name.clone())
                .or_insert((image, Vec::new()))
                .1
                .push(&service.name);
        }
        found.images.insert(
            service.name.clone(),
            Image {
                name,
                platforms: Vec::new(),
            },
        );
    }
    let answers = join_all(
        asked
            .values()
            .map(|(image, _)| lookup_image(session, image)),
    )
    .await;
    for ((name, (image, services)), answer) in asked.into_iter().zip(answers) {
        let (answer, needs_credentials) = retry_with_credentials(session, &image, answer).await;
        session.client.forget_registry_auth();
        if needs_credentials
            && !args.with_registry_auth
            && services.iter().any(|it| found.service(it).is_none())
        {
            session.console.warn(spec::needs_login(&name));
        }
        let is_pinned = |service: &&String| {
            found
                .same_image(service, &name)
                .is_some_and(|it| it.contains('@'))
        };
        match answer {
            Ok(answer) => {
                let (name, platforms) = spec::pinned(image, answer);
                let image = Image { name, platforms };
                found
                    .images
                    .extend(services.into_iter().map(|it| (it.clone(), image.clone())));
            }
            Err(err) if services.iter().all(is_pinned) => {
                session.console.warn(format!(
                    "image {name} could not be looked up ({err}): it keeps its current digest"
                ));
            }
            Err(_) if spec::is_only_here(session, &image).await => only_here.extend([name]),
            Err(err) if is_built(found, &name) => {
                session.console.warn(format!(
                    "image {name} could not be looked up ({err}): its services keep the code that was built on a manager"
                ));
            }
            Err(err) => session.console.warn(spec::not_pinned(&image, &err)),
        }
    }
    Ok(only_here)
}

/// Whether a service of the stack is pinned to an image that a manager had under this name.
fn is_built(found: &Found, image: &str) -> bool {
    found.services.iter().any(|service| {
        let is_pinned = (service.starling.as_ref()).is_some_and(|it| !it.image_id.is_empty());
        is_pinned && found.same_image(&service.spec.name, image).is_some()
    })
}

/// Whether a service of the stack has this image from a registry.
fn has_digest(found: &Found, image: &str) -> bool {
    let services = found.services.iter();
    let mut images = services.filter_map(|it| found.same_image(&it.spec.name, image));
    images.any(|it| it.contains('@'))
}
