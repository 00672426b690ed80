//! Makes a plain Redis write before it answers, and asks about the other stores that do not.
//!
//! A dump is a valid beginning of an append-only file, so a script before the server converts it by a copy. The server
//! goes on writing dumps, also at its shutdown, and a revision without these settings starts from the last one.

use std::time::Duration;

use api_types::service::ServiceSpec;
use api_types::task::ContainerSpec;
use notation::conditions::Condition;
use notation::stores::{Program, REDIS_SERVERS, Store, Unsaved, base_name, repository};

use super::standbys::needs_claim;
use super::{Loss, Work, container, is_job, key_of, mounts};
use crate::paths::join;
use crate::stack::Stack;

const SCRIPT: &str = include_str!("redis.sh");
/// The script's `$0` if we turn the append-only file on, and if the Compose file does.
const MODES: [&str; 2] = ["had-dump", "had-log"];
/// Each applies unless the file has it. The script links `dump.rdb` to the first.
const SETTINGS: [[&str; 2]; 3] = [
    ["--dbfilename", "durable.rdb"],
    ["--appendonly", "yes"],
    ["--appendfsync", "always"],
];
/// The working directory and the volume of the official images.
const DATA: &str = "/data";
/// The settings that move the files which the script converts, or that hide others.
const MOVES_FILES: [&str; 4] = [
    "--dbfilename",
    "--appendfilename",
    "--appenddirname",
    "--include",
];
/// What a stack with rounds has accepted to lose anyway.
const ROUND: Duration = Duration::from_secs(60);

fn program(container: &ContainerSpec) -> Program<'_> {
    let command = [&container.command[..], &container.args];
    Program::new(&container.image, command, &container.env)
}

fn program_of(spec: &ServiceSpec) -> Option<Program<'_>> {
    spec.task_template.container_spec.as_ref().map(program)
}

/// Whether a deploy has put the conversion of Redis's dump before these arguments of a container.
pub fn converts_dump(args: &[String]) -> bool {
    args.get(2).is_some_and(|it| it == SCRIPT)
}

/// The server of an official image, which has a shell and keeps its files in [`DATA`].
fn official_server(image: &str) -> Option<&'static str> {
    let mut parts = repository(image).rsplit('/');
    let (name, owner) = (parts.next()?, parts.next());
    let is_registry = |it: &str| it.contains(['.', ':']) || it == "localhost";
    let is_official = owner.is_none_or(|it| it == "library" || it == name || is_registry(it));
    let server = match name {
        "redis" => REDIS_SERVERS[0],
        "valkey" => REDIS_SERVERS[1],
        _ => return None,
    };
    is_official.then_some(server)
}

/// The arguments with which it converts its dump and writes before it answers, as far as its own settings allow that.
fn durable_args(container: &ContainerSpec) -> Option<Vec<String>> {
    let (server, program) = (official_server(&container.image)?, program(container));
    let is_data = |path: &str| join("/", path) == DATA;
    let has_usual_files = container.command.is_empty()
        && (container.dir.is_empty() || is_data(&container.dir))
        && (container.mounts.iter()).any(|it| is_data(&it.target) && !it.read_only)
        && program.setting("--dir").is_none_or(|it| is_data(&it))
        && MOVES_FILES.iter().all(|it| program.setting(it).is_none());
    let mut args = container.args.clone();
    if args.first().is_none_or(|it| it.starts_with('-')) {
        args.insert(0, server.into());
    }
    // Its first argument may be a file of settings.
    let has_only_flags = REDIS_SERVERS.contains(&base_name(&args[0]))
        && args.get(1).is_none_or(|it| it.starts_with("--"));
    let is_stated = program.setting("--appendonly").is_some();
    if !has_usual_files || !has_only_flags || (is_stated && !program.appends()) {
        return None;
    }
    let missing = SETTINGS
        .iter()
        .filter(|it| program.setting(it[0]).is_none());
    args.extend(missing.flatten().copied().map(String::from));
    let script = ["sh", "-c", SCRIPT, MODES[usize::from(is_stated)]];
    Some(script.map(String::from).into_iter().chain(args).collect())
}

/// Whether the file gives a Redis no volume, or turns its dumps off without another way to persist.
fn is_cache(work: &Work<'_>, spec: &ServiceSpec, container: &ContainerSpec) -> bool {
    let mut written = work.project.services[key_of(work.project, spec)]
        .volumes
        .iter();
    let is_kept = |target: &str| {
        let mut kept = mounts(spec).iter().filter(|it| needs_claim(spec, it));
        kept.any(|it| !it.read_only && join("/", &it.target) == join("/", target))
    };
    let args = container.args.join(" ") + " ";
    let off = ["--save  ", "--save '' ", "--save \"\" "];
    let (program, saves_nothing) = (program(container), off.iter().any(|it| args.contains(it)));
    program.is_redis()
        && (!written.any(|it| is_kept(&it.target)) || (saves_nothing && !program.appends()))
}

/// How to make a running Redis write its append-only file.
fn how_to_convert(spec: &ServiceSpec) -> String {
    format!(
        "run `starling service exec {} redis-cli config set appendonly yes`, and wait until `redis-cli info persistence` shows `aof_rewrite_in_progress:0`",
        spec.name
    )
}

fn ask(work: &mut Work<'_>, spec: &ServiceSpec, Unsaved { store, age }: Unsaved) {
    let flags = "give it `--appendonly yes --appendfsync always`";
    let remedy = match store {
        Store::Redis if program_of(spec).is_some_and(|it| it.appends()) => {
            "give it `--appendfsync always`".into()
        }
        Store::Redis if work.deployed(spec).is_none() => {
            format!("unless a file of its settings has them, {flags}")
        }
        Store::Redis => format!("{}, and then {flags}", how_to_convert(spec)),
        Store::Mongo => {
            "add `journal=true` to its clients' connection strings, and then accept this".into()
        }
        Store::Postgres => "remove `synchronous_commit=off`".into(),
        Store::InnoDb => "remove `innodb_flush_log_at_trx_commit=0`".into(),
    };
    let what = format!(
        "runs {}, which answers before it writes, so a lost host can lose up to {} s of answered writes",
        store.name(),
        age.as_secs()
    );
    let running = work
        .protected(spec)
        .filter(|it| !Condition::Cache.is_in(&it.labels));
    let running = running.and_then(program_of);
    let has_it = running
        .and_then(|it| it.unsaved())
        .is_some_and(|it| it.age >= age);
    work.ask(spec, Condition::UnsavedWrites, has_it, (what, remedy));
}

/// The loss of a Redis that would ignore its dump from now on, and that we cannot convert.
fn unconverted(work: &Work<'_>, spec: &ServiceSpec) -> Option<Loss> {
    let old = work.deployed(spec)?;
    let had_dump = program_of(old).is_some_and(|it| it.is_redis() && !it.appends());
    (had_dump && program_of(spec)?.appends()).then(|| {
        let what = format!(
            "service {} would start from an append-only file, and ignore the keys in its dump",
            spec.name
        );
        let remedy = format!("first {}, and then accept this", how_to_convert(spec));
        let name = format!("{}:dump", key_of(work.project, spec));
        Loss::named(what, vec![remedy], name)
    })
}

/// Runs once the services have their volumes and their labels for standbys.
pub(super) fn secure(work: &mut Work<'_>, stack: &mut Stack) {
    for spec in stack.services.iter_mut().filter(|it| !is_job(it)) {
        let has_data = (mounts(spec).iter()).any(|it| needs_claim(spec, it) && !it.read_only);
        let own = spec.task_template.container_spec.as_ref();
        let Some(own) = own.filter(|_| has_data && !work.facts.is_disposable) else {
            continue;
        };
        if is_cache(work, spec, own) {
            work.conditions.push((spec.name.clone(), Condition::Cache));
            continue;
        }
        let key = key_of(work.project, spec);
        // A change of the command would restart one that needs none.
        let old = work
            .deployed(spec)
            .and_then(|it| it.task_template.container_spec.as_ref());
        let stays = old.is_some_and(|it| it.args == own.args) && program(own).unsaved().is_none();
        let is_built = work.project.services[key].build.is_some();
        match durable_args(own).filter(|_| !is_built && !stays) {
            Some(args) => {
                let line = format!("Service {key} keeps its keys in an append-only file.");
                (work.report.summary).extend((!program(own).appends()).then_some(line));
                container(spec).args = args;
            }
            None => work.losses.extend(unconverted(work, spec)),
        }
        let standby = spec.labels.get(api_types::standby::STANDBY_LABEL);
        let is_sync = super::standbys::is_sync(standby.map(String::as_str));
        let unsaved = program(container(spec)).unsaved();
        if let Some(unsaved) = unsaved.filter(|it| is_sync || it.age > ROUND) {
            ask(work, spec, unsaved);
        }
    }
}
