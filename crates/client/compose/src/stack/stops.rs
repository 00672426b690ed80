//! `service stop` lasts through a deploy.

use api_types::service::ServiceSpec;
use api_types::starling::{Change, Stopped};

use crate::Warning;

/// The volumes and binds that a service writes to: each path with its source and subpath.
fn data(spec: &ServiceSpec) -> Vec<[&str; 3]> {
    let mounts = (spec.task_template.container_spec.iter()).flat_map(|it| &it.mounts);
    let mut all = Vec::from_iter(
        mounts
            .filter(|it| !it.source.is_empty() && !it.read_only)
            .map(|it| {
                let subpath = it.volume_options.as_ref().map_or("", |it| &it.subpath);
                [it.target.as_str(), &it.source, subpath]
            }),
    );
    all.sort_unstable();
    all
}

/// Whether each write starts its tasks only once. A rollback stops such a service, so that it repeats no migration.
fn runs_once(spec: &ServiceSpec) -> bool {
    match spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some() {
        true => spec.schedule().is_none(),
        false => (spec.task_template.restart_policy.iter()).any(|it| it.condition == "none"),
    }
}

/// Keeps `new` stopped if `old` is, and returns the warning that says what happens. A service that gets other volumes
/// starts, because it was stopped to carry its data there.
pub(super) fn keep(old: &ServiceSpec, new: &mut ServiceSpec) -> Option<Warning> {
    old.starling
        .as_ref()?
        .stopped
        .value()
        .filter(|_| !runs_once(old))?;
    let (name, about) = (&old.name, format!("service {}", old.name));
    if data(old) != data(new) {
        return Some(Warning {
            about,
            message: "it was stopped, and starts because its volumes change".into(),
        });
    }
    let replicated = new.mode.replicated.as_mut();
    let replicas = replicated.map_or(0, |it| it.replicas.replace(0).unwrap_or(1));
    new.starling.get_or_insert_default().stopped = Change::Set(Stopped { replicas });
    Some(Warning {
        about,
        message: format!("it stays stopped, until you run 'starling service start {name}'"),
    })
}
