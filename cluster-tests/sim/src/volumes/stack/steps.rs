//! What users do to the stack.

use super::hosts::MISSING_IMAGE;
use super::{STACK, World};
use leader::Limits;
use model::actor::STACK_LABEL;
use model::container::{Mount, MountKind};
use model::control::Write;
use model::stack::{DeployedService, StackAction, StackDeploy, StackSource, StackWrite};
use model::volume::backup::BACKUP_LABEL;
use model::volume::standby::STANDBY_LABEL;
use model::{Mode, Service, ServiceSpec};
use notation::conditions::Risk;
use notation::mounts::{
    HOST_LABEL, PROTECTED_LABEL, PROTECTED_STANDBY, SHARED_HOST, protected_backups,
};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// A deploy gives the database a second volume, or takes it away.
    Wal,
    /// It gives `web` another volume, or none.
    WebVolume(&'static str),
    /// It adds or prunes a service with a volume.
    Cache,
    /// It renames the database's service, which needs `--prune`.
    Rename,
    /// An atomic one fails, after it has given `web` a new volume.
    FailedDeploy,
    ForcedUpdate,
    /// The database gets a second replica, which needs `--accept`, and loses it again.
    Scale,
    /// It is stopped, and started again.
    Stop,
    RollBackService,
    RollBackStack,
    RemoveAndDeploy,
    /// Of all volumes, or of only the database's first.
    Restore {
        is_whole: bool,
    },
    /// A restore is undone before its end.
    CancelledRestore,
    Undo,
    Move(usize),
    Nothing,
}

/// A service as `stack deploy --protect` sends it.
fn service(name: &str, volumes: &str) -> ServiceSpec {
    let mut spec = ServiceSpec {
        name: name.into(),
        mode: Mode::Replicated { replicas: Some(1) },
        ..ServiceSpec::default()
    };
    let backups = protected_backups("1m");
    let of_stack = [
        (STACK_LABEL, STACK),
        (PROTECTED_LABEL, "true"),
        (HOST_LABEL, SHARED_HOST),
    ];
    let of_volumes = [(STANDBY_LABEL, PROTECTED_STANDBY), (BACKUP_LABEL, &backups)];
    let labels = of_stack
        .iter()
        .chain(of_volumes.iter().filter(|_| !volumes.is_empty()));
    (spec.labels).extend(labels.map(|(key, value)| ((*key).into(), (*value).into())));
    let container = &mut Arc::make_mut(&mut spec.task).container;
    container.image = name.into();
    container
        .mounts
        .extend(volumes.split_whitespace().map(|volume| Mount {
            kind: MountKind::Volume(None),
            source: volume.into(),
            target: format!("/{}", if name == "web" { "files" } else { volume }),
            read_only: false,
            consistency: String::new(),
        }));
    spec
}

impl World {
    pub(super) fn of_stack(&self, action: StackAction) -> Write {
        Write::Stack(StackWrite {
            name: STACK.into(),
            after: self.store.stack(STACK).map_or(0, |it| it.number()),
            action,
        })
    }

    /// A user's request. Its dry run must give the same answer.
    pub(super) fn request(&mut self, risks: &[Risk], write: Write) -> Result<(), String> {
        let (state, limits, actor) = (self.store.clone(), Limits::default(), World::actor(risks));
        let plan = leader::plan_as(
            &actor,
            |_| Ok(()),
            &|_, _, _| (),
            state,
            self.now,
            &limits,
            write.clone(),
        );
        let (predicted, answer) = (
            plan.map(drop).map_err(|it| it.to_string()),
            self.ask(risks, write),
        );
        if predicted != answer {
            self.fail(format!(
                "the dry run has said {predicted:?}, and the write {answer:?}"
            ));
        }
        answer
    }

    /// It may return to replicas that the user has accepted once.
    fn roll_back(&mut self, risks: &[Risk], write: Write) -> Result<(), String> {
        let answer = self.request(risks, write);
        self.truth.may_share = self.database().spec.replicas() > 1;
        answer
    }

    fn deploy_with(
        &mut self,
        specs: Vec<ServiceSpec>,
        mut plan: StackDeploy,
    ) -> Result<(), String> {
        plan.services
            .extend(specs.into_iter().map(|spec| DeployedService {
                version: (self.store.service_by_name(&spec.name)).map_or(0, |it| it.meta.version),
                spec: Arc::new(spec),
            }));
        self.request(&[], self.of_stack(StackAction::Deploy(plan)))
    }

    fn deploy(&mut self, specs: Vec<ServiceSpec>, pruned: &[&str]) -> Result<(), String> {
        let plan = StackDeploy {
            remove: pruned.iter().map(|it| (*it).into()).collect(),
            may_return: true,
            ..StackDeploy::default()
        };
        self.deploy_with(specs, plan)
    }

    pub(super) fn deploy_first(&mut self) {
        let specs =
            [("db", "data"), ("web", "uploads")].map(|(name, volume)| service(name, volume));
        self.deploy(specs.into(), &[]).unwrap();
    }

    fn database(&self) -> Arc<Service> {
        let mut all = self.store.services().filter(|it| !it.handover.is_leaving);
        Arc::clone(
            all.find(|it| it.spec.name.starts_with("db"))
                .expect("a database"),
        )
    }

    fn update(
        &mut self,
        risks: &[Risk],
        edit: impl FnOnce(&mut ServiceSpec),
    ) -> Result<(), String> {
        let Service { id, meta, spec, .. } = &*self.database();
        let mut spec = Arc::clone(spec);
        edit(Arc::make_mut(&mut spec));
        let (id, version) = (id.clone(), meta.version);
        self.request(risks, Write::UpdateService { id, version, spec })
    }

    fn scale(&mut self, risks: &[Risk], replicas: u64) -> Result<(), String> {
        let replicas = Some(replicas);
        self.update(risks, |it| it.mode = Mode::Replicated { replicas })
    }

    fn must_refuse(&self, answer: Result<(), String>) {
        if answer.is_ok() {
            self.fail("a second writer was not refused".into());
        }
    }

    /// Sends the step's first request. A refusal is an outcome like any other.
    pub(super) fn begin(&mut self, step: Step) -> Result<(), String> {
        let db = self.database();
        let (name, has_wal) = (&*db.spec.name, db.spec.task.container.mounts.len() > 1);
        let volumes = |has_wal| if has_wal { "data wal" } else { "data" };
        match step {
            Step::Wal => self.deploy(vec![service(name, volumes(!has_wal))], &[]),
            Step::WebVolume(volume) => self.deploy(vec![service("web", volume)], &[]),
            Step::Cache if self.store.service_by_name("cache").is_some() => {
                self.deploy(Vec::new(), &["cache"])
            }
            Step::Cache => self.deploy(vec![service("cache", "cache")], &[]),
            Step::Rename => {
                let renamed = service(if name == "db" { "db2" } else { "db" }, volumes(has_wal));
                let source = StackSource {
                    orphans: vec![name.into()],
                    ..StackSource::default()
                };
                let unpruned = StackDeploy {
                    source,
                    ..StackDeploy::default()
                };
                let answer = self.deploy_with(vec![renamed.clone()], unpruned);
                self.must_refuse(answer);
                self.deploy(vec![renamed], &[name])
            }
            Step::FailedDeploy => {
                let mut bad = service("web", "next");
                Arc::make_mut(&mut bad.task).container.image = MISSING_IMAGE.into();
                let timeout = Some(Duration::from_secs(20));
                self.deploy_with(
                    vec![bad],
                    StackDeploy {
                        timeout,
                        ..StackDeploy::default()
                    },
                )
            }
            Step::ForcedUpdate => {
                self.update(&[], |it| Arc::make_mut(&mut it.task).force_update += 1)
            }
            Step::Scale => {
                let answer = self.scale(&[], 2);
                self.must_refuse(answer);
                self.truth.may_share = true;
                self.scale(&[Risk::SeveralWriters], 2)
            }
            Step::Stop => self.update(&[], |it| it.set_stopped(true)),
            Step::RollBackService => {
                let (id, version) = (db.id.clone(), db.meta.version);
                self.roll_back(
                    &[],
                    Write::RollbackService {
                        id,
                        version,
                        to: None,
                    },
                )
            }
            Step::RollBackStack => {
                let target = self.store.stack(STACK).and_then(|it| it.rollback_target());
                let write = self.of_stack(StackAction::Rollback(target.map_or(0, |it| it.number)));
                self.roll_back(&[Risk::OtherVolumes], write)
            }
            Step::RemoveAndDeploy => {
                let services = Vec::from_iter(self.store.services().cloned());
                for service in &services {
                    self.ask(&[], Write::RemoveService(service.id.clone()))?;
                }
                self.pass(5, false);
                let staying = services.iter().filter(|it| !it.handover.is_leaving);
                let answer = self.deploy(
                    staying.map(|it| ServiceSpec::clone(&it.spec)).collect(),
                    &[],
                );
                answer
                    .or_else(|why| self.fail(format!("the stack cannot be deployed again: {why}")))
            }
            Step::Restore { is_whole: false } => self.restore(&["data".into()].into()),
            Step::Restore { is_whole: true } | Step::CancelledRestore => {
                self.restore(&self.mounted())
            }
            Step::Undo => self.undo(),
            Step::Move(to) => {
                let write = Write::MoveVolume {
                    volume: "data".into(),
                    receiver: Some(self.hosts[to].node.clone()),
                    avoid: Vec::new(),
                };
                self.request(&[], write)
            }
            Step::Nothing => Ok(()),
        }
    }

    /// Sends the second request of a step that has two.
    pub(super) fn go_on(&mut self, step: Step) -> Result<(), String> {
        match step {
            _ if self.truth.may_share => self.scale(&[], 1),
            Step::Stop => self.update(&[], |it| it.set_stopped(false)),
            Step::CancelledRestore => self.undo(),
            _ => Ok(()),
        }
    }
}
