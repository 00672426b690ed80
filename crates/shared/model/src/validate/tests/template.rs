//! The cost of templates.

use super::*;
use crate::container::{Mount, MountKind, VolumeOptions};

/// Doubles 10 KB twenty times.
fn doubling() -> String {
    r#"{{$a := printf "%9999s" ""}}"#.to_owned() + &"{{$a = print $a $a}}".repeat(20)
}

fn mount(source: &str, target: &str, options: VolumeOptions) -> Mount {
    Mount {
        kind: MountKind::Volume(Some(options)),
        source: source.into(),
        target: target.into(),
        read_only: false,
        consistency: String::new(),
    }
}

#[test]
fn a_costly_template_is_refused_in_every_field() {
    let (text, why) = (doubling(), "bytes for values");
    check_container(why, |it| it.env = vec![format!("A={text}")]);
    check_container(why, |it| it.hostname.clone_from(&text));
    let values = Labels::from([("a".to_owned(), text.clone())]);
    let labelled = VolumeOptions {
        labels: values.clone(),
        ..Default::default()
    };
    let driven = VolumeOptions {
        driver: Some(Driver {
            name: "local".into(),
            options: values,
        }),
        ..Default::default()
    };
    for mount in [
        mount(&text, "/a", VolumeOptions::default()),
        mount("data", &text, VolumeOptions::default()),
        mount("data", "/a", labelled),
        mount("data", "/a", driven),
    ] {
        check_container(why, |it| it.mounts = vec![mount]);
    }
}

#[test]
fn the_variables_of_a_task_share_one_budget() {
    let env = |count| {
        Vec::from_iter((0..count).map(|n| format!(r#"A{n}={{{{printf "%9999s" .Task.ID}}}}"#)))
    };
    check_container("", |it| it.env = env(100));
    check_container("bytes for results", |it| it.env = env(250));
}

#[test]
fn loops_are_measured_with_the_labels_of_the_service() {
    let loops = "{{range $.Service.Labels}}".repeat(6) + &"{{end}}".repeat(6);
    for (labels, why) in [(2, ""), (30, "the templates need more than")] {
        check(why, |spec| {
            spec.labels = (0..labels).map(|n| (format!("k{n}"), "v".into())).collect();
            Arc::make_mut(&mut spec.task).container.env = vec![format!("A={loops}")];
        });
    }
}

#[test]
fn a_stored_costly_volume_name_is_not_claimed() {
    let mut spec = good();
    let mounts = [doubling().as_str(), "data"].map(|it| mount(it, "/a", VolumeOptions::default()));
    Arc::make_mut(&mut spec.task).container.mounts = mounts.into();
    let volumes = spec.local_volumes(&"id".into());
    assert_eq!(Vec::from_iter(volumes.iter().map(|it| &it.name)), ["data"]);
}

#[test]
fn a_costly_config_is_refused_only_as_a_template() {
    let judged = |text: &str, is_template: bool| {
        let spec = SecretOrConfigSpec {
            data: SecretOrConfigData(text.as_bytes().into()),
            templating: is_template.then(Driver::default),
            ..Default::default()
        };
        templated_data(SecretOrConfigKind::Config, &spec).is_ok()
    };
    assert!(!judged(&doubling(), true) && judged(&doubling(), false));
    assert!(judged(
        r#"{{secret "a"}}{{.Service.Labels.of_a_later_service}}"#,
        true
    ));
}

fn with_volume(source: &str, replicas: u64) -> ServiceSpec {
    let mut spec = good();
    spec.mode = Mode::Replicated {
        replicas: Some(replicas),
    };
    let mounts = vec![mount(source, "/a", VolumeOptions::default())];
    Arc::make_mut(&mut spec.task).container.mounts = mounts;
    spec
}

#[test]
fn a_stored_volume_name_above_the_limit_of_new_ones_keeps_its_claim() {
    let source =
        r#"{{$a := printf "%9999s" ""}}"#.to_owned() + &"{{$a = print $a $a}}".repeat(7) + "data";
    let spec = with_volume(&source, 1);
    assert!(size(&spec, &[]).is_err());
    let volumes = spec.local_volumes(&"id".into());
    assert_eq!(Vec::from_iter(volumes.iter().map(|it| &it.name)), ["data"]);
}

#[test]
fn a_stored_costly_template_may_stay_but_not_change() {
    let deep = "{{if 1}}".repeat(150) + &"{{end}}".repeat(150);
    for source in [doubling(), deep] {
        let stored = with_volume(&source, 1);
        for replicas in [0, 5] {
            let scaled = with_volume(&source, replicas);
            assert_eq!(service(&scaled), Ok(()));
            assert_eq!(size(&scaled, &[&stored]), Ok(()));
            assert!(size(&scaled, &[]).is_err());
        }
        assert!(size(&with_volume(&(source + "x"), 1), &[&stored]).is_err());
    }
}

#[test]
fn the_labels_that_names_read_are_limited_over_all_tasks() {
    for (labels, replicas, fits) in [(200, 100_000, true), (4000, 10_000, false)] {
        let mut spec = with_volume("v{{.Task.Slot}}", replicas);
        spec.labels = (0..labels)
            .map(|n| (format!("k{n}"), "v".repeat(25)))
            .collect();
        assert_eq!(size(&spec, &[]).is_ok(), fits);
        assert_eq!(size(&spec, &[&spec]), Ok(()));
    }
}
