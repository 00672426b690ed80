//! The effect of each instruction on a stage. RUN and COPY have their own modules.

use super::stage::Planner;
use crate::checks::Rule;
use crate::expand::Mode;
use crate::syntax::{Body, Command, Pairs};
use crate::values::{exposed_ports, is_signal};
use crate::{ImageConfig, Mkdir, Op};

/// Parts of a variable's name that suggest a secret, and parts that suggest otherwise.
const SECRET: [&str; 10] = [
    "apikey",
    "auth",
    "credential",
    "credentials",
    "key",
    "password",
    "pword",
    "passwd",
    "secret",
    "token",
];
const HARMLESS: [&str; 3] = ["public", "file", "version"];

impl Planner<'_> {
    /// Applies the current instruction and returns its history entry.
    pub(super) fn apply(&mut self) -> Result<Option<String>, String> {
        let history_text = match &self.at.body {
            Body::From(_) => return self.begin(),
            Body::Onbuild(line) => {
                self.state
                    .image
                    .config
                    .on_build
                    .push(self.at.with_heredocs(line));
                return Ok(None);
            }
            Body::Run(command) => self.run(command)? + " # buildkit",
            Body::Copy { add, sources, dest } => self.copy(*add, sources, dest)? + " # buildkit",
            Body::Workdir(path) => self.workdir(path)?,
            Body::Arg(args) => args
                .iter()
                .map(|(name, default)| self.arg(name, default.as_deref()))
                .collect::<Result<Vec<_>, _>>()?
                .join(" "),
            Body::Env(pairs) => self.pairs(pairs, Self::env)?,
            Body::Label(pairs) => self.pairs(pairs, |planner, name, value| {
                planner.config().labels.insert(name, value);
                Ok(())
            })?,
            Body::Cmd(command) => self.command(command, |config| &mut config.cmd)?,
            Body::Entrypoint(command) => {
                // An inherited command holds the arguments of the old entrypoint.
                if !self.singles.contains_key("CMD") {
                    self.config().cmd = None;
                }
                self.command(command, |config| &mut config.entrypoint)?
            }
            Body::Healthcheck(health) => {
                self.single();
                self.config().healthcheck = Some(health.config());
                health.history()
            }
            Body::Expose(words) => self.expose(words)?,
            Body::Volume(words) => {
                let paths = words
                    .iter()
                    .map(|word| self.word(word.trim()))
                    .collect::<Result<Vec<_>, _>>()?;
                if paths.is_empty() || paths.iter().any(String::is_empty) {
                    return Err("VOLUME specified can not be an empty string".into());
                }
                self.config().volumes.0.extend(paths.clone());
                format!("[{}]", paths.join(" "))
            }
            Body::Shell(words) => {
                format!("[{}]", self.config().shell.insert(words.clone()).join(" "))
            }
            Body::User(user) => {
                self.config().user = self.word(user)?;
                self.config().user.clone()
            }
            Body::StopSignal(signal) => match self.word(signal)? {
                signal if is_signal(&signal) => self.config().stop_signal.insert(signal).clone(),
                other => {
                    return Err(format!(
                        "invalid signal: {other}: give a name like SIGTERM, or its number"
                    ));
                }
            },
            Body::Maintainer(name) => self.state.image.author.insert(name.clone()).clone(),
        };
        Ok(Some(format!(
            "{} {history_text}",
            self.at.keyword().to_uppercase()
        )))
    }

    fn config(&mut self) -> &mut ImageConfig {
        &mut self.state.image.config
    }

    fn workdir(&mut self, written: &str) -> Result<String, String> {
        let text = self.word(written)?;
        if !std::mem::replace(&mut self.state.workdir_set, true) && !text.starts_with('/') {
            self.warn(Rule::WorkdirRelativePath, format!("Relative workdir {text:?} can have unexpected results if the base image changes"));
        }
        let path = self.absolute(&text)?;
        self.config().working_dir.clone_from(&path);
        if path != "/" {
            let op = Op::Mkdir(Mkdir {
                path: path.clone(),
                user: self.config().user.clone(),
            });
            self.step(self.title(&self.state.variables, Mode::Word), op)?;
        }
        Ok(path)
    }

    fn arg(&mut self, name: &str, default: Option<&str>) -> Result<String, String> {
        self.check_secret("ARG", name);
        let value = match (self.build.options.build_args.get(name), default) {
            (Some(given), _) => Some(given.clone()),
            (None, Some(default)) => Some(self.word(default)?),
            (None, None) => self.outline.globals.get(name).cloned().flatten(),
        };
        self.build
            .budget
            .spend(self.state.args.len() + value.as_ref().map_or(0, String::len))?;
        if !self.state.args.iter().any(|known| known == name) {
            self.state.args.push(name.into());
        }
        let variable = self.state.variables.entry(name.into()).or_default();
        Ok(value.map_or_else(
            || name.into(),
            |value| format!("{name}={}", variable.insert(value)),
        ))
    }

    /// Expands all pairs before setting any, so the whole instruction sees the old values.
    fn pairs(
        &mut self,
        written: &Pairs,
        set: fn(&mut Self, String, String) -> Result<(), String>,
    ) -> Result<String, String> {
        let keyword = self.at.keyword();
        if written.legacy {
            self.warn(Rule::LegacyKeyValueFormat, format!("\"{keyword} key=value\" should be used instead of legacy \"{keyword} key value\" format"));
        }
        let pairs = written
            .pairs
            .iter()
            .map(|(name, value)| Ok((self.word(name)?, self.word(value)?)));
        let mut history_text = Vec::new();
        for (name, value) in pairs.collect::<Result<Vec<_>, String>>()? {
            if name.is_empty() {
                return Err(format!("{keyword} names can not be blank"));
            }
            history_text.push(format!("{name}={value}"));
            set(self, name, value)?;
        }
        Ok(history_text.join(" "))
    }

    fn env(&mut self, name: String, value: String) -> Result<(), String> {
        self.check_secret("ENV", &name);
        let env = &mut self.state.image.config.env;
        self.build.budget.spend(env.len())?;
        let entry = format!("{name}={value}");
        match env
            .iter_mut()
            .rfind(|old| old.split('=').next() == Some(&name))
        {
            Some(old) => *old = entry,
            None => env.push(entry),
        }
        self.state.variables.insert(name, Some(value));
        Ok(())
    }

    fn check_secret(&self, keyword: &str, name: &str) {
        let has = |words: &[&str]| {
            name.to_lowercase()
                .split('_')
                .any(|part| words.contains(&part))
        };
        if has(&SECRET) && !has(&HARMLESS) {
            self.warn(
                Rule::SecretsUsedInArgOrEnv,
                format!(
                    "Do not use ARG or ENV instructions for sensitive data ({keyword} {name:?})"
                ),
            );
        }
    }

    /// Records an instruction of which only the last occurrence counts.
    fn single(&mut self) {
        let keyword = self.at.keyword();
        if let Some(before) = self.singles.insert(keyword.to_uppercase(), self.at) {
            self.build.checks.warn(Rule::MultipleInstructionsDisallowed, before, format!("Multiple {keyword} instructions should not be used in the same stage because only the last one will be used"));
        }
    }

    fn command(
        &mut self,
        command: &Command,
        field: fn(&mut ImageConfig) -> &mut Option<Vec<String>>,
    ) -> Result<String, String> {
        self.single();
        let words = match command {
            Command::Exec(words) => words.clone(),
            Command::Shell(text) => {
                if self.config().shell.is_none() {
                    self.warn(Rule::JSONArgsRecommended, format!("JSON arguments recommended for {} to prevent unintended behavior related to OS signals", self.at.keyword()));
                }
                self.with_shell(text.clone())?
            }
        };
        let quoted: Vec<_> = words.iter().map(|word| format!("{word:?}")).collect();
        *field(self.config()) = Some(words).filter(|words| !words.is_empty());
        Ok(format!("[{}]", quoted.join(" ")))
    }

    pub(super) fn with_shell(&self, text: String) -> Result<Vec<String>, String> {
        let own = self
            .state
            .image
            .config
            .shell
            .clone()
            .filter(|shell| !shell.is_empty());
        let mut words = own.unwrap_or_else(|| vec!["/bin/sh".into(), "-c".into()]);
        self.build.budget.spend_on(&words)?;
        words.push(text);
        Ok(words)
    }

    fn expose(&mut self, words: &[String]) -> Result<String, String> {
        let mut all = Vec::new();
        for word in self.word(&words.join(" "))?.split_whitespace() {
            let port = word.rsplit(':').next().unwrap_or(word);
            if port != word {
                self.warn(Rule::ExposeInvalidFormat, format!("EXPOSE instruction should not define an IP address or host-port mapping, found '{word}'"));
            }
            if port.contains(char::is_uppercase) {
                self.warn(
                    Rule::ExposeProtoCasing,
                    format!("Defined protocol '{word}' in EXPOSE instruction should be lowercase"),
                );
            }
            let ports = exposed_ports(port.trim_end_matches('/'))?;
            self.build.budget.spend_on(&ports)?;
            all.extend(ports);
        }
        all.sort();
        let history_text = format!("[{}]", all.join(" "));
        self.config().exposed_ports.0.extend(all);
        Ok(history_text)
    }
}
