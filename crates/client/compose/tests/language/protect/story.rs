//! A short notation for the history of a stack's volumes.

use super::service;
use super::swarm::Swarm;

/// Each service is `NAME VOLUME...`, or YAML. `NAME?` is left out by its profile, and `NAME*` has two replicas.
pub(super) fn file(services: &str) -> String {
    let one = |text: &str| {
        let (name, volumes) = text.split_once(' ').unwrap_or((text, ""));
        let key = match name.chars().last() {
            Some(':') => return text.to_owned(),
            Some('?') => "profiles: [off], image",
            Some('*') => "scale: 2, image",
            _ => "image",
        };
        let name = name.trim_end_matches(['?', '*']);
        service(name, &volumes.replace(' ', ", ")).replace("image", key)
    };
    Vec::from_iter(services.split("; ").map(one)).join(", ")
}

fn step(swarm: &mut Swarm, step: &str) -> Result<(), String> {
    let (facts, (verb, rest)) = (&mut swarm.facts, step.split_once(' ').unwrap_or((step, "")));
    let name = format!("app_{rest}");
    match verb {
        "fill" => facts.swarm.volumes.push(name),
        "delete" => facts.swarm.volumes.retain(|it| *it != name),
        "remove" => facts.deployed.retain(|it| it.spec.name != name),
        "forget" => facts.swarm.record = None,
        "orphans" => swarm.keeps_orphans = true,
        "declare" => swarm.declared.push(rest.into()),
        "plain" => swarm.deploy(&file(rest), "--protect=false")?,
        _ => {
            let accept = "--accept=db:anonymous-volumes --accept=web:anonymous-volumes";
            swarm.deploy(&file(step), &format!("--protect {accept}"))?;
            for mount in &swarm.facts.swarm.record.as_ref().unwrap().mounts {
                let has = swarm.mounts(&mount.service["app_".len()..]);
                let recorded = format!("{} {}", mount.target, mount.volume);
                assert!(
                    has.iter().any(|it| it.starts_with(&recorded)),
                    "{step}: {recorded}"
                );
            }
        }
    }
    Ok(())
}

/// Runs the steps, which ` > ` separates, and returns the outcome of the last one. A step is a protected deploy of a
/// [`file`], or one of these:
///
/// - `plain FILE` deploys without protection.
/// - `fill VOLUME` and `delete VOLUME`. Other volumes exist only while a service mounts them.
/// - `remove SERVICE`.
/// - `forget` removes the stack's record.
/// - `orphans` lets the services that leave the file keep running.
/// - `declare PATH` gives all images a `VOLUME`.
pub(super) fn run(story: &str) -> (Swarm, Result<(), String>) {
    let (mut swarm, mut outcome) = (Swarm::with(&[]), Ok(()));
    for text in story.split(" > ") {
        assert_eq!(outcome, Ok(()), "{story}");
        outcome = step(&mut swarm, text);
    }
    (swarm, outcome)
}

/// Asserts that no case has a fault, and shows all that do.
#[track_caller]
pub(super) fn check<T>(cases: impl IntoIterator<Item = T>, fault: impl FnMut(T) -> Option<String>) {
    let faults = Vec::from_iter(cases.into_iter().filter_map(fault));
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
