//! `stack deploy --images-from`: the images that another stack runs.

use std::collections::BTreeMap;

use api_types::service::Service;
use api_types::stack::StackSource;
use api_types::swarm_images::IMAGE_ID;
use compose::stack::{IMAGE, Image, Stack};

use super::survey::Survey;
use super::trial::Outcomes;
use super::{history, outcome, parts};
use client::{Error, Result};
use console::session::Session;

/// The image of another stack's service.
#[derive(Clone)]
pub(super) struct TakenImage {
    pub(super) image: Image,
    /// The ID to which it is pinned. Without one, its name has a digest.
    pub(super) id: Option<String>,
}

/// By the names of the services that get them.
pub(super) type Taken = BTreeMap<String, TakenImage>;

fn image_of(service: &Service) -> Result<TakenImage> {
    let refuse = |why: &str| {
        Err(Error::Failed(format!(
            "service {} {why}",
            service.spec.name
        )))
    };
    let own = service.starling.clone().unwrap_or_default();
    let state = service
        .update_status
        .as_ref()
        .map_or("", |it| it.state.as_str());
    if matches!(state, "updating" | "rollback_started") || !own.canary.is_empty() {
        return refuse("is being updated, and may run two images: wait until that has ended");
    }
    let task = service.spec.task_template.clone();
    let name = task.container_spec.unwrap_or_default().image;
    let id = Some(own.image_id).filter(|it| !it.is_empty());
    if id.is_none() && !name.contains('@') {
        return refuse(
            "has no digest or pin, so each node may run another image: deploy it again while its registry answers",
        );
    }
    let platforms = task.placement.unwrap_or_default().platforms;
    Ok(TakenImage {
        image: Image { name, platforms },
        id,
    })
}

/// Finds the images of the stack `from` for the services of `stack`, of which the files can build those in `built`. Also
/// returns the source of that stack's last revision.
pub(super) async fn find(
    session: &Session,
    from: &str,
    stack: &mut Stack,
    built: &[String],
) -> Result<(Taken, Option<StackSource>)> {
    let refuse = |why: String| Err(Error::Failed(format!("stack {from} {why}")));
    let earlier = history::find(session, from, history::RECENT).await?;
    let services: Vec<Service> = parts(session, "/services", from).await?;
    if services.is_empty() {
        return refuse("has no services that you can see: check its name in 'stack ls'".into());
    }
    let history = history::find(session, from, history::RECENT).await?;
    if history != earlier {
        return refuse("is being deployed: try again".into());
    }
    let last = history
        .and_then(|mut it| it.revisions.pop())
        .unwrap_or_default();
    if matches!(
        last.outcome.as_str(),
        outcome::RUNNING | outcome::AWAITING | "failed"
    ) {
        return refuse(format!(
            "has not reached revision {} ({}): see 'stack history {from}'",
            last.number, last.outcome
        ));
    }
    let prefix = format!("{}_", stack.name);
    let key = |name: &str| name.strip_prefix(&prefix).unwrap_or(name).to_owned();
    let namesake = |name: &str| {
        let name = format!("{from}_{}", key(name));
        services.iter().find(|it| it.spec.name == name)
    };
    let by_image = stack
        .services
        .iter()
        .filter_map(|it| Some((it.labels.get(IMAGE)?.clone(), namesake(&it.name)?)));
    let by_image = Vec::from_iter(by_image);
    let (mut taken, mut source) = (Taken::new(), last.source);
    for spec in &mut stack.services {
        let (name, is_built) = (&spec.name, built.contains(&key(&spec.name)));
        let in_files = spec.labels.get(IMAGE).cloned().unwrap_or_default();
        let mut alike = by_image.iter().filter(|it| it.0 == in_files).map(|it| it.1);
        let Some(other) = namesake(name).or(alike.next()) else {
            if is_built {
                return refuse(format!(
                    "has no service {}: deploy it there first",
                    key(name)
                ));
            }
            session.console.line_err(format!(
                "WARNING: stack {from} has no service {}, so {name} gets {in_files}",
                key(name)
            ));
            continue;
        };
        let mut found = image_of(other)?;
        let differs = |it| {
            image_of(it).is_ok_and(|it| it.id != found.id || it.image.name != found.image.name)
        };
        if namesake(name).is_none() && alike.any(differs) {
            return refuse(format!(
                "runs several images for {in_files}, and has no service {}: deploy it there first",
                key(name)
            ));
        }
        if let Some(why) = super::survey::stalled(session, other).await? {
            return refuse(format!(
                "may not run the image of {}, because {why}: deploy it again",
                other.spec.name
            ));
        }
        let id = found.id.as_deref().unwrap_or_default();
        // The commit says nothing about an image that was set after the revision.
        if !last.services.iter().any(|it| {
            it.name == other.spec.name && it.image == found.image.name && it.image_id == id
        }) {
            source = None;
        }
        match super::builds::with_tag(&in_files).filter(|_| is_built && found.id.is_some()) {
            // A later deploy of the same files keeps a pin only under their name.
            Some(own) => found.image.name = own,
            // The label decides which registry's credentials are sent.
            None => {
                let name = found.image.name.split('@').next().unwrap_or_default();
                if super::builds::with_tag(&in_files).as_deref() != Some(name) {
                    spec.labels.insert(IMAGE.into(), name.into());
                }
            }
        }
        taken.insert(spec.name.clone(), found);
    }
    Ok((taken, source))
}

/// Fails unless the dry runs show that each service gets its pin.
pub(super) fn ensure_pinned(survey: &Survey, outcomes: &Outcomes) -> Result<()> {
    for (name, taken) in &survey.builds.taken {
        let mut diff = outcomes.get(name).into_iter().flat_map(|it| &it.diff);
        let current = survey
            .found
            .service(name)
            .and_then(|it| it.starling.as_ref());
        let next = match diff.find(|it| it.path == IMAGE_ID) {
            Some(changed) => changed.new.as_str(),
            None => current.map(|it| it.image_id.as_str()),
        };
        if taken.id.is_some() && next != taken.id.as_deref() {
            return Err(Error::Failed(format!(
                "service {name} cannot be pinned to that image: remove its label starling.image.share"
            )));
        }
    }
    Ok(())
}
