//! Carries out the decisions. With `--check`, the same code sends dry runs and transfers nothing.

pub(crate) mod images;
mod secrets;
mod services;
pub(crate) mod stream;
#[cfg(test)]
mod tests;
mod volumes;

use crate::MigrateArgs;
use crate::decide::services::Migrant;
use crate::decide::volumes::Transfer;
use crate::decide::{self, Swarms};
use crate::docker::Docker;
use crate::report::{Level, Report};
use api_types::IdResponse;
use api_types::network::Network;
use api_types::swarm::Node;
use client::{DRY_RUN, Error, Result, escape};
use console::session::Session;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The networks that every swarm has.
const PREDEFINED: [&str; 3] = ["host", "bridge", "none"];

/// One run of the command.
struct Run<'a> {
    session: &'a mut Session,
    args: &'a MigrateArgs,
    dockers: &'a [Docker],
    swarms: &'a Swarms,
    report: Report,
    /// The IDs of Starling's networks, secrets and configs, by keys such as `secret key`.
    ids: BTreeMap<String, String>,
    /// The node labels that `--check` would have copied.
    missing_labels: BTreeSet<String>,
    /// The images that were copied, or would have been, by their tags in Starling.
    tagged: BTreeMap<String, api_types::image::Image>,
}

/// Copies whatever can be copied. A problem with one object holds back only the services that need it.
pub(crate) async fn all(
    session: &mut Session,
    args: &MigrateArgs,
    dockers: &[Docker],
    swarms: &Swarms,
) -> Result<Report> {
    let mut report = Report::accepting(args.stack.accepted());
    decide::nodes::check_renames(swarms).map_err(Error::Usage)?;
    let migrants =
        decide::services::translate(swarms, &args.only, &mut report).map_err(Error::Usage)?;
    let users = decide::volumes::users(swarms, &migrants, &mut report);
    let volumes = swarms.source.hosts.iter().flat_map(|it| &it.volumes);
    let known = BTreeSet::from_iter(volumes.map(|it| &it.name));
    if let Some(name) = args.overwrite.iter().find(|it| !known.contains(it)) {
        return Err(Error::usage(format!(
            "--overwrite {name}: no host of --from has this volume"
        )));
    }
    let mut transfers =
        decide::volumes::transfers(swarms, &users, args.only.is_empty(), &mut report);
    let labelled = decide::nodes::compare(swarms, &mut report);
    if report.holds_back("swarm") && !args.check {
        return Ok(report);
    }
    let mut run = Run {
        session,
        args,
        dockers,
        swarms,
        report,
        ids: ids(swarms),
        missing_labels: BTreeSet::new(),
        tagged: BTreeMap::new(),
    };
    for node in &labelled {
        let object = format!("node {}", node.description.hostname);
        let done = run.label(&object, node).await;
        run.record(&object, done)?;
    }
    let needs = BTreeSet::from_iter(
        migrants
            .iter()
            .filter(|it| it.is_selected)
            .flat_map(Migrant::needs),
    );
    run.networks(&needs).await?;
    run.secrets_and_configs(&needs).await?;
    // A service is down until its turn, so those with the fewest volumes go first, and unused volumes last.
    let uses = |migrant: &Migrant, transfer: &Transfer| {
        let mut users = users.get(&transfer.volume.name).into_iter().flatten();
        users.any(|it| it.service.docker.id == migrant.docker.id)
    };
    let mut selected = Vec::from_iter(migrants.iter().filter(|it| it.is_selected));
    selected.sort_by_cached_key(|migrant| transfers.iter().filter(|it| uses(migrant, it)).count());
    for migrant in selected {
        let own = Vec::from_iter(transfers.extract_if(.., |it| uses(migrant, it)));
        run.volumes(&own).await?;
        let done = run.service(migrant, &users).await;
        run.record(&migrant.object(), done)?;
    }
    run.volumes(&transfers).await?;
    Ok(run.report)
}

fn ids(swarms: &Swarms) -> BTreeMap<String, String> {
    let target = &swarms.target;
    let key = |kind: &str, name: &str, id: &str| (format!("{kind} {name}"), id.to_owned());
    let mut ids = BTreeMap::from_iter(PREDEFINED.map(|name| key("network", name, name)));
    ids.extend(
        target
            .networks
            .iter()
            .map(|it| key("network", &it.name, &it.id)),
    );
    ids.extend(
        target
            .secrets
            .iter()
            .map(|it| key("secret", &it.spec.name, &it.id)),
    );
    ids.extend(
        target
            .configs
            .iter()
            .map(|it| key("config", &it.spec.name, &it.id)),
    );
    ids
}

/// The text of an error that concerns one object. Errors that would repeat for every object end the run.
fn finding(error: Error) -> Result<String> {
    match error {
        Error::Connect { .. } | Error::Permission { .. } | Error::Output(_) => Err(error),
        Error::Api { message, .. } => Ok(message),
        error => Ok(error.to_string()),
    }
}

impl Run<'_> {
    fn record(&mut self, object: &str, done: Result<()>) -> Result<()> {
        if let Err(error) = done {
            self.report.add(Level::Error, object, finding(error)?);
        }
        Ok(())
    }

    /// Prints what was done to an object, such as `created`.
    fn did(&mut self, object: &str, action: &str) -> Result<()> {
        let mood = if self.args.check { "would be " } else { "" };
        self.session
            .console
            .line(format!("{object}: {mood}{action}"))
    }

    fn unchanged(&mut self, object: &str) -> Result<()> {
        self.session.console.line(format!("{object}: unchanged"))
    }

    fn takes(&self, object: &str, needs: &BTreeSet<String>) -> bool {
        self.args.only.is_empty() || needs.contains(object)
    }

    /// Creates a network, secret or config.
    async fn create(&mut self, object: &str, path: &str, body: &impl Serialize) -> Result<()> {
        let client = &self.session.client;
        if self.args.check {
            client.post(path, &[DRY_RUN], Some(body)).await?;
        } else {
            let created: IdResponse = client.post_json(path, &[], Some(body)).await?;
            self.ids.insert(object.to_owned(), created.id);
        }
        self.did(object, "created")
    }

    async fn label(&mut self, object: &str, labelled: &Node) -> Result<()> {
        let path = format!("/nodes/{}", escape(&labelled.id));
        // A node's version changes with its status too, so it is read just before the write.
        let mut node: Node = self.session.client.get(&path, &[]).await?;
        let mut missing = labelled.spec.labels.clone();
        missing.retain(|key, _| !node.spec.labels.contains_key(key));
        let keys = Vec::from_iter(missing.keys().cloned());
        if self.args.check {
            self.missing_labels.extend(keys.clone());
        } else {
            node.spec.labels.extend(missing);
            let (path, version) = (format!("{path}/update"), node.version.index.to_string());
            self.session
                .client
                .post(&path, &[("version", &version)], Some(&node.spec))
                .await?;
        }
        self.did(object, &format!("labelled with {}", keys.join(", ")))
    }

    async fn networks(&mut self, needs: &BTreeSet<String>) -> Result<()> {
        let (swarms, mut requests) = (self.swarms, Vec::new());
        let is_own = |it: &&Network| !PREDEFINED.contains(&it.name.as_str());
        for network in swarms.source.networks.iter().filter(is_own) {
            let object = format!("network {}", network.name);
            if !self.takes(&object, needs) {
                continue;
            }
            match decide::networks::request(swarms, network, &mut self.report) {
                Some(request) => requests.push((object, request)),
                None if network.ingress || self.report.holds_back(&object) => {}
                None => self.unchanged(&object)?,
            }
        }
        // A network without a subnet could otherwise be given that of a later one.
        requests.sort_by_key(|(_, it)| it.ipam.as_ref().is_none_or(|it| it.config.is_none()));
        let mut refused = Vec::new();
        for (object, request) in requests {
            let done = self.create(&object, "/networks/create", &request).await;
            match (done, decide::networks::fallback(swarms, &request)) {
                (
                    Err(Error::Api {
                        status: 400..500, ..
                    }),
                    Some(other),
                ) => refused.push((object, other)),
                (done, _) => self.record(&object, done)?,
            }
        }
        for (object, request) in refused {
            let done = self.create(&object, "/networks/create", &request).await;
            if done.is_ok() {
                self.report.add(Level::Note, &object, "it gets another subnet, because Starling's ingress network is in use and overlaps its own");
            }
            self.record(&object, done)?;
        }
        Ok(())
    }
}
