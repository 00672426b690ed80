//! Finds the data that the project's containers have outside of their mounts. No copy has it, and a task would lose it.

use super::Run;
use super::layout::{is_up, name_of, service_of};
use super::old::Old;
use crate::report::{Level, Report};
use api_types::Timestamp;
use api_types::container::Summary;
use api_types::files::FileChange;
use client::{Error, Result, escape};
use commands::layer::{Kind, is_database, is_regular, suspects};
use notation::words::quote;
use std::io::Read;

/// The files that a refusal names.
const MAX_NAMED: usize = 5;
/// The paths of a container that are examined. Each takes a request or two. Of the others, only caches count as dispensable.
const MAX_EXAMINED: usize = 200;
/// The start of a file's archive that is read: its headers and its first block.
const START_BYTES: usize = 16 << 10;
/// How long after a container's creation or start its entrypoint may still write settings.
const START_SECONDS: i64 = 60;

/// What is looked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Search {
    /// Also databases in caches, by their content.
    Thorough,
    /// Only what paths tell, because the project is down meanwhile.
    Quick,
}

impl Old {
    async fn has_database(&self, route: &str, path: &str) -> Result<bool> {
        let mut download = self.daemon.download(route, &[("path", path)]).await?;
        let (mut tar, mut start) = (Vec::new(), Vec::new());
        while tar.len() < START_BYTES
            && let Some(bytes) = download.next().await?
        {
            tar.extend_from_slice(&bytes);
        }
        let mut read = || match tar::Archive::new(&tar[..]).entries()?.next() {
            Some(entry) => entry?.read_to_end(&mut start),
            None => Ok(0),
        };
        read().map_err(Error::file(format!("cannot read {path}")))?;
        Ok(is_database(&start))
    }

    async fn was_starting(&self, container: &Summary, time: Timestamp) -> Result<bool> {
        let state = self.inspect(&container.id).await?.and_then(|it| it.state);
        let started = state.and_then(|it| it.started_at.parse::<Timestamp>().ok());
        let starts = [Some(container.created), started.map(|it| it.unix_seconds())];
        let is_soon = |start: i64| (start..start + START_SECONDS).contains(&time.unix_seconds());
        Ok(starts.into_iter().flatten().any(is_soon))
    }

    /// Some files of data, databases first. The search ends once it has more than [`MAX_NAMED`].
    async fn unmounted(&self, container: &Summary, search: Search) -> Result<Vec<(Kind, String)>> {
        let of = |route: &str| format!("/containers/{}/{route}", escape(&container.id));
        let changes: Option<Vec<FileChange>> = self.daemon.get(&of("changes"), &[]).await?;
        let (changes, route) = (changes.unwrap_or_default(), of("archive"));
        let mounts = Vec::from_iter(container.mounts.iter().map(|it| it.destination.as_str()));
        let mut found = Vec::new();
        for (index, (kind, path)) in suspects(&changes, &mounts).into_iter().enumerate() {
            let is_examined = index < MAX_EXAMINED;
            let is_left_out = kind == Kind::Cache && (search == Search::Quick || !is_examined);
            if is_left_out || found.len() > MAX_NAMED {
                break;
            }
            if !is_examined {
                found.push((kind, path.to_owned()));
                continue;
            }
            let stat = self.daemon.stat_if_any(&route, path).await?;
            let Some(stat) = stat.filter(is_regular) else {
                continue;
            };
            let is_data = match kind {
                Kind::Database | Kind::Unknown => true,
                Kind::Generated => !self.was_starting(container, stat.mtime).await?,
                Kind::Cache if stat.size == 0 => false,
                Kind::Cache => match self.has_database(&route, path).await {
                    // Temporary files come and go.
                    Err(_) if self.daemon.stat_if_any(&route, path).await?.is_none() => false,
                    answer => answer?,
                },
            };
            if is_data {
                let is_database = matches!(kind, Kind::Database | Kind::Cache);
                let kind = if is_database { Kind::Database } else { kind };
                found.push((kind, path.to_owned()));
            }
        }
        found.sort_by_key(|it| it.0);
        Ok(found)
    }

    /// Refuses a container that has data outside of its mounts, or whose changes cannot be read.
    pub(super) async fn examine_layer(
        &self,
        container: &Summary,
        search: Search,
        report: &mut Report,
    ) {
        let (service, name) = (service_of(container), name_of(container));
        let (program, host) = (self.program(), &self.info.name);
        let accept = format!("{service}:files");
        if report.accepts(&accept) {
            return;
        }
        let text = match self.unmounted(container, search).await {
            Err(error) => format!(
                "the changes of container {name} cannot be read, and may be data that stays behind ({error}): see that '{program} diff {name}' works on {host}"
            ),
            Ok(found) => {
                let Some((_, first)) = found.first() else {
                    return;
                };
                let named = found.iter().take(MAX_NAMED).map(|(kind, path)| match kind {
                    Kind::Database => format!("the database {path}"),
                    _ => path.clone(),
                });
                let named = Vec::from_iter(named).join(", ");
                let more = match found.len() > MAX_NAMED {
                    true => format!(" and more, which '{program} diff {name}' lists"),
                    false => String::new(),
                };
                format!(
                    "files outside of its mounts would stay behind: {named}{more}. To keep them, stop it on {host}, save each with `{program} cp -a {} .`, and recreate it with a mount that has them",
                    quote(&format!("{name}:{first}"))
                )
            }
        };
        report.refuse(&format!("service {service}"), &accept, &text);
    }
}

impl Run<'_> {
    /// A program may save its data only when it stops.
    pub(super) async fn confirm_layers(&self) -> Result<()> {
        let mut report = Report::accepting(self.args.stack.accepted());
        for container in self.old.project.containers.iter().filter(|it| is_up(it)) {
            (self
                .old
                .examine_layer(container, Search::Quick, &mut report))
            .await;
        }
        match report.at(Level::Error).next() {
            Some(problem) => Err(Error::Failed(format!("{problem} (found after the stop)"))),
            None => Ok(()),
        }
    }
}
