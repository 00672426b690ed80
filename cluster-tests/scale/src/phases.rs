//! The life of one measured swarm: it forms, gets its tasks, runs, loses its leader and restarts.

use crate::fleet::{Fleet, NAME_PREFIX};
use crate::hosts::{Question, Tally};
use crate::report::Row;
use crate::{Options, Size, usage, workload};
use anyhow::{Context, Result, bail, ensure};
use cluster_tests::hosts::scrape::{FLAGS, Scrape};
use cluster_tests::hosts::{Api, Cluster, Host, eventually, filters};
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The requests of which a latency is the median.
const SAMPLES: usize = 5;
/// After a look that is costly for the managers, the benchmark pauses for this multiple of its duration.
const LOOK_PAUSE_FACTOR: u32 = 2;
/// The same for a look at all simulated hosts, which takes milliseconds.
const HOSTS_PAUSE_FACTOR: u32 = 10;
/// How often a long wait for the hosts shows their state.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// The lines of each manager's log that are shown after a failure.
const LOG_LINES: usize = 12;
/// Well above the longest pause between the leader's passes of facts.
const NO_FACTS_FOR: Duration = Duration::from_secs(1);

struct Swarm<'a> {
    cluster: &'a Cluster,
    fleet: Fleet,
    size: Size,
    options: &'a Options,
    row: &'a mut Row,
    /// The tasks that should run.
    tasks: usize,
    /// The names that writes have used.
    names: usize,
}

pub(crate) fn measure(size: Size, options: &Options, row: &mut Row) -> Result<()> {
    let builder = Cluster::builder().managers(3).daemon_args(&FLAGS);
    let cluster = builder.without_image().start()?;
    if options.busy {
        (cluster.leader()?).cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    }
    let swarm = cluster.host("m1").api().get("/swarm")?;
    let token = swarm["JoinTokens"]["Worker"].as_str();
    let began = Instant::now();
    let mut swarm = Swarm {
        cluster: &cluster,
        fleet: Fleet::start(&cluster, size.hosts, token.context("no join token")?)?,
        size,
        options,
        row,
        tasks: 0,
        names: 0,
    };
    let outcome = swarm.live(began);
    if outcome.is_err() {
        for manager in cluster.managers() {
            let log = manager.logs();
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
            eprintln!("---- log of {}:\n{last}", manager.name());
        }
    }
    outcome
}

impl<'a> Swarm<'a> {
    fn live(&mut self, began: Instant) -> Result<()> {
        self.wait_for_sessions()?;
        self.took("join_s", began, "all hosts have joined and are ready");
        let (late, _) = self.count_in_logs()?;
        self.deploy()?;
        self.steady()?;
        self.requests()?;
        let lost = self.fail_over()?;
        self.restart(lost)?;
        self.restart_all()?;
        self.count_mistakes(if self.options.busy { late } else { 0 })
    }

    fn deploy(&mut self) -> Result<()> {
        let replicas = workload::replicas(self.size.tasks);
        let (api, began) = (self.api(self.leader()?), Instant::now());
        workload::deploy(&api, &replicas, self.options.networks, self.options.limit)?;
        self.row
            .add("services", replicas.len() as f64, "of 2 to 500 replicas");
        self.took("create_s", began, "all services are accepted");
        let tasks = self.size.tasks;
        self.tasks = tasks;
        self.wait_for_hosts("all tasks are placed", |all| all.prepared >= tasks)?;
        self.took("place_s", began, "all tasks have reached their hosts");
        self.wait_for_api("all tasks run", || {
            let services = api.get("/services?status=true")?;
            let running = |service: &Value| service["ServiceStatus"]["RunningTasks"].as_u64();
            let running: u64 = list(&services)?.iter().filter_map(running).sum();
            ensure!(running >= tasks as u64, "{running} run");
            Ok(())
        })?;
        self.took("run_s", began, "the API shows all tasks as running");
        if self.options.networks {
            eventually("the hosts get no more facts", self.options.limit, || {
                let before = self.fleet.ask(&Question::Look)?.informed;
                std::thread::sleep(NO_FACTS_FOR);
                let more = self.fleet.ask(&Question::Look)?.informed - before;
                ensure!(more == 0, "{more} messages in {NO_FACTS_FOR:?}");
                Ok(())
            })?;
            let (began, what) = (
                began + NO_FACTS_FOR,
                "all hosts know all tasks of their networks",
            );
            self.took("informed_s", began, what);
        }
        Ok(())
    }

    fn steady(&mut self) -> Result<()> {
        let leader = self.leader()?;
        let (own, other) = (pid(leader)?, pid(self.other_than(leader)?)?);
        let groups = [vec![own], vec![other], self.fleet.pids()];
        let cpu =
            |pids: &[i32]| -> Result<f64> { pids.iter().map(|it| usage::cpu_seconds(*it)).sum() };
        let before: Result<Vec<f64>> = groups.iter().map(|pids| cpu(pids)).collect();
        let began = Instant::now();
        std::thread::sleep(self.options.steady);
        let names = ["leader", "follower", "agents"];
        for ((name, pids), before) in names.iter().zip(&groups).zip(before?) {
            let share = (cpu(pids)? - before) / began.elapsed().as_secs_f64();
            self.row.add(
                &format!("{name}_cpu_percent"),
                share * 100.0,
                "of a core, while nothing changes",
            );
            let memory: Result<f64> = pids.iter().map(|it| usage::memory_mib(*it, "VmRSS")).sum();
            self.row.add(&format!("{name}_mib"), memory?, "resident");
        }
        let peak = usage::memory_mib(own, "VmHWM")?;
        self.row
            .add("leader_peak_mib", peak, "the most that was resident so far");
        let disk = usage::disk_mib(&leader.dir().join("data/swarm/raft"))?;
        self.row
            .add("disk_mib", disk, "the leader's log and snapshots");
        Ok(())
    }

    /// The requests go to a follower, as two in three do.
    fn requests(&mut self) -> Result<()> {
        let api = self.api(self.other_than(self.leader()?)?);
        let write = median_ms(|| self.write(&api))?;
        self.row.add("write_ms", write, "config create");
        let start = median_ms(|| self.start_task(&api))?;
        self.row
            .add("task_ms", start, "service create, until its task starts");
        let tasks = |key, value: &str| format!("/tasks?{}", filters(&[(key, value)]));
        for (key, path, meaning) in [
            ("node_ls_ms", "/nodes".to_owned(), "node ls"),
            (
                "problems_ms",
                "/swarm/problems".to_owned(),
                "the list of problems",
            ),
            (
                "service_ls_ms",
                "/services?status=true".to_owned(),
                "service ls",
            ),
            (
                "service_ps_ms",
                tasks("service", &workload::name(0)),
                "service ps, of up to 200 tasks",
            ),
            (
                "node_ps_ms",
                tasks("node", &format!("{NAME_PREFIX}0")),
                "node ps",
            ),
        ] {
            let latency = median_ms(|| {
                eventually(meaning, self.options.limit, || {
                    let reply = api.send(Method::GET, &path, None)?;
                    ensure!(reply.status == 200, "{}", reply.message());
                    Ok(())
                })
            })?;
            self.row.add(key, latency, meaning);
        }
        Ok(())
    }

    /// Cuts the leader's power, and returns its host.
    fn fail_over(&mut self) -> Result<&'a Host> {
        let leader = self.leader()?;
        let api = self.api(self.other_than(leader)?);
        leader.cut()?;
        let began = Instant::now();
        let lost = vec![leader.cluster_address()];
        self.fleet.ask(&Question::Lost(lost))?;
        // Ending a large process takes a while, and the others do not wait for that.
        std::thread::scope(|scope| {
            let crash = scope.spawn(|| leader.crash());
            self.write(&api)?;
            self.took(
                "failover_write_s",
                began,
                "the leader loses power: next write",
            );
            crash.join().ok().context("the crash panicked")?
        })?;
        self.start_task(&api)?;
        self.took(
            "failover_first_task_s",
            began,
            "a task that was created then has started",
        );
        self.wait_for_hosts("a third of the hosts have a session", |all| {
            all.connected * 3 >= all.joined
        })?;
        let created = Instant::now();
        self.start_task(&api)?;
        self.took(
            "failover_busy_task_s",
            created,
            "a task's wait when a third of the hosts are back",
        );
        self.wait_for_sessions()?;
        self.took("failover_agents_s", began, "all hosts are back");
        self.start_task(&api)?;
        self.took("failover_task_s", began, "and a new task has started");
        Ok(leader)
    }

    fn restart(&mut self, manager: &Host) -> Result<()> {
        let applied = |host: &Host| Scrape::of(host)?.value("starling_raft_applied_index", "");
        let leader = self.leader()?;
        let limit = self.options.limit;
        let index = eventually("a follower has a log", limit, || {
            let mut others = self.cluster.managers();
            let follower = others.find(|it| ![manager.name(), leader.name()].contains(&it.name()));
            applied(follower.context("no third manager")?)
        })?;
        let began = Instant::now();
        manager.launch()?;
        eventually("the manager has caught up", limit, || {
            let own = applied(manager)?;
            ensure!(own >= index, "it has applied {own} of {index} entries");
            Ok(())
        })?;
        self.took(
            "restart_one_s",
            began,
            "that manager starts and has caught up",
        );
        Ok(())
    }

    fn restart_all(&mut self) -> Result<()> {
        self.cluster.crash_all()?;
        let lost = self.cluster.managers().map(Host::cluster_address);
        self.fleet.ask(&Question::Lost(lost.collect()))?;
        let began = Instant::now();
        self.cluster.managers().try_for_each(Host::launch)?;
        let api = self.api(self.cluster.host("m1"));
        self.write(&api)?;
        self.took(
            "restart_all_write_s",
            began,
            "all managers start after a power loss: next write",
        );
        self.wait_for_sessions()?;
        self.took("restart_all_agents_s", began, "all hosts are back");
        self.start_task(&api)?;
        self.took("restart_all_task_s", began, "and a new task has started");
        Ok(())
    }

    /// How often a simulated host was down, and how many leaders were elected.
    fn count_in_logs(&self) -> Result<(usize, usize)> {
        // Managers did lose power, so they may have been down.
        let managers = eventually("the managers are listed", self.options.limit, || {
            let api = self.api(self.cluster.host("m1"));
            api.get(&format!("/nodes?{}", filters(&[("role", "manager")])))
        })?;
        let managers: Vec<&str> = list(&managers)?
            .iter()
            .filter_map(|it| it["ID"].as_str())
            .collect();
        let (mut down, mut leaders) = (0, 0);
        for manager in self.cluster.managers() {
            for line in std::fs::read_to_string(manager.log_file())?.lines() {
                let is_manager = managers.iter().any(|id| line.contains(id));
                down += usize::from(line.contains("a node is down") && !is_manager);
                leaders += usize::from(line.contains("this manager leads the cluster"));
            }
        }
        Ok((down, leaders))
    }

    fn count_mistakes(&mut self, excused: usize) -> Result<()> {
        let all = self.fleet.ask(&Question::Look)?;
        let replaced = all.stopped.max(all.prepared.saturating_sub(self.tasks));
        let (down, leaders) = self.count_in_logs()?;
        let down = down - excused;
        self.row
            .add("leaders", leaders as f64, "were elected; the phases need 3");
        self.row.add("tasks_replaced", replaced as f64, "must be 0");
        self.row.add("nodes_down", down as f64, "must be 0");
        ensure!(
            replaced == 0 && down == 0,
            "{replaced} tasks were replaced, and {down} nodes counted as down"
        );
        Ok(())
    }

    /// Waits until each host has a session with a live manager, and the API shows it as ready.
    fn wait_for_sessions(&mut self) -> Result<()> {
        let hosts = self.size.hosts;
        self.wait_for_hosts("all hosts have a session", |all| all.connected == hosts)?;
        let api = self.api(self.leader()?);
        self.wait_for_api("all hosts are ready", || {
            let nodes = api.get(&format!("/nodes?{}", filters(&[("role", "worker")])))?;
            let mut states: BTreeMap<&str, usize> = BTreeMap::new();
            for node in list(&nodes)? {
                *states
                    .entry(node["Status"]["State"].as_str().unwrap_or(""))
                    .or_default() += 1;
            }
            ensure!(states.get("ready") == Some(&hosts), "{states:?}");
            Ok(())
        })
    }

    fn wait_for_hosts(&mut self, what: &str, done: impl Fn(&Tally) -> bool) -> Result<()> {
        let mut shown = Instant::now();
        eventually(what, self.options.limit, || {
            let began = Instant::now();
            let all = self.fleet.ask(&Question::Look)?;
            if done(&all) {
                return Ok(());
            }
            if shown.elapsed() >= PROGRESS_EVERY {
                eprintln!("waiting for: {what}; {all:?}");
                shown = began;
            }
            std::thread::sleep(began.elapsed() * HOSTS_PAUSE_FACTOR);
            bail!("{all:?}")
        })
    }

    fn wait_for_api(&self, what: &str, look: impl Fn() -> Result<()>) -> Result<()> {
        eventually(what, self.options.limit, || {
            let began = Instant::now();
            look().inspect_err(|_| std::thread::sleep(began.elapsed() * LOOK_PAUSE_FACTOR))
        })
    }

    fn write(&mut self, api: &Api) -> Result<()> {
        let config = json!({"Name": self.new_name(), "Data": "c21hbGw="});
        workload::create(api, "configs", &config, self.options.limit)
    }

    fn start_task(&mut self, api: &Api) -> Result<()> {
        let mut service = workload::spec(&self.new_name(), 1);
        if self.options.networks {
            service["TaskTemplate"]["Networks"] = json!([{"Target": workload::name(0)}]);
        }
        workload::create(api, "services", &service, self.options.limit)?;
        self.tasks += 1;
        let tasks = self.tasks;
        self.wait_for_hosts("a new task starts", |all| all.started >= tasks)
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("probe-{}", self.names)
    }

    /// Inspects the managers one by one, because a list of all nodes would load the managers.
    fn leader(&self) -> Result<&'a Host> {
        eventually("the managers have a leader", self.options.limit, || {
            let running = || self.cluster.managers().filter(|it| it.daemon().is_some());
            let api = self.api(running().next().context("no manager runs")?);
            for manager in running() {
                let node = api.get(&format!("/nodes/{}", manager.name()))?;
                if node["ManagerStatus"]["Leader"] == true {
                    return Ok(manager);
                }
            }
            bail!("none leads")
        })
    }

    fn other_than(&self, manager: &Host) -> Result<&'a Host> {
        let other = self
            .cluster
            .managers()
            .find(|it| it.name() != manager.name());
        other.context("no other manager")
    }

    fn api(&self, host: &Host) -> Api {
        host.api().within(self.options.limit)
    }

    fn took(&mut self, key: &str, began: Instant, meaning: &str) {
        self.row.add(key, began.elapsed().as_secs_f64(), meaning);
    }
}

fn pid(manager: &Host) -> Result<i32> {
    let daemon = manager.daemon();
    Ok(daemon
        .with_context(|| format!("the daemon of {} has ended", manager.name()))?
        .pid)
}

fn list(value: &Value) -> Result<&Vec<Value>> {
    value.as_array().context("the answer is not a list")
}

fn median_ms(mut request: impl FnMut() -> Result<()>) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..SAMPLES {
        let began = Instant::now();
        request()?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    Ok(times[SAMPLES / 2].as_secs_f64() * 1e3)
}
