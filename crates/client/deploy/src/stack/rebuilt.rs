//! Detects unpinned images whose tag now points to another image. The specs do not show this, but this host's
//! containers do.

use std::collections::{BTreeMap, BTreeSet};

use api_types::container::Summary;
use api_types::swarm::Node;
use compose::stack::Found;

use super::{DeployArgs, Resolve, builds, label};
use client::Result;
use console::session::Session;

/// The container label that holds the ID of a task's service.
const SERVICE: &str = "com.docker.swarm.service.id";

/// Records the affected services in `found` if this host is the only node. Other nodes would start their old copies
/// again. The manager itself detects a change of the images that are `only_here`.
pub(super) async fn notice(
    session: &Session,
    args: &DeployArgs,
    only_here: &BTreeSet<String>,
    found: &mut Found,
) -> Result<()> {
    let mut users = BTreeMap::<&str, Vec<_>>::new();
    for (service, image) in &found.images {
        if found
            .same_image(service, &image.name)
            .is_some_and(|it| !it.contains('@'))
            && !(args.follows_tags() && only_here.contains(&image.name))
        {
            // The next run of a scheduled job uses the new image without an update.
            let user = found.services.iter().find(|it| it.spec.name == *service);
            let user = user.filter(|it| it.spec.schedule().is_none());
            users.entry(&image.name).or_default().extend(user);
        }
    }
    if users.is_empty() {
        return Ok(());
    }
    let filters = api_types::Filters::new()
        .add("label", label(&args.stack)?)
        .to_json();
    let query = [("all", "1"), ("filters", &filters)];
    let containers: Vec<Summary> = match session.client.get("/containers/json", &query).await {
        // A deployer sees neither the containers nor the images of a host, and cannot rebuild one.
        Err(client::Error::Api { status: 403, .. }) => return Ok(()),
        listed => listed?,
    };
    for (name, mut services) in users {
        let image = match builds::inspect(session, name).await {
            Err(err) if err.is_not_found() => continue,
            Ok(image) if !args.build && image.metadata.stack_tags.contains_key(name) => continue,
            answer => answer?,
        };
        let verdict = |service: &str| is_behind(&containers, service, &image.id);
        if !services.iter().any(|it| verdict(&it.id) == Some(true)) {
            continue;
        }
        // Keep services without a container, such as a migration whose container was pruned.
        services.retain(|it| verdict(&it.id) != Some(false));
        let names = Vec::from_iter(services.iter().map(|it| it.spec.name.clone()));
        let (news, list) = (
            format!("image {name} has changed on this host"),
            names.join(", "),
        );
        let nodes: Vec<Node> = session.client.get("/nodes", &[]).await?;
        if nodes.len() == 1 && args.resolve_image == Resolve::Always {
            session
                .console
                .line_err(format!("{news}, which counts as a change of {list}"));
            found.rebuilt.extend(names);
        } else {
            session.console.line_err(format!(
                "WARNING: {news}, but that does not update {list}: use `service update --force`, or push it to a registry"
            ));
        }
    }
    Ok(())
}

/// Returns whether a service runs, or last ran, another image, or `None` if it has no container on this host.
/// `containers` are sorted newest first.
fn is_behind(containers: &[Summary], service: &str, image: &str) -> Option<bool> {
    let mut own = containers
        .iter()
        .filter(|it| it.labels.get(SERVICE).is_some_and(|id| id == service));
    Some(
        own.next()?.image_id != image
            || own.any(|it| it.state == "running" && it.image_id != image),
    )
}
