//! `run`.

use super::ComposeArgs;
use super::attached::Interrupts;
use super::context::ProjectContext;
use super::images::ImageFlags;
use super::progress::Style;
use super::reach::TerminalFlags;
use super::up::Up;
use crate::project::invalid;
use api_types::container::{CreateRequest, Nothing, StrSlice};
use clap::Args;
use client::{Error, Result};
use commands::container::flags::EnvFlags;
use commands::container::{Attached, DetachFlag, exit, first_and_rest, terminal, volume};
use commands::parse::lists;
use commands::parse::publish::{Published, publish};
use compose::containers::{Peer, UpOptions};
use console::session::Session;
use notation::words::{Words, split_all};
use std::path::PathBuf;

#[derive(Debug, Clone, Args)]
#[command(override_usage = "starling compose run [OPTIONS] SERVICE [COMMAND] [ARG...]")]
pub(super) struct RunArgs {
    /// The service, then the command and its arguments
    #[arg(value_name = "SERVICE", required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
    #[command(flatten)]
    terminal: TerminalFlags,
    /// Automatically remove the container when it exits
    #[arg(long)]
    rm: bool,
    /// Assign a name to the container
    #[arg(long)]
    name: Option<String>,
    /// Do not start dependencies
    #[arg(long)]
    no_deps: bool,
    /// Override the service's entrypoint
    #[arg(long, value_name = "COMMAND", value_parser = split_all)]
    entrypoint: Option<Words>,
    /// Read in a file of environment variables
    #[arg(long, value_name = "FILE")]
    env_from_file: Vec<PathBuf>,
    /// Set labels (NAME=VALUE)
    #[arg(short, long, value_parser = lists::label)]
    label: Vec<(String, String)>,
    /// Publish a port, e.g. 8080:80
    #[arg(short, long, value_name = "PORTS", value_parser = publish, conflicts_with = "service_ports")]
    publish: Vec<Published>,
    /// Publish the service's ports
    #[arg(short = 'P', long)]
    service_ports: bool,
    /// Use the service's network aliases
    #[arg(long)]
    use_aliases: bool,
    /// Mount a volume or a host path
    #[arg(short, long, value_name = "[SOURCE:]PATH[:ro]", value_parser = volume)]
    volume: Vec<String>,
    /// Add Linux capabilities
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Drop Linux capabilities
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    #[command(flatten)]
    images: ImageFlags,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Remove containers of services not defined in the Compose file
    #[arg(long)]
    remove_orphans: bool,
}

pub(super) async fn run(session: &mut Session, all: &ComposeArgs, args: &RunArgs) -> Result<()> {
    let name = first_and_rest(&args.words).0;
    let names = [name.to_owned()];
    terminal::check(args.terminal.has_input(), args.terminal.has_tty())?;
    let mut ctx = ProjectContext::of_file(session, all, &names).await?;
    ctx.project.select(&names, !args.no_deps).map_err(invalid)?;
    let mut mounted = ctx.project.volumes.clone();
    mounted.retain(|key, _| {
        args.volume
            .iter()
            .any(|it| it.split(':').next() == Some(key))
    });
    ctx.drop_unused();
    ctx.project.volumes.extend(mounted);
    if args.quiet {
        ctx.progress.style.set(Style::Quiet);
    }
    let (peer, request) = Interrupts::listen()?
        .unless(Box::pin(create(&ctx, name, args)))
        .await?;
    if args.terminal.detach {
        ctx.start(name, &peer).await?;
        return session.console.line(&peer.id);
    }
    let attached = Attached {
        config: &request.config,
        keys: DetachFlag::default().or_configured(session),
        removed: args.rm,
        proxy: true,
    };
    let hooks = async {
        let has_hooks = ctx
            .project
            .service(name)
            .is_ok_and(|it| !it.post_start.is_empty());
        let runs = ctx.until(&peer, |state| {
            (state.status != "created").then_some(Ok(state.running))
        });
        if has_hooks
            && matches!(runs.await, Ok(true))
            && let Err(err) = ctx
                .hooks(name, &peer, "post_start", |it| &it.post_start)
                .await
        {
            ctx.progress.warn(err);
        }
        std::future::pending().await
    };
    tokio::select! {
        code = attached.start(session, &peer.id) => exit(code?),
        never = hooks => never,
    }
}

/// Starts the service's dependencies and creates the container.
async fn create(ctx: &ProjectContext, name: &str, args: &RunArgs) -> Result<(Peer, CreateRequest)> {
    let env = EnvFlags {
        env: args.terminal.env.clone(),
        env_file: args.env_from_file.clone(),
    };
    let env = env.variables(|text| ctx.progress.note(text))?;
    let mut templates = ctx.templates()?;
    let template = templates
        .remove(name)
        .ok_or_else(|| Error::usage(format!("no such service: {name}")))?;
    let options = UpOptions {
        remove_orphans: args.remove_orphans,
        // This container starts, so its one-shot dependencies must run.
        named: template.service.depends_on.keys().cloned().collect(),
        keep_scale: true,
        ..UpOptions::default()
    };
    let up = Up {
        options,
        images: args.images.clone(),
        ..Up::default()
    };
    let peers = up.prepare(ctx, templates).await?.run().await?;
    ctx.await_dependencies(&template.service, &peers).await?;

    let random = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new());
    let random = random.map_err(|_| Error::Failed("cannot generate random numbers".to_owned()))?;
    let slug = notation::text::hex(&random.expose());
    let mut request = template
        .one_off(&slug, args.use_aliases, &peers)
        .map_err(invalid)?;
    request.config.env = Some(lists::merge_env(
        request.config.env.take().into_iter().flatten().chain(env),
    ));
    args.change_process(&mut request);
    args.change_surroundings(ctx, &mut request);
    let called = args
        .name
        .clone()
        .unwrap_or_else(|| format!("{}-{name}-run-{slug:.12}", ctx.project.name));
    Ok((ctx.create(&template, &called, &request).await?, request))
}

impl RunArgs {
    fn change_process(&self, request: &mut CreateRequest) {
        let (config, flags) = (&mut request.config, &self.terminal);
        if let Some(Words(words)) = &self.entrypoint {
            (config.entrypoint, config.cmd) = (Some(StrSlice(words.clone())), None);
        }
        if let (_, command @ [_, ..]) = first_and_rest(&self.words) {
            config.cmd = Some(StrSlice(command.to_vec()));
        }
        config.labels.extend(self.label.clone());
        for (field, flag) in [
            (&mut config.user, &flags.user),
            (&mut config.working_dir, &flags.workdir),
        ] {
            if let Some(value) = flag {
                field.clone_from(value);
            }
        }
        config.tty = flags.has_tty();
        config.open_stdin = flags.interactive != Some(false);
        (config.attach_stdin, config.stdin_once) = (flags.has_input(), flags.has_input());
    }

    fn change_surroundings(&self, ctx: &ProjectContext, request: &mut CreateRequest) {
        let (config, host) = (&mut request.config, &mut request.host_config);
        host.auto_remove = self.rm;
        host.console_size = terminal::size().unwrap_or_default().map(u64::from);
        for (list, more, less) in [
            (&mut host.cap_add, &self.cap_add, &self.cap_drop),
            (&mut host.cap_drop, &self.cap_drop, &self.cap_add),
        ] {
            let list = list.get_or_insert_default();
            list.retain(|it| !less.contains(it));
            list.extend_from_slice(more);
        }
        if !self.service_ports {
            host.port_bindings = None;
        }
        for (port, binding) in self.publish.iter().flat_map(|it| it.0.clone()) {
            config.exposed_ports.insert(port.clone(), Nothing {});
            host.port_bindings
                .get_or_insert_default()
                .entry(port)
                .or_default()
                .get_or_insert_default()
                .push(binding);
        }
        for volume in &self.volume {
            let target = volume.split(':').nth(1).unwrap_or(volume);
            host.mounts.retain(|it| it.target != target);
            if let Some((source, rest)) = volume.split_once(':') {
                let source = ctx
                    .project
                    .volumes
                    .get(source)
                    .map_or(source, |it| &it.name);
                host.binds
                    .get_or_insert_default()
                    .push(format!("{source}:{rest}"));
            } else {
                config
                    .volumes
                    .get_or_insert_default()
                    .insert(volume.clone(), Nothing {});
            }
        }
    }
}
