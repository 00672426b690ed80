//! RUN.

use std::collections::BTreeSet;

use super::globals::proxy_env;
use super::stage::Planner;
use crate::expand::Mode;
use crate::syntax::{Command, shell_words};
use crate::{Mount, Network, Op, Run, path};

/// The directory for heredocs with a `#!` line, as in Docker.
const SCRIPTS: &str = "/dev/pipes";

fn mount_point(mount: &Mount) -> Option<&str> {
    match mount {
        Mount::Secret { target, env, .. } => target.as_deref().filter(|_| env.is_none()),
        Mount::Bind { target, .. }
        | Mount::Cache { target, .. }
        | Mount::Tmpfs { target, .. }
        | Mount::Ssh { target, .. }
        | Mount::Script { target, .. } => Some(target),
    }
}

/// If two mounts have the same target, the later one wins.
fn drop_covered(mounts: &mut Vec<Mount>) {
    let mut taken = BTreeSet::new();
    mounts.reverse();
    mounts.retain(|mount| {
        mount_point(mount).is_none_or(|mount_point| taken.insert(mount_point.to_owned()))
    });
    mounts.reverse();
}

impl Planner<'_> {
    pub(super) fn run(&mut self, command: &Command) -> Result<String, String> {
        let (flags, options) = (&self.at.flags, self.build.options);
        if flags.get("device").is_some() {
            return Err("RUN --device is not supported: builds have no CDI devices; use the device when the container runs".into());
        }
        let network = match flags.get("network") {
            None | Some("default") => options.network,
            Some("none") => Network::None,
            Some("host") => Network::Host,
            Some(other) => {
                return Err(format!(
                    "invalid network mode {other:?}: use default, none or host"
                ));
            }
        };
        let insecure = match flags.get("security") {
            None | Some("sandbox") => false,
            Some("insecure") => true,
            Some(other) => {
                return Err(format!(
                    "security {other:?} is not valid: use sandbox or insecure"
                ));
            }
        };
        let (mut mounts, mut agents) = (Vec::new(), 0);
        for text in flags.all("mount") {
            let mount = self.mount(text, agents)?;
            agents += usize::from(matches!(mount, Mount::Ssh { .. }));
            mounts.push(mount);
        }
        drop_covered(&mut mounts);
        let (args, summary) = self.arguments(command, &mut mounts)?;

        let mut variables = self.state.variables.clone();
        for mount in &mounts {
            if let Mount::Ssh { target, .. } = mount {
                variables
                    .entry("SSH_AUTH_SOCK".into())
                    .or_default()
                    .get_or_insert_with(|| target.clone());
            }
        }
        let run = Run {
            env: variables
                .iter()
                .filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?)))
                .collect(),
            proxy_env: proxy_env(self.build),
            workdir: self.absolute(".")?,
            user: self.state.image.config.user.clone(),
            platform: self.section.platform.clone(),
            hostname: self
                .build
                .special("BUILDKIT_SANDBOX_HOSTNAME")
                .map(str::to_owned)
                .or_else(|| options.hostname.clone()),
            extra_host_names: options.extra_host_names.clone(),
            args,
            mounts,
            network,
            insecure,
        };
        self.build
            .budget
            .spend_on(run.env.iter().chain(&self.state.args))?;
        for mount in &run.mounts {
            if let Mount::Secret {
                env: Some(name), ..
            } = mount
            {
                variables.insert(name.clone(), Some("****".into()));
            }
        }
        let history_text = self.arguments_in_scope() + &run.args.join(" ");
        self.step(self.title(&variables, Mode::Shown) + &summary, Op::Run(run))?;
        Ok(history_text)
    }

    /// Returns the command's arguments, and a summary for the title if the command is a single heredoc.
    fn arguments(
        &self,
        command: &Command,
        mounts: &mut Vec<Mount>,
    ) -> Result<(Vec<String>, String), String> {
        match (command, &self.at.heredocs[..]) {
            (Command::Exec(words), _) if words.is_empty() => {
                Err("RUN requires at least one argument".into())
            }
            (Command::Exec(words), _) => Ok((words.clone(), String::new())),
            (Command::Shell(line), [doc]) if shell_words(line).len() == 1 => {
                let text = doc.text();
                let summary = match text.trim().split_once('\n') {
                    Some((first, _)) => format!(" ({first}...)"),
                    None => format!(" ({})", text.trim()),
                };
                if !text.starts_with("#!") {
                    return Ok((self.with_shell(text)?, summary));
                }
                let target = path::absolute(SCRIPTS, doc.file_name()?);
                mounts.push(Mount::Script {
                    target: target.clone(),
                    text,
                });
                Ok((self.with_shell(target)?, summary))
            }
            (Command::Shell(line), _) => {
                Ok((self.with_shell(self.at.with_heredocs(line))?, String::new()))
            }
        }
    }

    /// Formats the ARGs in scope for the history: `|2 A=1 B=2 `.
    fn arguments_in_scope(&self) -> String {
        let value = |name| {
            self.state
                .variables
                .get(name)
                .and_then(Option::as_deref)
                .unwrap_or_default()
        };
        match self.state.args.len() {
            0 => String::new(),
            count => self
                .state
                .args
                .iter()
                .fold(format!("|{count} "), |out, name| {
                    out + name + "=" + value(name) + " "
                }),
        }
    }
}
