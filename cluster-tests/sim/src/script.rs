//! Scripted scenarios: what clients and operators do and when, and the expected results. Each one reproduces a past
//! bug. All rules of the seeded runs are checked in them, too.
//!
//! A line is a time in seconds and a command; `#` begins a comment.
//! ```text
//! 1 create web replicated:2 image=good:1 order=start-first parallelism=1
//! 9 expect web running=2
//! 10 update web image=sick deadline=10
//! 12 resign
//! 40 expect web state=paused
//! 60 end
//! ```
//! `plan` before a command makes a dry run first, and `as-planned` checks that everything happened as planned.
//! `watch` sets [demands](crate::visitors) that must hold from then on. At `end` the cluster has to be at rest. Hosts are numbered from 0; the first three are managers.

use super::events::Event;
use super::visitors::Watch;
use super::world::World;
use super::{Failure, TRACE_LINES};
use model::container::{Mount, MountKind};
use model::control::Write;
use model::network::{Port, Protocol, PublishMode};
use model::node::{Availability, DrainConfig};
use model::schedule::Overlap;
use model::secret_or_config::{FileTarget, SecretOrConfigData, SecretRef};
use model::service::{
    EndpointSpec, FailureAction, Mode, Service, ServiceSpec, UpdateConfig, UpdateOrder,
};
use model::task::{
    GenericResource, GenericValue, Placement, ResourceRequirements, Resources, RestartCondition,
    RestartPolicy, TaskSpec,
};
use model::{NodeSpec, SecretOrConfigKind, SecretOrConfigSpec, SlotKey, TaskState};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// A line of a script.
#[derive(Clone, Debug)]
pub(super) struct Line {
    at: Duration,
    words: Vec<String>,
}

/// What is wrong with a line.
type CommandResult = Result<(), String>;

/// Runs a script to its end.
pub fn run_script(text: &str) -> Result<(), Box<Failure>> {
    match parse(text) {
        Ok(lines) => World::scripted(lines, 0, TRACE_LINES).run().map(|_| ()),
        Err(what) => Err(Box::new(Failure {
            seed: 0,
            at: Duration::ZERO,
            index: 0,
            what,
            trace: Vec::new(),
        })),
    }
}

/// Runs a generated script in a swarm that has every feature.
#[cfg(test)]
pub(super) fn run_newest(text: &str, seed: u64) -> Result<(), Box<Failure>> {
    let run = |trace_lines| {
        let mut world = World::scripted(parse(text).expect("a valid script"), seed, trace_lines);
        world.has_newest_format = true;
        world.run().map(|_| ())
    };
    run(0).or_else(|_| run(TRACE_LINES))
}

fn parse(text: &str) -> Result<Vec<Line>, String> {
    let mut lines = Vec::new();
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default();
        let mut words = line.split_whitespace();
        let Some(at) = words.next() else { continue };
        let seconds: f64 = number(at)?;
        lines.push(Line {
            at: Duration::from_secs_f64(seconds),
            words: words.map(str::to_owned).collect(),
        });
    }
    let ends = |line: &Line| line.words.first().is_some_and(|word| word == "end");
    match lines.last() {
        Some(last) if ends(last) => Ok(lines),
        _ => Err("a script ends with `end`".into()),
    }
}

pub(super) fn number<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse()
        .map_err(|_| format!("{text}: a number is wanted"))
}

fn seconds(text: &str) -> Result<Duration, String> {
    number(text).map(Duration::from_secs_f64)
}

impl World {
    /// Schedules the lines of the script.
    pub(super) fn begin_script(&mut self, lines: Vec<Line>) {
        for line in lines {
            self.after(line.at, Event::Line { line });
        }
    }

    pub(super) fn perform(&mut self, line: &Line) {
        let words: Vec<&str> = line.words.iter().map(String::as_str).collect();
        self.trace(|| format!("script: {}", words.join(" ")));
        if let Err(wrong) = self.command(&words) {
            self.fail(|| format!("{}: {wrong}", words.join(" ")));
        }
    }

    fn command(&mut self, words: &[&str]) -> CommandResult {
        match words {
            ["end"] => self.end(),
            ["calm"] => self.calm = true,
            ["resign"] => self.resign(),
            ["hops", time] => {
                let time = seconds(time)?;
                self.begin_hops(time);
            }
            ["slow", host, cost] => self.set_slow(number(host)?, seconds(cost)?),
            ["clocks", step] => {
                let step = number(step)?;
                self.managers.iter_mut().for_each(|it| it.wall_step = step);
            }
            ["supervised", host] => self.supervise(number(host)?),
            ["kill", host] => self.crash_daemon(number(host)?),
            ["start", host] => self.start_daemon(number(host)?),
            ["cut", host] => self.lose_power(number(host)?),
            ["boot", host] => self.boot(number(host)?),
            ["join", host] => self.join(number(host)?),
            ["remove", name] => {
                let id = self.named(name)?.id.clone();
                self.send_new_request(Write::RemoveService(id));
            }
            ["restart", name, slot] => {
                let slot = SlotKey::Replica(number(slot)?);
                let id = self.named(name)?.id.clone();
                let tasks = self.checker.reference.tasks_in_slot(&id, &slot);
                let wanted = tasks.iter().filter(|t| t.is_wanted());
                let ids = wanted.map(|t| t.id.clone()).collect();
                self.send_new_request(Write::RestartTasks(ids));
            }
            ["secret", name] => {
                let spec = SecretOrConfigSpec {
                    name: (*name).into(),
                    data: SecretOrConfigData(name.as_bytes().into()),
                    ..Default::default()
                };
                self.send_new_request(Write::CreateSecretOrConfig {
                    kind: SecretOrConfigKind::Secret,
                    spec: Arc::new(spec),
                });
            }
            ["forget", name] => {
                let kind = SecretOrConfigKind::Secret;
                let secret_or_config = self.checker.reference.secret_or_config_by_name(kind, name);
                let id = secret_or_config.ok_or("no such secret")?.id.clone();
                self.send_new_request(Write::RemoveSecretOrConfig { id, kind });
            }
            ["plan", write @ ..] => {
                let write = self.write(write)?.ok_or("no write to plan")?;
                self.plan(write.clone())?;
                self.send_new_request(write);
            }
            ["watch", name, options @ ..] => {
                self.watches.insert((*name).into(), Watch::parse(options)?);
            }
            ["as-planned"] => self.check_matches_dry_run()?,
            ["expect", name, expectations @ ..] => {
                let service = self.named(name)?;
                expectations
                    .iter()
                    .try_for_each(|expectation| self.expect(&service, expectation))?;
            }
            _ => {
                let write = self.write(words)?.ok_or("no such command")?;
                self.send_new_request(write);
            }
        }
        Ok(())
    }

    /// Parses the commands that also support a dry run.
    fn write(&self, words: &[&str]) -> Result<Option<Write>, String> {
        Ok(Some(match words {
            ["create", name, mode, options @ ..] => {
                let mut spec = ServiceSpec {
                    name: (*name).into(),
                    mode: mode_of(mode)?,
                    ..Default::default()
                };
                self.set(&mut spec, options)?;
                Write::CreateService(Arc::new(spec))
            }
            ["update", name, options @ ..] => {
                let service = self.named(name)?;
                let mut spec = ServiceSpec::clone(&service.spec);
                self.set(&mut spec, options)?;
                Write::UpdateService {
                    id: service.id.clone(),
                    version: service.meta.version,
                    spec: Arc::new(spec),
                }
            }
            ["rollback", name, rest @ ..] => {
                let service = self.named(name)?;
                let to = rest.first().map(|to| number(to)).transpose()?;
                Write::RollbackService {
                    id: service.id.clone(),
                    version: service.meta.version,
                    to,
                }
            }
            ["promote", name] => {
                let service = self.named(name)?;
                let (id, version) = (service.id.clone(), service.meta.version);
                Write::PromoteService { id, version }
            }
            ["node", host, options @ ..] => self.change_node(number(host)?, options)?,
            ["rebalance", names @ ..] => {
                let ids = names.iter().map(|name| Ok(self.named(name)?.id.clone()));
                Write::Rebalance(ids.collect::<Result<_, String>>()?)
            }
            _ => return Ok(None),
        }))
    }

    fn named(&self, name: &str) -> Result<Arc<Service>, String> {
        let service = self.checker.reference.service_by_name(name);
        service.cloned().ok_or_else(|| format!("no service {name}"))
    }

    fn change_node(&self, host: usize, options: &[&str]) -> Result<Write, String> {
        let node = self.checker.reference.node(&self.hosts[host].node);
        let node = node.ok_or("no such node")?.clone();
        let mut spec = NodeSpec::clone(&node.spec);
        for option in options {
            match option.split_once('=') {
                None if *option == "active" => spec.availability = Availability::Active,
                None if *option == "pause" => spec.availability = Availability::Pause,
                None if *option == "drain" => spec.availability = Availability::Drain,
                Some(("turns", parallelism)) => {
                    spec.drain = Some(DrainConfig {
                        parallelism: number(parallelism)?,
                        order: Some(UpdateOrder::StartFirst),
                    });
                }
                Some((label, value)) => {
                    spec.labels.insert(label.into(), value.into());
                }
                None => return Err(format!("{option}: no such availability")),
            }
        }
        Ok(Write::UpdateNode {
            id: node.id.clone(),
            version: node.meta.version,
            spec,
        })
    }

    fn expect(&self, service: &Service, expectation: &str) -> CommandResult {
        let (key, value) = expectation.split_once('=').ok_or("KEY=VALUE is wanted")?;
        let tasks = || self.checker.reference.tasks_of_service(&service.id);
        let is = match key {
            "running" => tasks()
                .filter(|t| t.status.state == TaskState::Running)
                .count()
                .to_string(),
            // Running tasks of the current spec.
            "fresh" => tasks()
                .filter(|t| t.status.state == TaskState::Running)
                .filter(|t| t.spec_version == service.spec_version)
                .count()
                .to_string(),
            "complete" => tasks()
                .filter(|t| t.status.state == TaskState::Complete && t.is_wanted())
                .count()
                .to_string(),
            "wanted" => tasks().filter(|t| t.is_wanted()).count().to_string(),
            "state" => {
                let status = service.update_status.as_ref();
                status.map_or("none", |s| s.state.name()).to_owned()
            }
            "canary" => service.canary_state().map_or("none", |s| s.name()).into(),
            "failures" => {
                let status = service.update_status.as_ref();
                status.map_or(0, |s| s.failures).to_string()
            }
            "most-on-a-node" => {
                let counts = self.checker.reference.active_nodes(&service.id);
                counts.map(|(_, n)| n).max().unwrap_or(0).to_string()
            }
            "none-on" => {
                let node = &self.hosts[number::<usize>(value)?].node;
                let mut there = tasks().filter(|t| t.placed_on() == Some(node) && t.may_run());
                return there
                    .next()
                    .map_or(Ok(()), |t| Err(format!("task {} is there", t.id)));
            }
            "runs" => self.checker.scheduled_runs(&service.id).to_string(),
            "revision" => service.history.last().map_or(0, |r| r.number).to_string(),
            "image" => service.spec.task.container.image.clone(),
            _ => return Err(format!("{key}: unknown key")),
        };
        match is == value {
            true => Ok(()),
            false => Err(format!("{key} is {is}, not {value}")),
        }
    }

    fn set(&self, spec: &mut ServiceSpec, options: &[&str]) -> CommandResult {
        for option in options {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            let task = Arc::make_mut(&mut spec.task);
            match key {
                "mode" => spec.mode = mode_of(value)?,
                "deadline" => spec.progress_deadline = Some(seconds(value)?),
                "canary" => spec.update_canary = number(value)?,
                "scheduled" => spec.schedule = Some(super::schedules::schedule(Overlap::Replace)),
                "auto-rebalance" => spec.auto_rebalance = true,
                "stopped" => spec.stopped = Some(number(value)?),
                "started" => spec.stopped = None,
                "port" => {
                    let ports = vec![Port {
                        name: String::new(),
                        protocol: Protocol::Tcp,
                        target: 80,
                        published: 0,
                        mode: PublishMode::Ingress,
                        address: None,
                    }];
                    spec.endpoint = Some(EndpointSpec { mode: None, ports });
                }
                "volume" => task.container.mounts.push(Mount {
                    kind: MountKind::Volume(None),
                    source: format!("{}-{{{{.Task.Slot}}}}", spec.name),
                    target: "/data".into(),
                    read_only: false,
                    consistency: String::new(),
                }),
                "no-secrets" => task.container.secrets.clear(),
                "secret" => {
                    let kind = SecretOrConfigKind::Secret;
                    let secret_or_config =
                        self.checker.reference.secret_or_config_by_name(kind, value);
                    let secret_or_config = secret_or_config.ok_or("no such secret")?;
                    let file = FileTarget {
                        name: value.into(),
                        uid: "0".into(),
                        gid: "0".into(),
                        mode: 0o444,
                    };
                    task.container.secrets.push(SecretRef {
                        id: secret_or_config.id.clone(),
                        name: value.into(),
                        file,
                    });
                }
                _ => match key.strip_prefix("rollback.") {
                    Some(key) => configure(spec.rollback.get_or_insert_default(), key, value)?,
                    None => {
                        if !set_task(task, key, value)? {
                            configure(spec.update.get_or_insert_default(), key, value)?;
                        }
                    }
                },
            }
        }
        Ok(())
    }
}

fn mode_of(text: &str) -> Result<Mode, String> {
    let (kind, numbers) = text.split_once(':').unwrap_or((text, ""));
    Ok(match kind {
        "replicated" => Mode::Replicated {
            replicas: Some(number(numbers)?),
        },
        "global" => Mode::Global,
        "job" => {
            let (concurrent, total) = numbers.split_once('/').ok_or("job:CONCURRENT/TOTAL")?;
            Mode::ReplicatedJob {
                max_concurrent: Some(number(concurrent)?),
                total_completions: Some(number(total)?),
            }
        }
        "global-job" => Mode::GlobalJob,
        _ => return Err(format!("{kind}: no such mode")),
    })
}

/// Returns false if the key is not a task option.
fn set_task(task: &mut TaskSpec, key: &str, value: &str) -> Result<bool, String> {
    match key {
        "image" => task.container.image = value.into(),
        "force" => task.force_update += 1,
        "restart" | "attempts" | "restart-delay" => {
            let policy = task.restart.get_or_insert_with(|| RestartPolicy {
                delay: Some(Duration::from_secs(1)),
                ..Default::default()
            });
            match key {
                "attempts" => policy.max_attempts = number(value)?,
                "restart-delay" => policy.delay = Some(seconds(value)?),
                _ => {
                    policy.condition = match value {
                        "any" => RestartCondition::Any,
                        "on-failure" => RestartCondition::OnFailure,
                        "none" => RestartCondition::None,
                        _ => return Err(format!("{value}: no such condition")),
                    }
                }
            }
        }
        "constraint" => {
            let placement = task.placement.get_or_insert_with(Placement::default);
            placement.constraints = vec![value.replace(':', "==")];
        }
        "unconstrained" => task.placement = None,
        "cpus" => {
            let resources = task
                .resources
                .get_or_insert_with(ResourceRequirements::default);
            resources.reservations = Some(Resources {
                nano_cpus: number::<i64>(value)? * 1_000_000_000,
                memory_bytes: 0,
            });
        }
        "gpu" | "card" | "disk" => {
            let resources = task
                .resources
                .get_or_insert_with(ResourceRequirements::default);
            resources.generic.push(GenericResource {
                kind: if key == "disk" { key } else { super::host::GPU }.into(),
                value: match key {
                    "card" => GenericValue::Named(value.into()),
                    _ => GenericValue::Discrete(number(value)?),
                },
            });
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn configure(config: &mut UpdateConfig, key: &str, value: &str) -> CommandResult {
    match (key, value) {
        ("order", "start-first") => config.order = Some(UpdateOrder::StartFirst),
        ("order", "stop-first") => config.order = Some(UpdateOrder::StopFirst),
        ("parallelism", value) => config.parallelism = number(value)?,
        ("delay", value) => config.delay = seconds(value)?,
        ("monitor", value) => config.monitor = Some(seconds(value)?),
        ("ratio", value) => config.max_failure_ratio = number(value)?,
        ("action", "pause") => config.failure_action = FailureAction::Pause,
        ("action", "continue") => config.failure_action = FailureAction::Continue,
        ("action", "rollback") => config.failure_action = FailureAction::Rollback,
        _ => return Err(format!("{key}={value}: no such option")),
    }
    Ok(())
}
