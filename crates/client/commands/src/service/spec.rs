//! Parts of a service's spec that commands fill in.

use api_types::image::{DistributionInspect, Image};
use api_types::network::{Network, NetworkAttachmentConfig};
use api_types::service::{ServiceSpec, UpdateConfig};
use api_types::swarm::Platform;
use api_types::swarm_images::SwarmImage;
use api_types::task::{ContainerSpec, ResourceRequirements, RestartPolicy};
use client::{BoxedFuture, Error, Result};
use console::reference::Reference;
use console::session::{Session, object};

/// Swarm mode's default in nanoseconds. A client sends all defaults of a section if it changes one value.
const RESTART_DELAY: i64 = 5_000_000_000;

pub(super) fn default_restart_policy() -> RestartPolicy {
    RestartPolicy {
        condition: "any".to_owned(),
        delay: Some(RESTART_DELAY),
        max_attempts: Some(0),
        window: None,
    }
}

/// The order and the monitor stay unset, so that the swarm chooses them.
pub(super) fn default_update_config() -> UpdateConfig {
    UpdateConfig {
        parallelism: 1,
        failure_action: "pause".to_owned(),
        ..UpdateConfig::default()
    }
}

pub(super) fn container(spec: &mut ServiceSpec) -> &mut ContainerSpec {
    spec.task_template.container_spec.get_or_insert_default()
}

pub(super) fn resources(spec: &mut ServiceSpec) -> &mut ResourceRequirements {
    let resources = spec.task_template.resources.get_or_insert_default();
    resources.limits.get_or_insert_default();
    resources.reservations.get_or_insert_default();
    resources
}

/// Resolves network names to IDs and sorts by ID, to get the same spec for the same networks.
pub(super) async fn resolve_networks(
    session: &Session,
    networks: &[NetworkAttachmentConfig],
) -> Result<Vec<NetworkAttachmentConfig>> {
    let mut resolved = Vec::new();
    for network in networks {
        let target = network_id(session, &network.target).await?;
        resolved.push(NetworkAttachmentConfig {
            target,
            ..network.clone()
        });
    }
    resolved.sort_by(|a, b| a.target.cmp(&b.target));
    Ok(resolved)
}

pub(super) async fn network_name(session: &Session, id: &str) -> Result<String> {
    let network: Network = session
        .client
        .get(&object("/networks", id, "")?, &[])
        .await?;
    Ok(network.name)
}

/// Resolves a swarm network's name to its ID.
pub async fn network_id(session: &Session, name: &str) -> Result<String> {
    let network: Network = session
        .client
        .get(&object("/networks", name, "")?, &[("scope", "swarm")])
        .await?;
    Ok(network.id)
}

/// Looks up an image's digest and platforms in its registry.
pub fn lookup_image<'a>(
    session: &'a Session,
    image: &'a Reference,
) -> BoxedFuture<'a, DistributionInspect> {
    Box::pin(async move {
        let path = object("/distribution", &image.to_string(), "/json")?;
        session.client.get(&path, &[]).await
    })
}

/// Looks up an image in its registry, and retries with the user's credentials if needed. Also returns whether they were
/// needed.
pub async fn lookup_with_credentials(
    session: &Session,
    image: &Reference,
) -> (Result<DistributionInspect>, bool) {
    retry_with_credentials(session, image, lookup_image(session, image).await).await
}

/// The second half of [`lookup_with_credentials`].
pub async fn retry_with_credentials(
    session: &Session,
    image: &Reference,
    found: Result<DistributionInspect>,
) -> (Result<DistributionInspect>, bool) {
    let may_lack_credentials = matches!(
        found,
        Err(Error::Api {
            status: 401 | 403 | 404,
            ..
        })
    );
    if !may_lack_credentials || session.client.has_registry_auth() {
        return (found, false);
    }
    match session.registry_auth(&image.to_string()) {
        Ok(header) if header != console::registry::NONE => {
            if let Err(err) = session.client.use_registry_auth_for_lookup(&header) {
                return (Err(err), false);
            }
            let again = lookup_image(session, image).await;
            let helped = again.is_ok();
            (if helped { again } else { found }, helped)
        }
        _ => (found, false),
    }
}

/// Adds the default tag to the image and, if `resolve` is set, looks up its digest and platforms. An unreachable
/// registry is only a warning. Returns whether the lookup needed credentials that the service does not get.
pub(super) async fn pin_image(
    session: &mut Session,
    spec: &mut ServiceSpec,
    resolve: bool,
) -> Result<bool> {
    let Ok(reference) = Reference::parse(&container(spec).image).map(Reference::with_default_tag)
    else {
        return Ok(false);
    };
    container(spec).image = reference.to_string();
    if !resolve || !session.client.supports_version("1.30").await? {
        return Ok(false);
    }
    let (found, needs_credentials) = lookup_with_credentials(session, &reference).await;
    match found {
        Ok(found) => {
            let (image, platforms) = pinned(reference, found);
            container(spec).image = image;
            spec.task_template
                .placement
                .get_or_insert_default()
                .platforms = platforms;
            Ok(needs_credentials)
        }
        Err(err @ (Error::Connect { .. } | Error::Permission { .. })) => Err(err),
        Err(_) if is_only_here(session, &reference).await => Ok(false),
        Err(err) => {
            session.console.line_err(not_pinned(&reference, &err));
            Ok(false)
        }
    }
}

/// Whether the manager pins this tag itself, because the image was built or loaded there and is in no registry.
pub async fn is_only_here(session: &Session, image: &Reference) -> bool {
    let Ok(path) = object("/images", &image.to_string(), "/json") else {
        return false;
    };
    // These requests need no registry credentials.
    let client = session.client.under("");
    let Ok(local) = client.get::<Image>(&path, &[]).await else {
        return false;
    };
    let mut digests = local.repo_digests.iter();
    if digests.any(|it| Reference::parse(it).is_ok_and(|it| it.name == image.name)) {
        return false;
    }
    // This fails with Docker.
    let shared: Result<Vec<SwarmImage>> = client.get("/swarm/images", &[]).await;
    image.digest.is_none() && shared.is_ok()
}

/// Returns the image's name with its digest, and its platforms.
pub fn pinned(mut reference: Reference, found: DistributionInspect) -> (String, Vec<Platform>) {
    if reference.digest.is_none() && !found.descriptor.digest.is_empty() {
        reference.digest = Some(found.descriptor.digest);
    }
    let platforms = found.platforms.into_iter().flatten();
    let platforms = platforms.map(|platform| Platform {
        architecture: platform.architecture,
        os: platform.os,
    });
    (reference.to_string(), platforms.collect())
}

/// Returns the warning for an image whose digest could not be resolved.
pub fn not_pinned(reference: &Reference, err: &Error) -> String {
    format!(
        "image {reference} could not be pinned to a digest ({err}): each node uses its local copy or pulls its own, so nodes may run different versions"
    )
}

/// Returns the warning for an image that the nodes have no credentials for.
pub fn needs_login(image: &str) -> String {
    format!(
        "the registry requires authentication for {image}, and the nodes have no credentials: add --with-registry-auth"
    )
}
