//! Docker's global flags, and the selection of the daemon.

use super::store::{ContextOwner, Store};
use clap::Args;
use clap::builder::BoolishValueParser;
use client::{DEFAULT_CONTEXT, Environment, Error, Host, Managers, Result, Tls};
use std::path::{Path, PathBuf};

/// The global flags of Docker's client. Its logging flags are ignored, since this client has no log.
#[derive(Debug, Clone, Default, Args)]
pub struct Flags {
    /// Name of the context to use to connect to the daemon (default: STARLING_CONTEXT, then the one set with 'context
    /// use')
    #[arg(short, long, value_name = "NAME")]
    context: Option<String>,
    #[arg(short = 'D', long, hide = true, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    debug: Option<Option<String>>,
    #[arg(short, long, hide = true, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Use TLS over TCP without verifying the daemon
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true, value_parser = BoolishValueParser::new())]
    tls: Option<bool>,
    /// Use TLS over TCP and verify the daemon (default: DOCKER_TLS_VERIFY)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true, value_parser = BoolishValueParser::new())]
    tlsverify: Option<bool>,
    /// Trust only certificates signed by this CA (default: ca.pem in DOCKER_CERT_PATH or ~/.docker)
    #[arg(long, value_name = "FILE")]
    tlscacert: Option<PathBuf>,
    /// Path to the TLS certificate file (default: cert.pem in DOCKER_CERT_PATH or ~/.docker)
    #[arg(long, value_name = "FILE")]
    tlscert: Option<PathBuf>,
    /// Path to the TLS key file (default: key.pem in DOCKER_CERT_PATH or ~/.docker)
    #[arg(long, value_name = "FILE")]
    tlskey: Option<PathBuf>,
}

/// All inputs that select the daemon.
pub struct Choice<'a> {
    /// The other global flags.
    pub flags: &'a Flags,
    /// `-H`.
    pub host: Option<&'a str>,
    /// The process's variables.
    pub environment: &'a Environment,
    /// The directory of the client's configuration.
    pub config: Option<&'a Path>,
}

impl Choice<'_> {
    /// Returns the selected daemon.
    pub fn host(&self) -> Result<Host> {
        if self.flags.context.is_some() && self.host.is_some() {
            return Err(Error::usage(
                "conflicting options: either specify --host or --context, not both",
            ));
        }
        match self.context().as_str() {
            DEFAULT_CONTEXT => self.default_host(),
            name => Store::new(self.config)?.read(name)?.host(),
        }
    }

    /// Stores the managers that a command has found through `host`, unless its context has changed meanwhile.
    pub fn remember(&self, host: &Host, managers: &Managers) -> Result<()> {
        let store = Store::new(self.config)?;
        let mut context = store.read(&host.context)?;
        if context.host()? != *host {
            return Ok(());
        }
        context.set_managers(managers);
        store.write_meta(&context)
    }

    /// Returns the selected context, with the same precedence as Docker's client.
    pub(crate) fn context(&self) -> String {
        let owner = ContextOwner::as_called();
        let variable = match owner {
            ContextOwner::Starling => &self.environment.starling_context,
            ContextOwner::Docker => &self.environment.docker_context,
        };
        let stored = || Store::new(self.config).ok()?.chosen(owner);
        let named = match (&self.flags.context, self.address()) {
            (Some(name), _) => Some(name.clone()),
            (None, Some(_)) => None,
            (None, None) => variable.clone().or_else(stored),
        };
        named
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| DEFAULT_CONTEXT.to_owned())
    }

    /// Returns the daemon named by flags or variables, or else the local one.
    pub(crate) fn default_host(&self) -> Result<Host> {
        match self.address() {
            Some(address) => Host::with_tls(address, self.tls()),
            None => Ok(Host::local()),
        }
    }

    /// Returns a further daemon, by its address or the name of its context.
    pub fn other_host(&self, text: &str) -> Result<Host> {
        match text.contains([':', '/']) {
            true => Host::with_tls(text, self.tls()),
            false if text == DEFAULT_CONTEXT => self.default_host(),
            false => Store::new(self.config)?.read(text)?.host(),
        }
    }

    fn address(&self) -> Option<&str> {
        let ours = self.host.or(self.environment.starling_host.as_deref());
        ours.or(self.environment.docker_host.as_deref())
    }

    fn tls(&self) -> Option<Tls> {
        let Choice {
            flags, environment, ..
        } = self;
        let verifies = flags.tlsverify.unwrap_or(environment.tls_verify);
        if !verifies && flags.tlsverify.is_none() && !flags.tls.unwrap_or(environment.tls) {
            return None;
        }
        let directory = environment.cert_path.as_deref().or(self.config);
        let found = directory.map(Tls::found_in).unwrap_or_default();
        Some(Tls {
            authority: flags.tlscacert.clone().or(found.authority),
            certificate: flags.tlscert.clone().or(found.certificate),
            key: flags.tlskey.clone().or(found.key),
            skips_verify: !verifies,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_come_before_variables_and_addresses_before_contexts() {
        let mut environment = Environment {
            starling_host: Some("unix:///s".into()),
            docker_host: Some("tcp://d".into()),
            starling_context: Some("far".into()),
            docker_context: Some("dockers".into()),
            tls_verify: true,
            ..Environment::default()
        };
        let chosen = |context: Option<&str>, host, environment: &Environment| {
            let flags = &Flags {
                context: context.map(str::to_owned),
                ..Flags::default()
            };
            let choice = Choice {
                flags,
                host,
                environment,
                config: Some(Path::new("/nowhere")),
            };
            choice
                .host()
                .map_or_else(|err| err.to_string(), |host| host.to_string())
        };
        assert_eq!(chosen(None, Some("/f"), &environment), "unix:///f");
        assert_eq!(chosen(Some("default"), None, &environment), "unix:///s");
        assert!(chosen(Some("other"), None, &environment).contains("\"other\" does not exist"));
        assert!(chosen(Some("other"), Some("/f"), &environment).contains("conflicting"));
        environment.starling_host = None;
        assert_eq!(chosen(None, None, &environment), "tcp://d:2376");
        environment.docker_host = None;
        assert!(chosen(None, None, &environment).contains("\"far\" does not exist"));
    }
}
