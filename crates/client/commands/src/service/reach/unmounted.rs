//! Finds the data that the tasks of protected services have outside of their mounts. No standby or backup has it.

use super::target::{self, Target};
use crate::layer::{Kind, is_regular, stat_in, suspects};
use api_types::Filters;
use api_types::container::Container;
use api_types::files::FileChange;
use api_types::service::Service;
use client::{Error, Result};
use compose::stack::NAMESPACE;
use console::session::{Session, object};
use futures_util::{StreamExt, stream};
use notation::conditions::Condition;
use notation::mounts::PROTECTED_LABEL;
use notation::text::printable;

/// The paths of a task that are examined. Each takes a request, and any further one counts as data.
const MAX_EXAMINED: usize = 200;
/// The services that are examined at a time.
const AT_ONCE: usize = 8;

/// A line for each protected service whose files a lost host would take along, or that could not be examined.
pub(crate) async fn unmounted_data(session: &Session) -> Result<Vec<String>> {
    let filters = Filters::new().add("label", PROTECTED_LABEL).to_json();
    let query = [("filters", filters.as_str()), ("status", "true")];
    let mut services: Vec<Service> = session.client.get("/services", &query).await?;
    services.retain(|it| {
        let runs = it.service_status.iter().any(|it| it.running_tasks > 0);
        runs && it.job_status.is_none() && !Condition::Files.is_in(&it.spec.labels)
    });
    services.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
    let lines = stream::iter(services).map(|it| line_of(session, it));
    let lines: Vec<_> = lines.buffered(AT_ONCE).collect().await;
    Ok(lines.into_iter().flatten().collect())
}

async fn line_of(session: &Session, service: Service) -> Option<String> {
    let name = &service.spec.name;
    let what = match first_file(session, &service).await {
        Ok(file) => format!(
            "has {} outside of its mounts: mount a volume there",
            printable(&file?)
        ),
        Err(error) => format!("may have files outside of its mounts ({error}): let an admin look"),
    };
    let stack = service
        .spec
        .labels
        .get(NAMESPACE)
        .map_or("", String::as_str);
    let key = name.strip_prefix(&format!("{stack}_")).unwrap_or(name);
    let condition = Condition::Files.name();
    Some(format!(
        "service {name} {what}, or deploy with `--accept {key}:{condition}`"
    ))
}

async fn first_file(session: &Session, service: &Service) -> Result<Option<String>> {
    let spec = (service.spec.task_template.container_spec.clone()).unwrap_or_default();
    let secrets = spec
        .secrets
        .iter()
        .flat_map(|it| &it.file)
        .map(|it| &it.name);
    let configs = spec
        .configs
        .iter()
        .flat_map(|it| &it.file)
        .map(|it| &it.name);
    let targets = secrets
        .chain(configs)
        .chain(spec.mounts.iter().map(|it| &it.target));
    let targets = Vec::from_iter(targets.map(|it| notation::path::absolute("/", it)));
    for Target {
        client, container, ..
    } in target::all(session, &service.id).await?
    {
        let route = |rest| object("/containers", &container, rest);
        let details: Container = client.get(&route("/json")?, &[]).await?;
        let changes: Option<Vec<FileChange>> = client.get(&route("/changes")?, &[]).await?;
        let changes = changes.unwrap_or_default();
        let mounts = details
            .mounts
            .iter()
            .map(|it| &it.destination)
            .chain(&targets);
        let mut paths = suspects(&changes, &Vec::from_iter(mounts.map(String::as_str)));
        paths.retain(|it| matches!(it.0, Kind::Database | Kind::Unknown));
        for (index, (_, path)) in paths.into_iter().enumerate() {
            let is_data = index >= MAX_EXAMINED
                || match client.head(&route("/archive")?, &[("path", path)]).await {
                    Err(Error::Api { status: 404, .. }) => false,
                    headers => stat_in(&headers?).is_none_or(|it| is_regular(&it)),
                };
            if is_data {
                return Ok(Some(path.to_owned()));
            }
        }
    }
    Ok(None)
}
