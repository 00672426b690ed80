//! Finds a project's data on its host, and names what is left behind.

use super::layers::Search;
use super::layout::{Data, Origin, is_up, is_within, name_of};
use super::{Run, files};
use crate::report::{Level, Report};
use api_types::container::{Container, Summary};
use api_types::volume::VolumeList;
use client::{Error, Result};
use std::collections::BTreeSet;

/// The ports that have one address although they ask for none, as with the daemon's option `ip`, which no Compose file shows.
pub(super) fn bound_by_default<'a>(
    container: &'a Summary,
    details: &Container,
) -> Vec<(u16, &'a str)> {
    let asked = details
        .host_config
        .iter()
        .flat_map(|it| &it.port_bindings)
        .flatten();
    let asked =
        Vec::from_iter(asked.filter(|it| it.1.iter().flatten().all(|it| it.host_ip.is_empty())));
    let bound = container.ports.iter().filter(|port| {
        let key = format!("{}/{}", port.private_port, port.kind);
        !matches!(port.ip.as_str(), "" | "0.0.0.0" | "::") && asked.iter().any(|it| *it.0 == key)
    });
    bound.map(|it| (it.private_port, it.ip.as_str())).collect()
}

/// Docker's archive has the host's IDs. Its API does not tell the map, whereas a container sees the right ones.
pub(super) fn refuse_remapped(data: &Data, report: &mut Report) {
    let (name, Origin::Volume(source) | Origin::Path(source)) = (&data.name, &data.origin);
    report.add(Level::Error, &format!("volume {name}"), format!(
        "Docker uses userns-remap, so the copy would have the wrong owners. Stop the project, pipe the output of 'docker run --rm -v {}:/v:ro busybox tar -cC /v .' into 'starling volume import {name}', and pass --skip {name}",
        notation::words::quote(source)
    ));
}

impl Run<'_> {
    pub(super) async fn survey(&mut self) -> Result<Vec<Data>> {
        let (old, args, report) = (self.old, self.args, &mut self.report);
        let volumes: VolumeList = old.daemon.get("/volumes", &[]).await?;
        let mut data = (old.project).volumes(&volumes.volumes.unwrap_or_default(), report);
        let mut binds = old.project.binds(report);
        let mut skipped = BTreeSet::new();
        let mut is_skipped = |matches: &dyn Fn(&str) -> bool| {
            let found = Vec::from_iter(args.skip.iter().filter(|it| matches(it)));
            skipped.extend(found.clone());
            !found.is_empty()
        };
        data.retain(|data| !is_skipped(&|it| data.name == it));
        binds.retain(|bind| !is_skipped(&|it| is_within(&bind.source, it)));
        let paths = binds.iter().map(|it| Origin::Path(it.source.clone()));
        let origins = data.iter().map(|it| it.origin.clone()).chain(paths);
        old.mount(origins.collect()).await?;
        for bind in &mut binds {
            old.examine(bind).await?;
        }
        let mut written = files::read(old).await;
        if !args
            .stack
            .files_or(self.started.clone())
            .env_files
            .is_empty()
        {
            written.values.clear();
        }
        self.variables.clone_from(&written.values);
        self.started.profiles.clone_from(&written.profiles);
        let active = args.stack.files_or(self.started.clone()).profiles;
        files::name_inactive(&written, &active, report);
        data.extend((old.project).directories(&binds, written.sources.as_ref(), report));
        files::name_the_rest(old, &written, &binds, &data, report);
        // Only now do directories have their names.
        data.retain(|data| !is_skipped(&|it| data.name == it));
        data.sort_by(|a, b| a.name.cmp(&b.name));
        for name in &args.skip {
            let holds =
                |it: &&Data| matches!(&it.origin, Origin::Path(outer) if is_within(name, outer));
            if let Some(outer) = data.iter().find(holds) {
                let outer = &outer.from;
                return Err(Error::usage(format!(
                    "--skip {name}: {outer} is copied as a whole"
                )));
            }
            if !skipped.contains(name) {
                return Err(Error::usage(format!(
                    "--skip {name}: name a volume that --check lists, or the absolute path of a bind"
                )));
            }
            report.add(Level::Note, name, "it is not copied, because of --skip");
        }
        if old.remaps_users() && !old.daemon.is_starling {
            data.iter().for_each(|it| refuse_remapped(it, report));
        }
        let is_known = |name: &&String| data.iter().any(|it| it.name == **name);
        if let Some(name) = args.overwrite.iter().find(|it| !is_known(it)) {
            return Err(Error::usage(format!(
                "--overwrite {name}: name a volume that --check lists"
            )));
        }
        Ok(data)
    }

    /// Refuses the data in no volume, and the writers that this command does not stop. Returns the containers that a reboot would
    /// start beside the stack.
    pub(super) async fn examine_containers(&mut self, data: &[Data]) -> Result<Vec<String>> {
        let (old, mut revived) = (self.old, Vec::new());
        let (own, host) = (&old.project.containers, &old.info.name);
        for container in own {
            let details = old.inspect(&container.id).await?.unwrap_or_default();
            (old.examine_layer(container, Search::Thorough, &mut self.report)).await;
            if (details.host_config).is_some_and(|it| it.restart_policy.name == "always") {
                revived.push(name_of(container).to_owned());
            }
        }
        if self
            .own_node()
            .is_some_and(|it| it.manager_status.is_some())
        {
            self.report.add(Level::Step, "networks", format!(
                "the stack needs the names of the project's networks. After the copy, run on {host}, without -v: starling compose -p {} down",
                old.project.name
            ));
        }
        if !revived.is_empty() {
            let text = "it becomes unless-stopped, so that no reboot starts the old project beside the stack";
            self.report.add(Level::Note, "restart: always", text);
        }
        for other in old.containers().await?.iter().filter(|it| is_up(it)) {
            // Once the stack runs, its tasks write there.
            let is_task = other.labels.contains_key("com.docker.swarm.task.id");
            let mut checked = data.iter().filter(|it| !(is_task && self.is_in_place(it)));
            if let Some(data) = checked.find(|it| it.is_written_by(other))
                && !own.iter().any(|it| it.id == other.id)
            {
                self.report.add(Level::Error, &format!("volume {}", data.name), format!(
                    "container {} can write to it, and is not a service of the project: stop it, or pass --skip {}",
                    name_of(other), data.name
                ));
            } else if let Some(data) = data.iter().find(|it| it.is_below_bind_of(other))
                && !is_task
                && !own.iter().any(|it| it.id == other.id)
            {
                let name = name_of(other);
                self.report.refuse(&format!("volume {}", data.name), &format!("{name}:writes"), &format!(
                    "container {name} can write to a directory around it, and is not a service of the project: stop it"
                ));
            }
        }
        Ok(revived)
    }
}
