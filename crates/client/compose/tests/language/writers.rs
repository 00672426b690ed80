//! The writers of protected volumes, and the volumes of a restored copy.

use api_types::service::Service;
use api_types::starling::VolumeClaim;
use compose::stack::{self, DeployPlan, Found, Stack};
use compose::{Options, Project, Texts};

const BACKUP: &str = "deploy: {labels: {starling.backup: every=1h}}";

/// The stack `app`, whose volume `data` has these keys.
fn convert(services: &str, data: &str) -> (Project, Stack) {
    let file = format!("{{services: {{{services}}}, volumes: {{data: {{{data}}}}}}}");
    let files = Texts::from([("/app/compose.yaml".into(), file)]);
    let options = Options {
        working_directory: "/app".into(),
        name: Some("app".into()),
        is_stack: true,
        ..Options::default()
    };
    let project = compose::load(&options, &files).unwrap().project;
    let stack = stack::convert(&project, &files, &mut Vec::new()).unwrap();
    (project, stack)
}

fn deployed(stack: Stack) -> Vec<Service> {
    Vec::from_iter(stack.services.into_iter().map(|spec| Service {
        spec,
        ..Service::default()
    }))
}

fn plan(before: &str, after: &str, prunes: bool) -> Result<DeployPlan, String> {
    let found = Found {
        services: deployed(convert(before, "").1),
        ..Found::default()
    };
    let plan = stack::plan(&convert(after, "").1, &found, prunes).map_err(|it| it.to_string())?;
    if !prunes {
        stack::ensure_no_orphan_is_joined(&plan, &found).map_err(|it| it.to_string())?;
    }
    Ok(plan)
}

fn writer(name: &str, image: &str, more: &str) -> String {
    format!("{name}: {{image: {image}, volumes: ['data:/data'], {more}}}")
}

#[test]
fn no_service_joins_one_that_has_left_the_file() {
    for (old, new) in [(BACKUP, BACKUP), (BACKUP, ""), ("", BACKUP)] {
        let (old, new) = (writer("db", "a", old), writer("pg", "b", new));
        let refusal = plan(&old, &new, false).unwrap_err();
        assert!(refusal.contains("app_data, beside app_db"), "{refusal}");
        plan(&old, &new, true).unwrap();
        // Both are in the file, or have shared the volume before.
        let both = format!("{old}, {new}");
        plan(&old, &both, false).unwrap();
        plan(&both, &new, false).unwrap();
    }
    let old = writer("db", "a", BACKUP);
    let naming = "deploy: {labels: {starling.writes-with: app_db}}";
    let job = "deploy: {mode: replicated-job}";
    let reader = "pg: {image: a, volumes: ['data:/data:ro']}".to_owned();
    for new in [writer("pg", "a", naming), writer("pg", "a", job), reader] {
        plan(&old, &new, false).unwrap();
    }
    plan(&writer("db", "a", ""), &writer("pg", "a", ""), false).unwrap();
}

#[test]
fn a_volume_that_is_not_protected_or_not_shared_may_get_another_writer() {
    let labelled = |label| format!("deploy: {{labels: {{starling.backup: every=1h, {label}}}}}");
    let new = writer("pg", "b", "");
    for label in [
        "starling.mounts.shared: /data",
        "starling.writes-with: app_pg",
    ] {
        plan(&writer("db", "a", &labelled(label)), &new, false).unwrap();
    }
    let scheduled = "x-schedule: '@daily'";
    assert!(
        plan(
            &writer("db", "a", BACKUP),
            &writer("pg", "a", scheduled),
            false
        )
        .is_err()
    );
    for (data, is_refused) in [
        ("labels: {starling.claim: 'false'}", false),
        ("labels: {starling.claim: 'true'}", true),
        ("driver_opts: {type: nfs, device: ':/a'}", false),
        ("name: '{{.Service.Name}}'", false),
    ] {
        let found = Found {
            services: deployed(convert(&writer("db", "a", BACKUP), data).1),
            ..Found::default()
        };
        let plan = stack::plan(&convert(&new, data).1, &found, false).unwrap();
        let outcome = stack::ensure_no_orphan_is_joined(&plan, &found);
        assert_eq!(outcome.is_err(), is_refused, "{data}");
    }
    // A service of the file begins to write beside one that has left it.
    let before = format!("{}, pg: {{image: b}}", writer("db", "a", BACKUP));
    assert!(plan(&before, &new, false).is_err());
}

#[test]
fn only_services_that_look_like_each_other_get_the_label() {
    let first = writer("a", "web:1", BACKUP);
    let labels = |second: String| {
        let plan = plan(&first, &format!("{first}, {second}"), false).unwrap();
        let labels = plan.steps.iter().map(|it| &it.spec.labels);
        Vec::from_iter(labels.filter_map(|it| it.get("starling.writes-with").cloned())).join(" ")
    };
    assert_eq!(labels(writer("b", "web:2", "")), "app_b app_a");
    let alias = "networks: {default: {aliases: [a]}}";
    assert_eq!(labels(writer("b", "proxy", alias)), "app_b app_a");
    for (image, more) in [
        ("proxy", ""),
        ("web", "command: b"),
        ("web", "environment: [B=1]"),
    ] {
        assert_eq!(labels(writer("b", image, more)), "");
    }
}

#[test]
fn a_copy_does_not_mount_the_original_of_its_restored_volume() {
    let check = |data: &str, is_deployed: bool, claims: &[(&str, &str)]| {
        let (project, stack) = convert(&writer("db", "a", ""), data);
        let mut before = deployed(stack.clone());
        before.retain(|_| is_deployed);
        let claims = Vec::from_iter(claims.iter().map(|(volume, service)| VolumeClaim {
            volume: (*volume).into(),
            service: (*service).into(),
            ..VolumeClaim::default()
        }));
        let named = stack::newly_named(&project, &stack, &before);
        stack::ensure_restored_are_used(&stack, &named, &claims).map_err(|it| it.to_string())
    };
    for (data, live, copy) in [
        ("name: pg", "pg", "app_pg"),
        ("name: shop_pg", "shop_pg", "app_pg"),
        ("external: true", "data", "app_data"),
    ] {
        let claims = [(live, "shop_db"), (copy, "(imported)")];
        let refusal = check(data, false, &claims).unwrap_err();
        assert!(refusal.starts_with("volumes.data: "), "{refusal}");
        assert!(refusal.contains(&format!("`name: {copy}`")), "{refusal}");
        check(&format!("name: {copy}"), false, &claims).unwrap();
        check(data, true, &claims).unwrap();
        check(data, false, &claims[1..]).unwrap();
        check(data, false, &[(live, "(imported)"), (copy, "app_db")]).unwrap();
    }
}

#[test]
fn a_stop_lasts_unless_the_service_gets_other_volumes_or_runs_once() {
    use api_types::starling::{Change, Stopped};
    let stopped_after = |before: &str, after: &str| {
        let mut services = deployed(convert(before, "").1);
        let spec = &mut services[0].spec;
        spec.mode
            .replicated
            .iter_mut()
            .for_each(|it| it.replicas = Some(0));
        spec.starling.as_mut().unwrap().stopped = Change::Set(Stopped { replicas: 1 });
        let found = Found {
            services,
            ..Found::default()
        };
        let plan = stack::plan(&convert(after, "").1, &found, false).unwrap();
        let spec = &plan.steps[0].spec;
        let stopped = spec.starling.as_ref().unwrap().stopped.value();
        let says_so = plan
            .warnings
            .iter()
            .any(|it| it.message.contains("stays stopped"));
        assert_eq!(says_so, stopped.is_some());
        let replicas = spec.mode.replicated.as_ref().and_then(|it| it.replicas);
        assert_eq!(replicas == Some(0), stopped.is_some());
        stopped.map(|it| it.replicas)
    };
    let db = writer("db", "a", "");
    assert_eq!(stopped_after(&db, &db), Some(1));
    assert_eq!(
        stopped_after(&db, &writer("db", "b", "deploy: {replicas: 2}")),
        Some(2)
    );
    assert_eq!(
        stopped_after(&db, "db: {image: a, volumes: ['data:/other']}"),
        None
    );
    let once = writer("db", "a", "deploy: {restart_policy: {condition: none}}");
    assert_eq!(stopped_after(&once, &once), None);
}
