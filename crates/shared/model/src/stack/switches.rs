//! Tells where a rollback changes a service's data or passwords.

use crate::ServiceSpec;
use crate::container::MountKind;
use std::collections::BTreeMap;

/// The volumes and binds of a spec, by their paths in the container.
fn volumes(spec: &ServiceSpec) -> BTreeMap<String, String> {
    let mounts = spec.task.container.mounts.iter();
    let named = mounts.filter(|it| !it.source.is_empty()).map(|it| {
        let kind = match it.kind {
            MountKind::Bind(_) => "host path",
            _ => "volume",
        };
        (it.target.clone(), format!("{kind} {}", it.source))
    });
    named.collect()
}

/// The secrets of a spec, by their uses.
fn secrets(spec: &ServiceSpec) -> BTreeMap<String, String> {
    let container = &spec.task.container;
    let files = container.secrets.iter();
    let files = files.map(|it| (format!("the file {}", it.file.name), it.name.clone()));
    let variables = container.secret_env.iter();
    let variables = variables.map(|it| (format!("the variable {}", it.variable), it.name.clone()));
    let logins = spec.routes.iter().filter_map(|it| {
        let name = it.auth.as_ref()?.name.clone();
        Some((format!("the login of {}", it.key()), name))
    });
    files.chain(variables).chain(logins).collect()
}

/// A path that has another volume after the change, with both volumes.
pub fn switched_volume(old: &ServiceSpec, new: &ServiceSpec) -> Option<[String; 3]> {
    let mut is = volumes(new);
    volumes(old).into_iter().find_map(|(path, was)| {
        let is = is.remove(&path).filter(|it| *it != was)?;
        Some([path, was, is])
    })
}

/// A sentence for each volume and secret that changes when the earlier spec `new` takes the place of the `old` ones.
pub fn switches(old: &[&ServiceSpec], new: &ServiceSpec) -> Vec<String> {
    let changes = |of: fn(&ServiceSpec) -> BTreeMap<String, String>| {
        let mut all: BTreeMap<String, [Option<String>; 2]> = BTreeMap::new();
        for (place, name) in old.iter().flat_map(|it| of(it)) {
            all.entry(place).or_default()[0] = Some(name);
        }
        for (place, name) in of(new) {
            all.entry(place).or_default()[1] = Some(name);
        }
        all.into_iter().filter(|(_, [was, is])| was != is)
    };
    let of_volumes = changes(volumes).filter_map(|(path, sources)| match sources {
        [Some(was), Some(is)] => Some(format!(
            "switches {path} from {was} to {is}, and no longer sees the data in {was}"
        )),
        [Some(was), None] => Some(format!(
            "loses {was} at {path}, and no longer sees its data"
        )),
        [None, is] => Some(format!("gets {} at {path} again", is?)),
    });
    let of_secrets = changes(secrets).filter_map(|(place, names)| match names {
        [Some(was), Some(is)] => Some(format!(
            "switches {place} from secret {was} to secret {is}, which may no longer be valid"
        )),
        [Some(was), None] => Some(format!("loses secret {was}, {place}")),
        [None, is] => Some(format!("gets secret {} again, as {place}", is?)),
    });
    let all = of_volumes.chain(of_secrets);
    all.map(|it| format!("service {} {it}", new.name)).collect()
}
