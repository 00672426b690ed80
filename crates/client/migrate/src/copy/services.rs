//! Creates services stopped, and starts those that are complete.

use super::{Run, finding};
use crate::decide::runtimes;
use crate::decide::services::{
    Migrant, State, has_same_origin, last_tasks, needs_write, runs_once, stamp, started, stopped,
    stopped_after_switch, with_ids,
};
use crate::decide::trials::{one_setting_each, without_constraints_on};
use crate::decide::volumes::Users;
use crate::report::Level;
use api_types::service::{Service, ServiceCreateResponse, ServiceSpec};
use api_types::starling::DryRunPlan;
use api_types::swarm_images::ImageNote;
use client::{DRY_RUN, Error, Query, Result, escape};
use notation::reason::ImageReason;
use serde::Serialize;
use serde::de::DeserializeOwned;

impl Run<'_> {
    pub(super) async fn service(&mut self, migrant: &Migrant<'_>, users: &Users<'_>) -> Result<()> {
        let object = migrant.object();
        let ours = match migrant.state {
            State::Switched => {
                if let Some((level, why)) = stopped_after_switch(self.swarms, migrant.docker) {
                    self.report.add(level, &object, why);
                }
                return self
                    .session
                    .console
                    .line(format!("{object}: already switched"));
            }
            State::Foreign => {
                self.report.add(Level::Note, &object, "Starling's service of this name was deployed or started by hand, and is left as it is");
                return Ok(());
            }
            State::Copied(ours) => Some(ours),
            State::Absent => None,
        };
        let mut spec = migrant.spec.clone();
        self.session.client.forget_registry_auth();
        if let Some(container) = &mut spec.task_template.container_spec {
            match self.image(migrant, &container.image).await {
                Ok(image) => container.image = image,
                Err(error) => self.report.add(Level::Error, &object, finding(error)?),
            }
            if self.args.with_registry_auth {
                self.session.use_registry_auth(&container.image, true)?;
            }
        }
        stamp(&mut spec);
        let current = ours.filter(|it| has_same_origin(&it.spec, &spec));
        let spec = current.map_or_else(|| stopped(with_ids(spec, &self.ids)), |it| it.spec.clone());
        let unplaced = self
            .try_out(&object, ours.is_some(), started(spec.clone()))
            .await?;
        let missing = Vec::from_iter(migrant.needs().into_iter().filter(|it| {
            self.report.holds_back(it) || !(self.args.check || self.ids.contains_key(it))
        }));
        if !missing.is_empty() {
            self.report.add(
                Level::Error,
                &object,
                format!("it needs {}", missing.join(", ")),
            );
        }
        let is_refused = self.report.holds_back(&object);
        if let Some((placed, why)) = unplaced {
            // Tasks that are pending in Docker too lose nothing.
            let in_docker = last_tasks(&self.swarms.source, migrant.docker).len();
            let level = if placed < in_docker {
                Level::Error
            } else {
                Level::Note
            };
            self.report.add(
                level,
                &object,
                format!("not all tasks would find a node: {why}"),
            );
        }
        // The service is copied in spite of this problem, because the remedy is an update of the copy.
        self.check_runtime(migrant, &spec).await?;
        if is_refused {
            return Ok(());
        }
        if needs_write(current.is_some(), self.args) {
            self.write(&object, ours.is_some(), &spec).await?;
            self.did(&object, if ours.is_some() { "updated" } else { "created" })?;
        } else {
            self.unchanged(&object)?;
        }
        if runs_once(&self.swarms.source, migrant.docker) {
            self.report.add(
                Level::Note,
                &object,
                "it is a job or has run to its end, so it stays stopped; 'starling service start' runs it",
            );
        } else if self.args.start && self.may_start(migrant, users) {
            self.write(&object, true, &started(spec)).await?;
            self.did(&object, "started")?;
        }
        Ok(())
    }

    async fn check_runtime(&mut self, migrant: &Migrant<'_>, spec: &ServiceSpec) -> Result<()> {
        let swarms = self.swarms;
        let special = runtimes::special(&swarms.source, migrant.docker);
        if special.is_empty() {
            return Ok(());
        }
        let Some(container) = migrant.container() else {
            return Ok(());
        };
        let image = self.find_image(migrant, &container.image).await?;
        let config = image.and_then(|(_, image)| image.config);
        let image_env = config.map(|it| it.env).unwrap_or_default();
        if let Some(problem) = runtimes::problem(&special, spec, &image_env) {
            self.report.add(Level::Error, &migrant.object(), problem);
        }
        Ok(())
    }

    fn may_start(&mut self, migrant: &Migrant<'_>, users: &Users<'_>) -> bool {
        let object = migrant.object();
        if self.swarms.source.runs(migrant.docker) {
            self.report
                .add(Level::Wait, &object, "it still runs in Docker");
        }
        for (name, users) in users {
            let volume = format!("volume {name}");
            if self.report.holds_back(&volume)
                && users
                    .iter()
                    .any(|it| it.service.docker.id == migrant.docker.id)
            {
                self.report.add(
                    Level::Wait,
                    &object,
                    format!("it starts once {volume} is copied"),
                );
            }
        }
        !self.report.holds_back(&object)
    }

    /// Reports all that the daemon would refuse. If a task would find no node, returns how many would, and why.
    async fn try_out(
        &mut self,
        object: &str,
        exists: bool,
        spec: ServiceSpec,
    ) -> Result<Option<(usize, String)>> {
        let spec = without_constraints_on(spec, &self.missing_labels);
        let refusal = match self
            .send::<DryRunPlan>(&spec.name, exists, &spec, &[DRY_RUN])
            .await
        {
            Ok(plan) => {
                self.remarks(object, plan.notes, plan.image_note.as_ref());
                return Ok(plan
                    .unplaced
                    .into_iter()
                    .next()
                    .map(|it| (plan.start.len(), it.reason)));
            }
            Err(error) => finding(error)?,
        };
        self.report.add(Level::Error, object, refusal);
        // An update keeps what its spec omits, so the parts are tried as new services.
        let spec = ServiceSpec {
            name: if exists { String::new() } else { spec.name },
            starling: None,
            ..spec
        };
        for part in one_setting_each(&spec) {
            if let Err(error) = self.send::<DryRunPlan>("", false, &part, &[DRY_RUN]).await {
                self.report.add(Level::Error, object, finding(error)?);
            }
        }
        Ok(None)
    }

    async fn write(&mut self, object: &str, exists: bool, spec: &ServiceSpec) -> Result<()> {
        if !self.args.check {
            let answer: ServiceCreateResponse = self.send(&spec.name, exists, spec, &[]).await?;
            self.remarks(
                object,
                answer.warnings.unwrap_or_default(),
                answer.image_note.as_ref(),
            );
        }
        Ok(())
    }

    fn remarks(&mut self, object: &str, mut remarks: Vec<String>, image: Option<&ImageNote>) {
        // Pinning each copied image is expected here.
        remarks.retain(|it| ImageNote::reason_of(it, image) != Some(ImageReason::Pinned));
        for remark in remarks {
            self.report.add(Level::Note, object, remark);
        }
    }

    async fn send<T: DeserializeOwned>(
        &self,
        name: &str,
        exists: bool,
        spec: &impl Serialize,
        query: Query<'_>,
    ) -> Result<T> {
        let client = &self.session.client;
        if !exists {
            return client
                .post_json("/services/create", query, Some(spec))
                .await;
        }
        // Copying volumes may have taken long enough for someone to start the service.
        let path = format!("/services/{}", escape(name));
        let now: Service = client.get(&path, &[]).await?;
        let own = now.spec.starling.as_ref();
        if own.is_none_or(|it| it.stopped.value().is_none()) {
            return Err(Error::Failed(
                "it was started in Starling during this run: repeat the command".into(),
            ));
        }
        let version = now.version.index.to_string();
        let mut query = query.to_vec();
        query.extend([("version", version.as_str()), ("registryAuthFrom", "spec")]);
        client
            .post_json(&format!("{path}/update"), &query, Some(spec))
            .await
    }
}
