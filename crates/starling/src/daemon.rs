//! The daemon's startup order and shutdown.
//!
//! State on disk is either authoritative and in its own files (containers, volumes, images, the Raft log), or
//! expendable: the agent's journal is rebuilt from the complete assignments that the leader sends when a session
//! starts.

use crate::config::{self, Command, Config};
use crate::dockerd;
use crate::ending::{self, Signals};
use crate::exporter;
use crate::host::{self, Host};
use crate::kept_sockets::ApiSockets;
use crate::lock::{DataLock, PidFile};
use crate::log::{self, Log};
use crate::notify::{self, DaemonState};
use crate::reload::{self, Reloader};
use crate::socket;
use crate::tcp::TcpSockets;
use anyhow::{Context, bail};
use api::events::EventHub;
use api::{Api, Peer};
use builder::Builder;
use engine::{Engine, EngineConfig, ProcessError};
use futures_util::StreamExt;
use images::Images;
use node::EngineVolumes;
use node::Swarm;
use node::SwarmBackend;
use node::Table;
use node::events;
use node::garbage::Collector;
use node::membership::{self, Parts};
use node::swarm::SwarmConfig;
use notation::error::with_causes;
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

/// The number of async worker threads. The daemon mostly waits for disk and network, and the host's cores are for its
/// containers. Blocking work has its own threads.
const WORKER_THREADS: usize = 2;
/// By default, only root can write the files that the daemon creates.
const UMASK: u32 = 0o022;
/// Exit code of a daemon that could not start.
const FAILURE: i32 = 1;
/// Exit code of a daemon that has found processes that are too old: `EX_CONFIG`. The unit does not restart it then, because
/// each attempt connects to the supervisors. That resets their absence timers, so tasks would run on beside their replacements.
const UNSUPPORTED_PROCESSES: i32 = 78;

/// Runs `starling daemon`. `args` starts with `daemon`.
pub(crate) fn main(args: &[OsString]) -> i32 {
    match config::read(args) {
        Ok(Command::Exit(code)) => code,
        Ok(Command::Validate(config)) => report(validate(&config)),
        Ok(Command::Run(config)) => report(start(*config, args)),
        Err(error) => report(Err(error)),
    }
}

fn report(result: anyhow::Result<()>) -> i32 {
    match result {
        Ok(()) => 0,
        Err(error) => {
            match log::is_json() {
                true => tracing::error!(error = with_causes(&*error), "the daemon failed"),
                false => eprintln!("starling daemon: {}", with_causes(&*error)),
            }
            match error.downcast_ref() {
                Some(ProcessError::Unsupported { .. }) => UNSUPPORTED_PROCESSES,
                _ => FAILURE,
            }
        }
    }
}

/// Runs `--validate`. The package and `machine upgrade` rely on its check of processes before they replace a daemon.
fn validate(config: &Config) -> anyhow::Result<()> {
    // Other users cannot enter the exec root, nor start a daemon.
    if nix::unistd::geteuid().is_root() {
        node::swarm::VersionHold::check(&config.data_root, config.release)
            .map_err(anyhow::Error::msg)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("cannot start the runtime")?;
        runtime.block_on(engine::check_processes(
            &config.data_root,
            &config.exec_root,
        ))?;
    }
    println!("configuration OK");
    Ok(())
}

fn start(config: Config, args: &[OsString]) -> anyhow::Result<()> {
    if !nix::unistd::geteuid().is_root() {
        bail!("the daemon needs to be started as root: it creates namespaces, mounts and cgroups");
    }
    // The modes of files that containers read must not depend on the inherited umask.
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(UMASK));
    log::set_json(config.json_log);
    sandbox::return_freed_memory();
    let log = log::start(&config.log_level);
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKER_THREADS)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(run(config, log, args.to_vec()));
    // Streams to clients may never end, so do not wait for them.
    runtime.shutdown_background();
    result
}

async fn run(config: Config, log: Log, args: Vec<OsString>) -> anyhow::Result<()> {
    let stop = CancellationToken::new();
    let mut ends = Signals::listen()?;
    let reloads = reload::Signals::listen()?;
    dockerd::refuse_its_directories(&config.data_root, &config.exec_root)?;
    if let Some(warning) = dockerd::warning(&config.data_root) {
        tracing::warn!("{warning}");
    }
    node::swarm::VersionHold::check(&config.data_root, config.release)
        .map_err(anyhow::Error::msg)?;
    engine::check_processes(&config.data_root, &config.exec_root).await?;
    crate::roots::prepare(&config.data_root, &config.exec_root, &config.sockets)?;
    let _lock = DataLock::take(&config.data_root)?;
    // Do this before opening anything, so that a socket in use stops the daemon before it has changed any state.
    let mut own_sockets = ApiSockets::claim(&config)?;
    let mut listeners = Vec::new();
    if config.systemd_sockets {
        listeners.extend(socket::of_systemd()?);
    }
    let tcp = TcpSockets::listen(&config.tcp).await?;
    let _pidfile = PidFile::write(&config.pidfile)?;
    raise_open_files();

    let journal = Table::open(&config.data_root.join("journal"));
    let host = Arc::new(Host::new(engine_id(&config.data_root)?, config.clone()));
    let images_config = images::Config {
        insecure_registries: config.insecure_registries.clone(),
    };
    let images = Images::open(&config.data_root.join("images"), images_config)
        .context("cannot open the images")?;
    images
        .registries()
        .set_mirrors(config.registry_mirrors.clone());
    if let Some(obstacle) = sandbox::overlay_obstacle(&config.data_root) {
        tracing::error!("{obstacle}");
    }
    if let Err(error) = sandbox::leave_root_cgroup() {
        tracing::error!("{error}");
    }
    let engine = Engine::open(engine_config(&config)?, images.clone())
        .await
        .context("cannot open the engine")?;
    let (configured, monitor_socket) = own_sockets.open(&engine).await?;
    listeners.extend(configured);
    let builder = Builder::open(
        config.data_root.join("builder"),
        engine.clone(),
        config.build_cache,
    );
    // The daemon must serve containers even if the disk is too full for the builder's directories.
    let builder = builder
        .await
        .inspect_err(
            |error| tracing::error!(%error, "builds are unavailable until the daemon is restarted"),
        )
        .ok();
    let collector = images.clone();
    isolation::plain::spawn_blocking(move || {
        if let Err(error) = collector.gc() {
            tracing::warn!(%error, "unused layers could not be removed");
        }
    });
    let hub = EventHub::default();
    isolation::plain::spawn(events::of_engine(&engine, hub.clone()));
    let mut swarm_config = SwarmConfig::new(config.data_root.join("swarm"));
    swarm_config.standby_dir = Some(config.exec_root.join("standby"));
    swarm_config.unlock_key = config.unlock_key.clone();
    swarm_config.hold = host.hold.clone();
    if let Some(warning) = host.hold.warning() {
        tracing::warn!("{warning}");
    }
    let swarm = Swarm::open(swarm_config).await;
    let (busy, agent_runs) = watch::channel(false);
    let host_ends = Arc::new(AtomicBool::new(false));
    let (tunnels, of_managers) = mpsc::channel(1);
    let (monitors, of_monitors) = mpsc::channel(1);
    if let Some(socket) = monitor_socket {
        let relay = node::monitor::serve(socket, swarm.clone(), monitors.clone());
        isolation::plain::spawn(stop.clone().run_until_cancelled_owned(relay));
    }
    let tasks = executor::Tasks::new(engine.clone());
    let kept_logs = tasks.kept_logs().clone();
    isolation::plain::spawn(kept_logs.maintain(config.kept_logs, host.disk_space.subscribe()));
    let backups = swarm.volume_backups(engine.clone(), host.local_backups.clone());
    let schedule = backups.clone().keep_schedule(swarm.membership());
    isolation::plain::spawn(stop.clone().run_until_cancelled_owned(schedule));
    let servers = node::tend_servers_alone(engine.clone(), swarm.membership());
    isolation::plain::spawn(stop.clone().run_until_cancelled_owned(servers));
    let parts = Parts {
        backups: backups.clone(),
        tasks: tasks.clone(),
        swarm: swarm.clone(),
        engine: engine.clone(),
        host: host.clone(),
        journal,
        events: hub.clone(),
        busy,
        host_ends: Arc::clone(&host_ends),
        tunnels,
        monitors,
        standalone_containers: Arc::default(),
    };
    isolation::plain::spawn(Collector::of(&parts).alone(swarm.clone()));
    isolation::plain::spawn(crate::devices::follow(host.clone(), swarm.clone()));
    crate::host_routes::start(host.clone(), swarm.clone()).await;
    let members = isolation::plain::spawn(membership::follow(parts, stop.clone()));
    if let Some(address) = config.metrics_addr.clone() {
        exporter::start(address, &host, engine.clone(), swarm.clone());
    }
    let reloader = Reloader {
        args,
        log,
        host: host.clone(),
        engine: engine.clone(),
        swarm: swarm.clone(),
        events: hub.clone(),
    };
    isolation::plain::spawn(reloader.run(reloads));
    let api = Api {
        write_ids: None,
        lookups: Default::default(),
        actor: model::Actor::root().into(),
        swarm: Arc::new(SwarmBackend::new(
            swarm.clone(),
            tasks,
            host.clone(),
            agent_runs,
        )),
        engine: Some(engine.clone()),
        builds: builder.clone().map(api::Builds::new),
        volumes: Arc::new(EngineVolumes(
            engine.clone(),
            swarm.clone(),
            config.data_root.clone(),
        )),
        volume_backups: Some(Arc::new(backups)),
        host,
        images,
        events: hub,
        audit: api::HostAudit::new(config.data_root.join("audit")),
    };
    let mut servers: Vec<_> = listeners
        .into_iter()
        .map(|l| isolation::plain::spawn(api::serve(api.clone(), l, stop.clone())))
        .collect();
    servers.extend(tcp.serve(&api, &stop));
    let users = crate::user_port::serve(api.clone(), swarm.clone(), stop.clone());
    servers.push(isolation::plain::spawn(users));
    let restores = api::restore_stacks(api.clone(), swarm.watch_stack_restores(), stop.clone());
    servers.push(isolation::plain::spawn(restores));
    let manager = Peer::Manager {
        allows_privileged: config.allow_privileged_services,
    };
    servers.push(isolation::plain::spawn(api::serve_connections(
        api.clone(),
        ReceiverStream::new(of_monitors).map(Ok),
        Peer::Monitor,
        stop.clone(),
    )));
    let of_managers = ReceiverStream::new(of_managers).map(Ok);
    servers.push(isolation::plain::spawn(api::serve_connections(
        api,
        of_managers,
        manager,
        stop.clone(),
    )));
    let from_systemd = config.systemd_sockets.then(|| "fd://".into());
    let sockets: Vec<_> = config.sockets.iter().cloned().chain(from_systemd).collect();
    tracing::info!(?sockets, "the daemon is ready");
    notify::report(DaemonState::Ready);

    ends.wait().await;
    notify::report(DaemonState::Stopping);
    if ending::host_shuts_down(&config.exec_root).await {
        tracing::info!("the host shuts down: containers are stopped");
        host_ends.store(true, Ordering::Release);
    } else {
        tracing::info!("the daemon stops; containers keep running");
    }
    stop.cancel();
    for server in servers {
        server.await.context("the API server failed")?;
    }
    members.await.context("the agent failed")?;
    swarm.shutdown().await;
    if let Some(builder) = builder {
        builder.close().await;
    }
    own_sockets.close(&engine).await;
    Ok(())
}

fn engine_config(config: &Config) -> anyhow::Result<EngineConfig> {
    Ok(EngineConfig {
        data_root: config.data_root.clone(),
        exec_root: config.exec_root.clone(),
        supervisor_binary: std::env::current_exe()
            .context("cannot find the daemon's executable")?,
        cgroup_parent: config.cgroup_parent.clone(),
        prefer_offline_images: EngineConfig::prefers_offline_images(),
        defaults: config.defaults.clone(),
        networks: config.networks.clone(),
        absence_limit: config.absence_limit.unwrap_or(sandbox::ABSENCE_LIMIT),
    })
}

/// The engine's ID, which is generated once and kept permanently.
fn engine_id(data_root: &Path) -> anyhow::Result<String> {
    let path = data_root.join("engine-id");
    match std::fs::read_to_string(&path) {
        Ok(id) if !id.trim().is_empty() => return Ok(id.trim().to_owned()),
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
    let random = host::random();
    let part = |shift: u32| (random >> shift) & 0xffff;
    let id = format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        (random >> 96) & 0xffff_ffff,
        part(80),
        part(64),
        part(48),
        random & 0xffff_ffff_ffff
    );
    std::fs::write(&path, &id).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(id)
}

/// Raises the open file limit to the hard limit. Each followed log and each connection needs a descriptor.
fn raise_open_files() {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE)
        && let Err(error) = setrlimit(Resource::RLIMIT_NOFILE, hard, hard)
    {
        tracing::warn!(%error, "cannot raise the open file limit");
    }
}
