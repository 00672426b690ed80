//! What a service can lose or expose although a deploy has checked it. That deploy has asked about each of these.

use crate::Kind;
use model::Service;
use model::problem::Problem;
use model::volume::unsaved;
use notation::conditions::Condition;
use notation::mounts::PROTECTED_LABEL;

pub(super) fn of_service(service: &Service) -> Option<Problem> {
    let (spec, name) = (&service.spec, &service.spec.name);
    let standby = spec.labels.volumes().standbys.as_ref().ok()?.as_ref();
    let store = unsaved::of(spec).filter(|_| standby.is_some());
    let store = store.filter(|_| !Condition::Cache.is_in(&spec.labels));
    let mut all = Vec::from_iter(store.map(|it| unsaved::describe(&it)));
    if !all.is_empty() && !unsaved::is_accepted(spec) {
        let text = format!("service {name} has standbys, but {}", all[0]);
        return Some(Kind::AcceptedRisk.warning(name, text, unsaved::remedy(name)));
    }
    let has_unchosen_rounds = spec
        .labels
        .get(PROTECTED_LABEL)
        .is_some_and(|it| it == "true")
        && standby.is_some_and(|it| !it.is_sync);
    all.extend(has_unchosen_rounds.then(|| "its standbys get rounds, and not every write".into()));
    for condition in Condition::ALL
        .into_iter()
        .filter(|it| it.is_in(&spec.labels))
    {
        all.push(String::from(match condition {
            Condition::UnsavedWrites | Condition::Cache => continue,
            Condition::UnreadImage => "the volumes of its image are unknown, and not protected",
            Condition::AnonymousVolumes => "each of its new tasks gets empty anonymous volumes",
            Condition::HostDirectory => "one of its volumes is a directory of its host",
            Condition::SharedSocket => "it shares a socket with tasks that may run elsewhere",
            Condition::SharedWriter => "a replaced task may still write to its network share",
            Condition::SplitVolume => "one of its volumes was split over several hosts",
            Condition::IgnoredKeys => "its runtime or pre_stop is ignored",
            Condition::Files => "each of its new tasks loses the files outside of its mounts",
            Condition::OtherVariables => "its env_file may be that of another environment",
            Condition::PlainPort => "a port that it serves with HTTPS is also open without TLS",
            Condition::TraefikRoute => "it has routes although it lacks traefik.enable",
            Condition::OpenNetwork => "one of its networks is more open than its file says",
            Condition::SeveralWriters if spec.concurrent_tasks() <= 1 => continue,
            Condition::SeveralWriters => "several of its replicas write to one volume",
        }));
    }
    (!all.is_empty()).then(|| {
        let text = format!("service {name} has an accepted risk: {}", all.join("; "));
        let remedy = "the manual's page on protected stacks has the cure of each";
        Kind::AcceptedRisk.note(name, text, remedy)
    })
}
