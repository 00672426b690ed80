//! A container as `inspect` and lists show it.

use super::{host, mounts, network, process, signed, verbatim};
use api_types::Timestamp;
use api_types::container as json;
use api_types::image::DriverData;
use engine::{ContainerDirs, ContainerRecord, ContainerView, Engine, HealthStatus, Phase, State};
use notation::units::human_duration;
use std::time::Duration;

/// Docker's name for the overlayfs storage driver.
const STORAGE_DRIVER: &str = "overlay2";

pub(crate) fn inspected(engine: &Engine, view: &ContainerView) -> json::Container {
    let mut shown = in_effect(engine, view);
    if let (Some(config), Some(host)) = (&mut shown.config, &mut shown.host_config) {
        verbatim::restore(&view.record.config.verbatim, config, host);
    }
    shown
}

/// The container with its settings in their normalized form.
pub(crate) fn in_effect(engine: &Engine, view: &ContainerView) -> json::Container {
    let (record, config) = (&view.record, &view.record.config);
    let places = engine.places(&record.id);
    let file = |name: &str| places.files.join(name).display().to_string();
    let mut args = record.process.args().into_iter();
    let mut shown = json::Container {
        id: record.id.clone(),
        created: time(record.created_at),
        path: args.next().unwrap_or_default(),
        args: args.collect(),
        state: Some(state(&view.state)),
        image: record.image_id.clone(),
        resolv_conf_path: file("resolv.conf"),
        hostname_path: file("hostname"),
        hosts_path: file("hosts"),
        log_path: record.log_path.display().to_string(),
        name: format!("/{}", config.name),
        restart_count: signed(view.state.restart_count),
        driver: STORAGE_DRIVER.into(),
        platform: "linux".into(),
        exec_ids: super::or_null(engine.exec_ids(&record.id)),
        host_config: Some(host::show(config)),
        graph_driver: layers(&places),
        mounts: mounts::points(engine, config),
        app_armor_profile: config.apparmor.clone().unwrap_or_default(),
        process_label: String::new(),
        config: Some(process::show(record)),
        ..Default::default()
    };
    network::show(engine, view, &mut shown);
    shown
}

fn layers(places: &ContainerDirs) -> DriverData {
    let lower: Vec<_> = places.lower.iter().map(|it| it.to_string_lossy()).collect();
    let own = [
        ("MergedDir", "merged"),
        ("UpperDir", "upper"),
        ("WorkDir", "work"),
    ];
    let own = own.map(|(key, name)| (key.to_owned(), places.root.join(name).display().to_string()));
    let lower = ("LowerDir".to_owned(), lower.join(":"));
    DriverData {
        data: Some(own.into_iter().chain([lower]).collect()),
        name: STORAGE_DRIVER.into(),
    }
}

fn state(state: &State) -> json::State {
    json::State {
        status: state.name().into(),
        running: state.is_up(),
        paused: state.is_shown_as_paused(),
        restarting: state.restarting,
        oom_killed: state.oom_killed,
        dead: false,
        pid: state.pid.into(),
        exit_code: state.exit_code.into(),
        error: state.reason().into(),
        started_at: time(state.started_at),
        finished_at: time(state.finished_at),
        health: state.health.as_ref().map(health),
    }
}

fn health(health: &engine::Health) -> json::Health {
    let result = |probe: &engine::ProbeResult| json::HealthcheckResult {
        start: time(probe.start),
        end: time(probe.end),
        exit_code: i64::from(probe.exit_code),
        output: probe.output.clone(),
    };
    json::Health {
        status: health.status.name().into(),
        failing_streak: i64::try_from(health.failing_streak).unwrap_or(i64::MAX),
        log: Some(health.log.iter().map(result).collect()),
    }
}

fn health_summary(health: Option<&engine::Health>) -> json::HealthSummary {
    json::HealthSummary {
        status: health.map_or("none", |it| it.status.name()).into(),
        failing_streak: health.map_or(0, |it| signed(it.failing_streak)),
    }
}

fn time(nanos: u64) -> String {
    match i64::try_from(nanos) {
        Ok(0) | Err(_) => "0001-01-01T00:00:00Z".into(),
        Ok(nanos) => Timestamp::from_unix_nanos(nanos).to_string(),
    }
}

/// A list entry. `now` is in nanoseconds since the Unix epoch.
pub(crate) fn summary(engine: &Engine, view: &ContainerView, now: i64) -> json::Summary {
    let record = &view.record;
    let mut shown = json::Summary {
        id: record.id.clone(),
        names: vec![format!("/{}", record.config.name)],
        image: image(engine, record).into(),
        image_id: record.image_id.clone(),
        command: command(record),
        created: signed(Duration::from_nanos(record.created_at).as_secs()),
        labels: record.process.labels.clone(),
        state: view.state.name().into(),
        status: status(&view.state, now.unsigned_abs()),
        health: Some(health_summary(view.state.health.as_ref())),
        mounts: mounts::points(engine, &record.config),
        ..Default::default()
    };
    shown.host_config.annotations = record.config.annotations.clone();
    network::summarize(engine, view, &mut shown);
    shown
}

/// The image's name, or its ID if the name now refers to another image.
fn image<'a>(engine: &Engine, record: &'a ContainerRecord) -> &'a str {
    match engine.images().inspect(&record.config.image) {
        Ok(image) if image.id.as_str() != record.image_id => &record.image_id,
        _ => &record.config.image,
    }
}

fn command(record: &ContainerRecord) -> String {
    let mut words = record.process.args();
    for word in words.iter_mut().skip(1).filter(|word| word.contains(' ')) {
        *word = format!("'{word}'");
    }
    words.join(" ")
}

/// Docker's status text for a container.
fn status(state: &State, now: u64) -> String {
    let since = |then: u64| human_duration(Duration::from_nanos(now.saturating_sub(then)));
    let ended = |word| {
        format!(
            "{word} ({}) {} ago",
            state.exit_code,
            since(state.finished_at)
        )
    };
    match state.phase {
        Phase::Created => "Created".into(),
        Phase::Running => {
            let up = format!("Up {}", since(state.started_at));
            match state.health.as_ref().map(|health| health.status) {
                _ if state.lacks_lease => format!("{up} (Paused: a volume's lease has expired)"),
                _ if state.paused => format!("{up} (Paused)"),
                None => up,
                Some(HealthStatus::Starting) => format!("{up} (health: starting)"),
                Some(status) => format!("{up} ({})", status.name()),
            }
        }
        Phase::Exited if state.restarting => ended("Restarting"),
        Phase::Exited => ended("Exited"),
        Phase::Removed => "Removal In Progress".into(),
    }
}
