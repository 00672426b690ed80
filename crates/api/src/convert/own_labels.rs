//! Starling's own labels are refused where they have no effect. One that is already stored only causes a warning.

use super::invalid;
use crate::ApiError;
use model::container::{MONITOR_SOCKET_LABEL, MountKind};
use model::image::SHARE_LABEL;
use model::route::{ROUTE_LABEL, UNHEALTHY_LABEL, is_route_label};
use model::service::STOP_DELAY_LABEL;
use model::stack::SHARED_LABEL;
use model::volume::backup::BACKUP_LABEL;
use model::volume::claim::CLAIM_LABEL;
use model::volume::labels::is_volume_label;
use model::volume::standby::STANDBY_LABEL;
use model::volume::storage::{DISPOSABLE_MOUNTS_LABEL, Declared, SHARED_MOUNTS_LABEL};
use model::{Labels, ServiceSpec};
use notation::writers::WRITES_WITH_LABEL;

/// What carries a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Labelled {
    Service,
    /// The containers of a service.
    Task,
    /// A volume mount of a service.
    Mount,
    Container,
    Volume,
    Network,
    SecretOrConfig,
    Node,
}

const ON_SERVICE: &str =
    "a label of the service: use --label of `service create`, or `deploy.labels` in a stack file";

/// Each label, where it has an effect, and that in words.
#[rustfmt::skip]
pub(super) const OWN: [(&str, &[Labelled], &str); 12] = [
    (STOP_DELAY_LABEL, &[Labelled::Service], ON_SERVICE),
    (SHARE_LABEL, &[Labelled::Service], ON_SERVICE),
    (STANDBY_LABEL, &[Labelled::Service], ON_SERVICE),
    (SHARED_MOUNTS_LABEL, &[Labelled::Service], ON_SERVICE),
    (DISPOSABLE_MOUNTS_LABEL, &[Labelled::Service], ON_SERVICE),
    (WRITES_WITH_LABEL, &[Labelled::Service, Labelled::Container],
        "a label of a service or a standalone container: use --label of `service create` or `run`, or `deploy.labels` in a stack file"),
    (ROUTE_LABEL, &[Labelled::Service],
        "a label of the service: use --route of `service create`, or `deploy.labels` in a stack file"),
    (BACKUP_LABEL, &[Labelled::Service, Labelled::Container],
        "a label of a service or a standalone container: use --label of `service create` or `run`, or `deploy.labels` in a stack file"),
    (UNHEALTHY_LABEL, &[Labelled::Service, Labelled::Task],
        "a label of a service or its containers: use --unhealthy of `service create`, or `labels` in a stack file"),
    (MONITOR_SOCKET_LABEL, &[Labelled::Task],
        "a label of a service's containers: use --container-label of `service create`, or `labels` outside of `deploy` in a stack file"),
    (CLAIM_LABEL, &[Labelled::Mount],
        "a label of a service's mount: use volume-label in --mount, or `labels` of the volume in a stack file"),
    (SHARED_LABEL, &[Labelled::Network, Labelled::SecretOrConfig, Labelled::Volume, Labelled::Mount],
        "a label of a network, secret, config or volume: set it there"),
];

/// The prefixes of the labels that Starling's commands give to services.
const SET_BY_COMMANDS: [&str; 2] = ["starling.stack.", "starling.migrate."];
/// Compose's label on all that it creates.
const COMPOSE_PROJECT: &str = "com.docker.compose.project";

impl Labelled {
    pub(super) fn name(self) -> &'static str {
        match self {
            Labelled::Service => "the service",
            Labelled::Task => "the container",
            Labelled::Mount => "a mount",
            Labelled::Container => "a standalone container",
            Labelled::Volume => "a volume",
            Labelled::Network => "a network",
            Labelled::SecretOrConfig => "a secret or config",
            Labelled::Node => "a node",
        }
    }

    /// What carries the labels if the same file is deployed as a stack.
    fn in_a_stack(self) -> Labelled {
        match self {
            Labelled::Container => Labelled::Task,
            Labelled::Volume => Labelled::Mount,
            other => other,
        }
    }
}

/// Whether `key` is the label `own`. That of a route may have a name after it, and those of backups count as one.
pub(super) fn is_kind(own: &str, key: &str) -> bool {
    key == own
        || (own == ROUTE_LABEL && is_route_label(key))
        || (own == BACKUP_LABEL && is_volume_label(key) && key != STANDBY_LABEL)
}

/// Checks the labels of an object that has the `stored` ones so far. Returns warnings.
pub(crate) fn check(
    what: Labelled,
    labels: &Labels,
    stored: Option<&Labels>,
) -> Result<Vec<String>, ApiError> {
    // The leader checks the values of a service's labels.
    if what == Labelled::Container {
        model::VolumeLabels::of(labels)
            .backups
            .map_err(ApiError::bad_request)?;
    }
    let mut warnings = Vec::new();
    let has = |key: &String| stored.is_some_and(|it| it.contains_key(key));
    for (own, places, right) in OWN.into_iter().filter(|it| !it.1.contains(&what)) {
        // Of several routes, a new one is refused although another is stored.
        let keys = labels.keys().filter(|key| is_kind(own, key));
        let Some(key) = keys.min_by_key(|key| has(key)) else {
            continue;
        };
        let text = format!("{key} has no effect on {}. It is {right}", what.name());
        // One file may serve both Compose and a stack.
        let is_shared = labels.contains_key(COMPOSE_PROJECT) && places.contains(&what.in_a_stack());
        if !is_shared && !has(key) {
            return Err(invalid(text));
        }
        warnings.push(text);
    }
    Ok(warnings)
}

/// Checks all labels of a service, whose spec is `current` so far. Returns warnings, also of unknown labels.
pub(crate) fn check_service(
    spec: &ServiceSpec,
    current: Option<&ServiceSpec>,
) -> Result<Vec<String>, ApiError> {
    let stored = current.map(labels_of);
    let mut warnings = Vec::new();
    for (at, (what, labels)) in labels_of(spec).into_iter().enumerate() {
        warnings.extend(check(what, &labels, stored.as_ref().map(|it| &it[at].1))?);
        // One is enough to name, however many there are.
        if let Some(key) = labels.keys().find(|key| is_unknown(key)) {
            warnings.push(without_effect(key));
        }
    }
    let unmatched = Declared::of(&spec.labels).unmatched(&spec.task.container.mounts);
    warnings.extend(unmatched.map(|path| {
        format!("no mount has the target {path:?}: {SHARED_MOUNTS_LABEL} and {DISPOSABLE_MOUNTS_LABEL} list paths in the container")
    }));
    Ok(warnings)
}

fn is_unknown(key: &str) -> bool {
    !OWN.iter().any(|own| is_kind(own.0, key))
        && !SET_BY_COMMANDS.iter().any(|it| key.starts_with(it))
}

fn without_effect(key: &str) -> String {
    let known = OWN.map(|own| own.0).join(", ");
    format!("the label {key} has no effect: Starling knows {known}")
}

/// Refuses a new label that has Starling's prefix and no meaning. A misspelled one may be meant to protect data.
pub(crate) fn ensure_known(
    spec: &ServiceSpec,
    current: Option<&ServiceSpec>,
) -> Result<(), ApiError> {
    let stored = current.map(labels_of);
    for (at, (_, labels)) in labels_of(spec).into_iter().enumerate() {
        let is_new = |key: &String| stored.as_ref().is_none_or(|it| !it[at].1.contains_key(key));
        if let Some(key) = labels.keys().find(|key| is_unknown(key) && is_new(key)) {
            return Err(invalid(without_effect(key)));
        }
    }
    Ok(())
}

/// The labels that have Starling's prefix, by what carries them.
fn labels_of(spec: &ServiceSpec) -> [(Labelled, Labels); 3] {
    fn own<'a>(labels: impl Iterator<Item = (&'a String, &'a String)>) -> Labels {
        let own = labels.filter(|it| it.0.to_ascii_lowercase().starts_with("starling."));
        own.map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }
    let container = &spec.task.container;
    let volumes = container.mounts.iter().filter_map(|it| match &it.kind {
        MountKind::Volume(options) => options.as_ref(),
        _ => None,
    });
    [
        (Labelled::Service, own(spec.labels.iter())),
        (Labelled::Task, own(container.labels.iter())),
        (Labelled::Mount, own(volumes.flat_map(|it| &it.labels))),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const OF_SERVICES: [Labelled; 3] = [Labelled::Service, Labelled::Task, Labelled::Mount];

    fn service(what: Labelled, key: &str) -> ServiceSpec {
        let on = |here| match here == what {
            true => json!({key: "/v"}),
            false => Value::Null,
        };
        let mount = json!({"Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": {"Labels": on(Labelled::Mount)}});
        let container = json!({"Image": "i", "Labels": on(Labelled::Task), "Mounts": [mount]});
        let sent = json!({"Name": "w", "Labels": on(Labelled::Service), "TaskTemplate": {"ContainerSpec": container}});
        crate::convert::service_spec(api_types::from_value(sent).unwrap()).unwrap()
    }

    #[test]
    fn a_misplaced_label_is_refused_unless_the_service_has_it_already() {
        for (key, places, right) in OWN {
            for what in OF_SERVICES {
                let spec = service(what, key);
                let (new, kept) = (
                    check_service(&spec, None),
                    check_service(&spec, Some(&spec)),
                );
                if places.contains(&what) {
                    assert!(new.unwrap().is_empty() && kept.unwrap().is_empty());
                } else {
                    assert!(
                        new.unwrap_err().to_string().contains(right),
                        "{key} {what:?}"
                    );
                    assert!(kept.unwrap()[0].contains(right), "{key} {what:?}");
                    assert!(check_service(&spec, Some(&ServiceSpec::default())).is_err());
                }
            }
        }
    }

    #[test]
    fn an_unknown_label_with_the_prefix_causes_a_warning() {
        let warnings = |key| check_service(&service(Labelled::Service, key), None).unwrap();
        assert!(warnings("starling.stopdelay")[0].contains(STOP_DELAY_LABEL));
        assert!(warnings("starling.stack.platform").is_empty());
        assert!(warnings("Starling.Standby")[0].contains("starling.standby"));
    }

    #[test]
    fn a_misspelled_label_is_refused_on_request_unless_the_service_has_it_already() {
        for what in OF_SERVICES {
            let spec = service(what, "starling.bakup");
            let refusal = ensure_known(&spec, None).unwrap_err().to_string();
            assert!(refusal.contains(BACKUP_LABEL), "{refusal}");
            assert!(ensure_known(&spec, Some(&ServiceSpec::default())).is_err());
            assert_eq!(ensure_known(&spec, Some(&spec)), Ok(()));
        }
        for key in ["starling.stack.platform", "team.starling", BACKUP_LABEL] {
            assert_eq!(ensure_known(&service(Labelled::Service, key), None), Ok(()));
        }
    }

    #[test]
    fn the_labels_for_backups_of_a_container_are_checked() {
        let on =
            |what, key: &str, value: &str| check(what, &[(key.into(), value.into())].into(), None);
        assert_eq!(
            on(Labelled::Container, BACKUP_LABEL, "every=1h"),
            Ok(Vec::new())
        );
        assert!(on(Labelled::Container, BACKUP_LABEL, "hourly").is_err());
        assert!(on(Labelled::Container, "starling.standby", "copies=1").is_err());
        assert!(on(Labelled::Volume, "starling.snapshot", "mode=stop").is_err());
    }

    #[test]
    fn compose_may_pass_on_what_is_right_for_a_stack() {
        let labels =
            |keys: &[&str]| Labels::from_iter(keys.iter().map(|it| ((*it).into(), "x".into())));
        for (what, key) in [
            (Labelled::Container, MONITOR_SOCKET_LABEL),
            (Labelled::Volume, CLAIM_LABEL),
        ] {
            assert!(check(what, &labels(&[key]), None).is_err());
            let warnings = check(what, &labels(&[key, COMPOSE_PROJECT]), None);
            assert_eq!(warnings.unwrap().len(), 1);
            assert!(check(what, &labels(&[STOP_DELAY_LABEL, COMPOSE_PROJECT]), None).is_err());
        }
    }
}
