//! `GET /containers/json`.

use crate::ApiError;
use crate::body::{Body, json};
use crate::container::{signed, summary};
use crate::filter::{self, Expressions};
use crate::router::Call;
use api_types::Filters;
use api_types::container::{Port, Summary};
use engine::{ContainerView, Engine, Phase, State};
use http::Response;
use images::ImageId;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// How many ancestors of an image are checked: more than any build creates, and a bound on cycles in loaded archives.
const MAX_ANCESTORS: usize = 1000;

const FILTERS: [&str; 16] = [
    "ancestor",
    "before",
    "expose",
    "exited",
    "health",
    "id",
    "is-task",
    "isolation",
    "label",
    "name",
    "network",
    "publish",
    "since",
    "status",
    "volume",
    "annotation",
];

/// Filters with fixed values. They are validated, because a typo would always produce an empty list.
const KNOWN_VALUES: [(&str, &[&str]); 3] = [
    ("is-task", &["true", "false", "1", "0"]),
    ("health", &["none", "starting", "healthy", "unhealthy"]),
    (
        "status",
        &[
            "created",
            "running",
            "paused",
            "restarting",
            "removing",
            "exited",
            "dead",
        ],
    ),
];

pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&FILTERS)?;
    crate::monitor::admit_filters(&call.api.actor, &filters)?;
    let engine = call.engine()?;
    let limit = match call.query.get("limit") {
        "" => 0,
        text => text
            .parse::<i64>()
            .map_err(|_| ApiError::bad_request(format!("invalid limit '{text}'")))?,
    };
    let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0);
    let of_any_state = ["status", "exited"].iter().any(|it| filters.contains(it));
    let all = call.query.flag("all") || limit.is_some() || of_any_state;
    let (now, listed) = (call.api.host.now(), engine.clone());
    let is_costly = Expressions::are_costly(&filters, "name") || filters.contains("ancestor");
    let mut found =
        filter::apply(is_costly, move || select(&listed, filters, all, limit, now)).await?;
    if call.query.flag("size") {
        for line in &mut found {
            // A container that was removed in the meantime has no size.
            if let Ok(size) = engine.container_size(&line.id).await {
                (line.size_rw, line.size_root_fs) = (signed(size.writable), signed(size.total));
            }
        }
    }
    Ok(json(&found))
}

/// The newest containers that pass the filters. Those that do not run are listed only with `all`.
fn select(
    engine: &Engine,
    filters: Filters,
    all: bool,
    limit: Option<usize>,
    now: i64,
) -> Result<Vec<Summary>, ApiError> {
    let wanted = ContainerFilters::read(engine, filters)?;
    let mut views = engine.list();
    views.retain(|view| (all || view.state.is_up()) && wanted.admits(view));
    views.sort_by_key(|view| std::cmp::Reverse(view.record.created_at));
    let known = views.iter().map(|view| summary(engine, view, now));
    let nothing = ContainerView {
        record: Default::default(),
        state: State::default(),
    };
    let unreadable = engine
        .unreadable()
        .iter()
        .filter(|_| all && wanted.admits(&nothing));
    let found = known
        .chain(unreadable.map(|id| dead(id)))
        .filter(|line| wanted.matches(line));
    let mut found: Vec<_> = found.take(limit.unwrap_or(usize::MAX)).collect();
    // As in Docker, the filter `name` does not see these.
    let mut links = engine.link_names();
    for line in &mut found {
        let more = links.remove(line.names[0].trim_start_matches('/'));
        line.names.extend(more.unwrap_or_default());
        line.names.sort();
    }
    Ok(found)
}

/// The entry for a container known only to exist. `dead` is Docker's state for a container that it cannot handle.
fn dead(id: &str) -> Summary {
    Summary {
        id: id.into(),
        names: vec![format!("/{id}")],
        state: "dead".into(),
        status: "Dead".into(),
        ..Default::default()
    }
}

/// The validated and resolved filters.
struct ContainerFilters {
    engine: Engine,
    filters: Filters,
    names: Expressions,
    /// Those of the filter's images that exist.
    ancestors: BTreeSet<ImageId>,
    exit_codes: Vec<i32>,
    /// The creation times of the containers that these filters name.
    before: Vec<u64>,
    since: Vec<u64>,
    exposed: Vec<Ports>,
    published: Vec<Ports>,
}

impl ContainerFilters {
    fn read(engine: &Engine, filters: Filters) -> Result<ContainerFilters, ApiError> {
        for (filter, known) in KNOWN_VALUES {
            if let Some(value) = filters.values(filter).find(|v| !known.contains(v)) {
                return Err(ApiError::bad_request(format!(
                    "invalid filter '{filter}={value}': use one of {}",
                    known.join(", ")
                )));
            }
        }
        let times = |filter| -> Result<Vec<u64>, ApiError> {
            filters
                .values(filter)
                .map(|name| Ok(engine.inspect(name)?.record.created_at))
                .collect()
        };
        let image = |name| Some(engine.images().inspect(name).ok()?.id.clone());
        Ok(ContainerFilters {
            engine: engine.clone(),
            names: Expressions::read(&filters, "name")?,
            ancestors: filters.values("ancestor").filter_map(image).collect(),
            exit_codes: parsed(&filters, "exited", |text| text.parse().ok())?,
            before: times("before")?,
            since: times("since")?,
            exposed: parsed(&filters, "expose", Ports::parse)?,
            published: parsed(&filters, "publish", Ports::parse)?,
            filters,
        })
    }

    /// Applies the filters that do not need the container's list entry.
    fn admits(&self, view: &ContainerView) -> bool {
        let (filters, record, state) = (&self.filters, &view.record, &view.state);
        let is_task = record
            .config
            .labels
            .contains_key("com.docker.swarm.task.id");
        let health = state.health.as_ref().map_or("none", |it| it.status.name());
        let has_ended_so =
            state.phase == Phase::Exited && self.exit_codes.contains(&state.exit_code);
        (self.exit_codes.is_empty() || has_ended_so)
            && self.before.iter().all(|time| record.created_at < *time)
            && self.since.iter().all(|time| record.created_at > *time)
            && filters.labels("label", &record.process.labels)
            && filters.labels("annotation", &record.config.annotations)
            && filters.exact("health", health)
            && filters.exact("isolation", "default")
            && filters.any("is-task", |it| matches!(it, "true" | "1") == is_task)
            && (filters.values("ancestor").next().is_none() || self.descends(&record.image_id))
    }

    /// Whether `image` is one of the ancestors, or was built from one on this host.
    fn descends(&self, image: &str) -> bool {
        let find = |name: &str| self.engine.images().inspect(name).ok();
        let line = std::iter::successors(find(image), |it| find(it.parent.as_ref()?.as_str()));
        line.take(MAX_ANCESTORS)
            .any(|it| self.ancestors.contains(&it.id))
    }

    fn matches(&self, line: &Summary) -> bool {
        let filters = &self.filters;
        // Docker's names start with a slash, which expressions may include or omit.
        let mut names = line
            .names
            .iter()
            .flat_map(|name| [name, name.trim_start_matches('/')]);
        names.any(|name| self.names.is_match(name))
            && filters.prefix("id", &line.id)
            && filters.exact("status", &line.state)
            && self.has_port(&line.ports)
            && filters.any("volume", |wanted| {
                line.mounts
                    .iter()
                    .any(|it| it.name == wanted || it.source == wanted || it.destination == wanted)
            })
            && filters.any("network", |wanted| {
                let mut networks = line.network_settings.iter().flat_map(|it| &it.networks);
                networks.any(|(name, it)| name == wanted || it.network_id.starts_with(wanted))
            })
    }

    /// A match of either port filter is enough, as in Docker.
    fn has_port(&self, ports: &[Port]) -> bool {
        let is_wanted = |port: &Port| {
            self.exposed
                .iter()
                .any(|it| it.has(port.private_port, &port.kind))
                || self
                    .published
                    .iter()
                    .any(|it| it.has(port.public_port, &port.kind))
        };
        (self.exposed.is_empty() && self.published.is_empty()) || ports.iter().any(is_wanted)
    }
}

fn parsed<T>(
    filters: &Filters,
    filter: &str,
    parse: fn(&str) -> Option<T>,
) -> Result<Vec<T>, ApiError> {
    let invalid = |text| ApiError::bad_request(format!("invalid filter '{filter}={text}'"));
    filters
        .values(filter)
        .map(|text| parse(text).ok_or_else(|| invalid(text)))
        .collect()
}

/// `80`, `8000-8080/udp`.
struct Ports {
    numbers: RangeInclusive<u16>,
    protocol: String,
}

impl Ports {
    fn parse(text: &str) -> Option<Ports> {
        let (numbers, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = numbers.split_once('-').unwrap_or((numbers, numbers));
        Some(Ports {
            numbers: first.parse().ok()?..=last.parse().ok()?,
            protocol: protocol.into(),
        })
    }

    fn has(&self, number: u16, protocol: &str) -> bool {
        self.numbers.contains(&number) && self.protocol == protocol
    }
}
