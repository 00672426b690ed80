//! Tasks have no hooks, so each step of `pre_start` becomes a job that the next step, or the service, waits for.

use std::collections::BTreeSet;

use notation::mounts::{DISPOSABLE_MOUNTS_LABEL, SHARED_MOUNTS_LABEL};

use crate::stack::{PRE_START_OF, full_name};
use crate::{
    Attachment, Condition, Dependency, Deploy, Error, Healthcheck, InitContainer, Project,
    SCHEDULE, Service,
};

/// The labels of a service that say how to treat the mounts and the image that its steps have too.
const INHERITED: [&str; 3] = [
    SHARED_MOUNTS_LABEL,
    DISPOSABLE_MOUNTS_LABEL,
    "starling.image.share",
];

/// Replaces the steps by jobs. Those of a service that profiles leave out are left out too, and so are not pruned.
pub(in crate::load) fn make_jobs(project: &mut Project) -> Result<(), Error> {
    let all = project.services.iter().chain(&project.disabled);
    let taken = BTreeSet::from_iter(all.clone().map(|it| full_name(project, it.0)));
    let prepared = all.filter(|it| !it.1.pre_start.is_empty());
    for (key, mut service) in Vec::from_iter(prepared.map(|it| (it.0.clone(), it.1.clone()))) {
        let is_enabled = project.services.contains_key(&key);
        let refuse = |why: &str| Err(Error::new(format!("services.{key}.pre_start: {why}")));
        let steps = std::mem::take(&mut service.pre_start);
        let repeats = service.extensions.contains_key(SCHEDULE)
            || (service.replicas() > 1 && steps.iter().any(|it| it.per_replica));
        if repeats && is_enabled {
            return refuse(
                "a stack runs a step once, not for each replica or scheduled run: put the command into the entrypoint",
            );
        }
        let (mut added, mut waits_for) = (Vec::new(), service.depends_on.clone());
        // A link implies it, and the steps have no links.
        waits_for.values_mut().for_each(|it| it.restart = false);
        for (at, step) in steps.into_iter().enumerate() {
            let name = format!("{key}-pre-start-{}", at + 1);
            if taken.contains(&full_name(project, &name)) {
                return refuse(&format!(
                    "a step becomes the job {name}: rename the service of that name"
                ));
            }
            let mut job = job(project, &key, &service, step);
            let completed = Dependency {
                condition: Condition::Completed,
                restart: false,
                required: true,
            };
            job.depends_on = std::mem::replace(&mut waits_for, [(name.clone(), completed)].into());
            added.push((name, job));
        }
        service.depends_on.extend(waits_for);
        added.push((key, service));
        match is_enabled {
            true => project.services.extend(added),
            false => project.disabled.extend(added),
        }
    }
    Ok(())
}

/// It has no ports, routes or aliases, so that it gets none of the service's connections.
fn job(project: &Project, key: &str, service: &Service, step: InitContainer) -> Service {
    let InitContainer {
        image,
        command,
        user,
        privileged,
        working_dir,
        environment,
        per_replica: _,
    } = step;
    let has_own_image = !image.is_empty();
    let or = |own: String, inherited: &str| match own.is_empty() {
        true => inherited.to_owned(),
        false => own,
    };
    let unless_own = |text| if has_own_image { "" } else { text };
    let mut volumes = service.volumes.clone();
    // An anonymous volume belongs to one task.
    volumes.retain(|it| it.r#type != "volume" || !it.source.is_empty());
    for mount in volumes.iter_mut().filter(|it| it.r#type == "volume") {
        // Only the service's image may fill a new volume.
        mount.volume.nocopy |= has_own_image;
    }
    let mut labels = service.deploy.labels.clone();
    labels.retain(|label, _| INHERITED.contains(&label.as_str()));
    labels.insert(PRE_START_OF.into(), key.into());
    let is_global = service.deploy.mode.starts_with("global");
    let networks = service.networks.keys();
    Service {
        image: or(image, &project.image_of(key)),
        platform: unless_own(&service.platform).into(),
        command: (!command.is_empty()).then_some(command),
        user: or(user, unless_own(&service.user)),
        privileged,
        working_dir: or(working_dir, &service.working_dir),
        environment: (service.environment.clone().into_iter().chain(environment)).collect(),
        // The image's check is for its server, and would stop a long step.
        healthcheck: Some(Healthcheck {
            disable: true,
            ..Healthcheck::default()
        }),
        volumes,
        tmpfs: service.tmpfs.clone(),
        secrets: service.secrets.clone(),
        configs: service.configs.clone(),
        networks: (networks.map(|it| (it.clone(), Attachment::default()))).collect(),
        network_mode: service.network_mode.clone(),
        dns: service.dns.clone(),
        dns_opt: service.dns_opt.clone(),
        dns_search: service.dns_search.clone(),
        extra_hosts: service.extra_hosts.clone(),
        profiles: service.profiles.clone(),
        deploy: Deploy {
            mode: if is_global { "global" } else { "" }.into(),
            replicas: (service.replicas() == 0).then_some(0),
            placement: service.deploy.placement.clone(),
            labels,
            ..Deploy::default()
        },
        ..Service::default()
    }
}
