//! Lets the nodes get the stack's images before the project stops.
//!
//! No route pulls on another node. A job does, in the way in which the stack's tasks would. Its command does not exist, so
//! nothing of the image runs.

use super::{Run, Step};
use api_types::Filters;
use api_types::service::{Service, ServiceSpec};
use api_types::swarm::Node;
use api_types::task::Task;
use client::{Error, Result, escape};
use compose::stack::IMAGE;
use console::session::Session;
use console::wait::poll;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The label of such a job. Its value is the project.
const LABEL: &str = "starling.migrate.pull";
/// The longest wait for all images: 2 GB at 10 Mbit/s.
const MAX_PULL: Duration = Duration::from_secs(30 * 60);
/// The characters of the project's name in that of a job, which may have 63.
const NAME_CHARS: usize = 36;

/// The node that gets the volumes of a service.
pub(super) fn node_of_data<'a>(spec: &ServiceSpec, steps: &[Step<'a>]) -> Option<&'a Node> {
    let containers = spec.task_template.container_spec.iter();
    let mut mounts = containers.flat_map(|it| &it.mounts);
    mounts.find_map(|mount| Some(steps.iter().find(|it| it.0.name == mount.source)?.1))
}

/// A job with the image of `spec`, on `node` or else wherever that service may run.
pub(super) fn job(project: &str, n: usize, spec: &ServiceSpec, node: Option<&Node>) -> ServiceSpec {
    let mut placement = spec.task_template.placement.clone().unwrap_or_default();
    placement.max_replicas = 0;
    (placement.constraints).extend(node.map(|it| format!("node.id=={}", it.id)));
    let image = spec.task_template.container_spec.as_ref();
    let job = json!({
        "Name": format!("{project:.NAME_CHARS$}-migrate-pull-{n}"),
        "Labels": {LABEL: project},
        "Mode": {"GlobalJob": {}},
        "TaskTemplate": {
            "ContainerSpec": {"Image": image.map(|it| &it.image), "Command": ["/starling-migrate/never-started"]},
            "RestartPolicy": {"Condition": "none"},
            "Placement": placement,
        },
    });
    api_types::from_value(job).unwrap_or_default()
}

impl Run<'_> {
    pub(super) async fn pull(
        &mut self,
        services: &[ServiceSpec],
        steps: &[Step<'_>],
    ) -> Result<()> {
        self.remove_pulls().await?;
        let (mut known, mut jobs) = (Vec::new(), Vec::new());
        for spec in services {
            let constraints = spec.task_template.placement.iter();
            let follows_data = constraints.flat_map(|it| &it.constraints).count() == 0
                && (spec.mode.replicated.as_ref()).is_some_and(|it| it.replicas.unwrap_or(1) <= 1);
            let of_stack = match steps.first() {
                Some(step) if follows_data => Some(step.1),
                _ => None,
            };
            let node = node_of_data(spec, steps).or(of_stack);
            let job = job(&self.old.project.name, jobs.len(), spec, node);
            if known.contains(&job.task_template) {
                continue;
            }
            let image = spec.labels.get(IMAGE).cloned().unwrap_or_default();
            if self.args.with_registry_auth {
                self.session.use_registry_auth(&image, true)?;
            }
            let client = &self.session.client;
            let created = client.post("/services/create", &[], Some(&job)).await;
            client.forget_registry_auth();
            created?;
            known.push(job.task_template);
            jobs.push((job.name, image));
        }
        let began = Instant::now();
        for (job, image) in jobs {
            self.wait_for_pull(&job, &image, began).await?;
        }
        self.remove_pulls().await
    }

    async fn wait_for_pull(&mut self, job: &str, image: &str, began: Instant) -> Result<()> {
        let (filters, nodes) = (
            Filters::new().add("service", job).to_json(),
            &self.target.nodes,
        );
        let host = |task: &Task| {
            let node = nodes.iter().find(|it| it.id == task.node_id);
            node.map_or("a node", |it| &it.description.hostname)
        };
        let mut shown = BTreeSet::new();
        let pulled = poll(self.session, async |session: &mut Session| {
            let tasks: Vec<Task> = session
                .client
                .get("/tasks", &[("filters", &filters)])
                .await?;
            let has_image = |it: &&Task| matches!(&*it.status.state, "starting" | "failed");
            let mut late = Vec::from_iter(tasks.iter().filter(|it| !has_image(it)));
            late.sort_by_key(|it| it.status.state != "rejected");
            let (is_rejected, seen) = match late.first() {
                None if tasks.is_empty() => (false, "no node has taken its job".to_owned()),
                None => return Ok(Some(Vec::from_iter(tasks.iter().map(host)).join(", "))),
                Some(task) => {
                    let (status, host) = (&task.status, host(task));
                    let seen = format!("on {host}: {} {}", status.state, status.err);
                    if !status.err.is_empty() && shown.insert(seen.clone()) {
                        session.console.notice(&format!("image {image} {seen}"));
                    }
                    (status.state == "rejected", seen)
                }
            };
            match is_rejected || began.elapsed() > MAX_PULL {
                true => Err(Error::Failed(format!(
                    "image {image} was not pulled, and the project was not stopped ({}). A private image needs --with-registry-auth",
                    seen.trim_end()
                ))),
                false => Ok(None),
            }
        });
        let hosts = pulled.await?.ok_or(super::interrupted())?;
        (self.session.console).line(format!("image {image}: ready on {hosts}"))
    }

    /// Also removes the jobs of an interrupted run.
    pub(super) async fn remove_pulls(&self) -> Result<()> {
        let (client, label) = (
            &self.session.client,
            format!("{LABEL}={}", self.old.project.name),
        );
        let filters = Filters::new().add("label", label).to_json();
        for job in client
            .get::<Vec<Service>>("/services", &[("filters", &filters)])
            .await?
        {
            client
                .delete(&format!("/services/{}", escape(&job.id)), &[])
                .await?;
        }
        Ok(())
    }
}
