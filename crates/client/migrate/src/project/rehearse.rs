//! Runs the deploy's dry run on the checkout, and compares its services with the project's containers.

use super::compare::{Findings, Original, Settings};
use super::files::{self, fetch_command};
use super::layout::{Data, Origin, image_name, is_up, is_within, name_of, service_of};
use super::{Run, Step, images::Wanted, pull};
use crate::decide::archive::{Member, relative};
use crate::report::Level;
use api_types::container::Summary;
use api_types::service::ServiceSpec;
use api_types::starling::DryRunPlan;
use client::{DRY_RUN, Error, Result};
use compose::stack::service_name;
use deploy::stack::{Copies, FirstDeploy, Rehearsed};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::Path;

/// The largest archive of a bind that is compared with its upload: four times the limit of those.
const MAX_SETTINGS_BYTES: usize = 32 << 20;

/// Reads the archive of a bind. Its first name is that of the bind itself.
fn settings(tar: &[u8]) -> io::Result<Settings> {
    let mut all = Settings::new();
    for entry in tar::Archive::new(tar).entries()? {
        let (mut entry, mut content) = (entry?, Vec::new());
        let (header, path) = (entry.header(), relative(&entry.path_bytes()));
        let path = String::from_utf8_lossy(&path).into_owned();
        let path = path.split_once('/').map_or("", |it| it.1);
        if header.entry_type().is_file() && !path.split('/').any(|it| it == ".git") {
            let member = Member {
                uid: header.uid()?,
                gid: header.gid()?,
                mode: header.mode()?,
                ..Member::default()
            };
            entry.read_to_end(&mut content)?;
            all.insert(path.to_owned(), (member, content));
        }
    }
    Ok(all)
}

impl<'a> Run<'a> {
    /// The deploy of the checkout, or why there is none.
    fn first_deploy(&mut self) -> Result<std::result::Result<FirstDeploy, String>> {
        let (project, flags) = (&self.old.project, &self.args.stack);
        if self.own_node().is_some() {
            return Ok(Err(format!(
                "{} is a node of this swarm, where the stack takes the project's own volumes and ports: copy without --deploy, and deploy afterwards",
                self.old.info.name
            )));
        }
        let choice = flags.files_or(self.started.clone());
        let is_here = |name: &str| name == "-" || Path::new(name).exists();
        let has_checkout = match choice.files.first() {
            Some(first) => is_here(first),
            None => files::USUAL_NAMES.into_iter().any(is_here),
        };
        if !has_checkout {
            let name = choice.files.first().map_or("Compose file", String::as_str);
            return Ok(Err(format!(
                "this directory has no {name}: run the command in the project's checkout"
            )));
        }
        let named = choice.files.iter().chain(&choice.env_files);
        let lacking = Vec::from_iter(named.filter(|it| !is_here(it)).cloned());
        if !lacking.is_empty() {
            let command = fetch_command(&self.old.daemon.address(), &project.directory, &lacking);
            self.report.add(
                Level::Error,
                "files",
                format!(
                    "this checkout lacks {}. If {} has that, run: {command}",
                    lacking.join(", "),
                    self.old.info.name
                ),
            );
        }
        let auth = self.args.with_registry_auth;
        FirstDeploy::new(&project.name, flags, choice, auth).map(Ok)
    }

    /// Returns the deploy if its dry run has succeeded. All that would fail is in the report.
    pub(super) async fn rehearse(
        &mut self,
        (data, steps): (&[Data], &[Step<'_>]),
        images: &[Wanted],
    ) -> Result<Option<(FirstDeploy, Rehearsed)>> {
        let originals = self.originals().await?;
        let addresses = originals.iter().flat_map(Original::own_addresses);
        if let Some(address) = addresses.max() {
            self.report.add(Level::Note, "addresses", format!(
                "containers have ones such as {address}. Tasks and routers have others, in 10.0.0.0/8 by default: allow those in the grants of a database and in lists of trusted proxies"
            ));
        }
        let deploy = match self.args.check || self.args.deploy {
            true => self.first_deploy()?.map_err(Some),
            false => Err(None),
        };
        let deploy = match deploy {
            Ok(deploy) => deploy,
            Err(Some(why)) if self.args.deploy => return Err(Error::Usage(why)),
            Err(why) => {
                if let Some(why) = why {
                    let text = format!("it was not rehearsed, because {why}");
                    self.report.add(Level::Step, "deploy", text);
                }
                for original in &originals {
                    original.without_checkout(&mut self.findings(&original.summary));
                }
                return Ok(None);
            }
        };
        self.is_rehearsed = true;
        let host_of = |data: &Data| {
            let step = steps.iter().find(|it| it.0.name == data.name);
            step.map_or(String::new(), |it| it.1.description.hostname.clone())
        };
        let copies = Copies {
            volumes: (data.iter().map(|it| (it.name.clone(), host_of(it)))).collect(),
            images: images.iter().map(Wanted::declared).collect(),
            variables: self.variables.clone(),
        };
        let rehearsed = match deploy.rehearse(self.session, copies).await {
            Ok(rehearsed) => rehearsed,
            Err(error @ (Error::Failed(_) | Error::Usage(_) | Error::Api { .. })) => {
                let text = error.to_string().replace('\n', "\n  ");
                self.report.add(Level::Error, "deploy", text);
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        for (name, why) in &rehearsed.failures {
            let text = format!("service {name} would fail to run: {why}");
            self.report.add(Level::Error, "deploy", text);
        }
        for spec in &rehearsed.services {
            self.try_on_its_node(spec, steps).await?;
        }
        for original in &originals {
            self.compare(original, &rehearsed, data).await;
        }
        if self.args.check {
            self.session.console.text(&rehearsed.table)?;
        }
        let line = "deploy: rehearsed, and compared with the project's containers";
        self.session.console.line(line)?;
        Ok(Some((deploy, rehearsed)))
    }

    fn findings<'f>(&'f mut self, container: &'f Summary) -> Findings<'f> {
        Findings {
            report: &mut self.report,
            service: service_of(container),
            is_rehearsed: self.is_rehearsed,
        }
    }

    /// The newest container of each service.
    async fn originals(&self) -> Result<Vec<Original>> {
        let (old, mut newest) = (self.old, BTreeMap::new());
        let mut containers = Vec::from_iter(&old.project.containers);
        containers.sort_by_key(|it| (is_up(it), it.created));
        newest.extend(containers.into_iter().map(|it| (service_of(it), it)));
        let mut others = old.containers().await?;
        others.retain(|it| is_up(it) && old.project.containers.iter().all(|own| own.id != it.id));
        let networks = |it: &Summary| {
            let names = it.network_settings.iter().flat_map(|it| it.networks.keys());
            BTreeSet::from_iter((names.filter(|it| !compose::stack::is_predefined(it))).cloned())
        };
        let mut all = Vec::new();
        for summary in newest.values() {
            let details = old.inspect(&summary.id).await?.unwrap_or_default();
            let image = old.daemon.image(&summary.image_id).await?;
            let near = (others.iter()).filter(|it| !networks(it).is_disjoint(&networks(summary)));
            let names = near.flat_map(|it| [name_of(it), service_of(it)]);
            let names = names.filter(|it| !it.is_empty() && !newest.contains_key(it));
            let name = image_name(&old.project.name, summary, &details);
            all.push(Original {
                copied_as: self.copied_as.get(&name).cloned(),
                tag_has_moved: self.moved_tags.contains(&name),
                image: name,
                image_config: image.map(|it| it.config.unwrap_or_default()),
                users: old.users(summary).await,
                neighbours: names.map(str::to_owned).collect(),
                summary: (*summary).clone(),
                details,
            });
        }
        Ok(all)
    }

    /// The dry run knows of no claim yet, so it may have chosen a node that will not have the data.
    async fn try_on_its_node(&mut self, spec: &ServiceSpec, steps: &[Step<'_>]) -> Result<()> {
        let Some(node) = pull::node_of_data(spec, steps) else {
            return Ok(());
        };
        let mut trial = pull::job(&self.old.project.name, 0, spec, Some(node));
        trial.mode =
            api_types::from_value(serde_json::json!({"Replicated": {}})).unwrap_or_default();
        (trial.task_template.resources).clone_from(&spec.task_template.resources);
        trial.name += "-trial";
        let client = &self.session.client;
        let plan = client.post_json("/services/create", &[DRY_RUN], Some(&trial));
        let plan: DryRunPlan = plan.await?;
        if let Some(task) = plan.unplaced.first() {
            self.report.add(
                Level::Error,
                "deploy",
                format!(
                    "service {} could not run on {}, where its data goes ({}): pass --node {}=NODE",
                    spec.name, node.description.hostname, task.reason, self.old.info.name
                ),
            );
        }
        Ok(())
    }

    async fn compare(&mut self, original: &Original, rehearsed: &Rehearsed, data: &[Data]) {
        let (old, container) = (self.old, &original.summary);
        let name = service_name(&old.project.name, service_of(container));
        let Some(spec) = rehearsed.services.iter().find(|it| it.name == name) else {
            if is_up(container) {
                let text = "it runs, but the stack would lack it: add it to the checkout, or name its file with -c or its profile with --profile";
                self.findings(container).fails("service", text);
            }
            return;
        };
        original.compare(spec, data, &mut self.findings(container));
        let is_copied = |path: &str| {
            let mut origins = data.iter().map(|it| &it.origin);
            origins.any(|it| matches!(it, Origin::Path(outer) if is_within(path, outer)))
        };
        let containers = spec.task_template.container_spec.iter();
        for secret in containers.flat_map(|it| &it.secrets) {
            let target = secret.file.as_ref().map_or("", |it| &it.name);
            let mut binds = container.mounts.iter().filter(|it| it.kind == "bind");
            let bind = binds.find(|it| Path::new(&it.destination) == Path::new(target));
            let (Some(bind), Some(new)) = (bind, rehearsed.uploads.get(&secret.secret_name)) else {
                continue;
            };
            // A setting over a file of a volume gets that file's owner.
            if is_copied(&bind.source) {
                continue;
            }
            let origin = Origin::Path(notation::path::clean(&bind.source));
            let tar = old.small_archive(&origin, "", MAX_SETTINGS_BYTES).await;
            let to = &mut self.findings(container);
            let Some(mut theirs) = tar.and_then(|it| settings(&it).ok()) else {
                to.fails(target, &format!(
                    "its files at {target} could not be compared with the checkout, which may lack some: see that root can read them, and that they are only settings"
                ));
                continue;
            };
            theirs.retain(|path, _| !is_copied(&format!("{}/{path}", bind.source)));
            original.upload(target, (&theirs, new), to);
        }
    }
}
