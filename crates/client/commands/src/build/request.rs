//! Converts build options into the request to the daemon and the files it may fetch. Invalid options are rejected
//! before the daemon is called.

use super::offer::Offer;
use super::ssh::Agent;
use super::{Options, Secret};
use buildkit::proto::SolveRequest;
use client::{Error, Result};
use console::registry::ConfigFile;
use console::session::Session;
use ring::rand::{SecureRandom, SystemRandom};
use std::fs::File;
use std::io::{self, Read};

/// The maximum size of a secret in bytes, as in BuildKit.
const MAX_SECRET: u64 = 500 << 10;

#[derive(Default)]
pub(super) struct Request {
    pub(super) solve: SolveRequest,
    pub(super) offer: Offer,
    /// The attributes to set to the image of another build, each with that build's index.
    pub(super) needs: Vec<(String, usize)>,
}

pub(super) fn random_id() -> Result<String> {
    let mut bytes = [0; 12];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| Error::Failed("cannot generate random numbers".to_owned()))?;
    Ok(notation::text::hex(&bytes))
}

pub(super) fn read_at_most(reader: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match reader.take(limit + 1).read_to_end(&mut bytes)? as u64 > limit {
        true => Err(io::Error::other(format!(
            "it is larger than {} KiB",
            limit >> 10
        ))),
        false => Ok(bytes),
    }
}

impl Request {
    pub(super) fn new(session: &Session, options: &Options, all: &[Options]) -> Result<Request> {
        let mut request = Request::default();
        request.solve.reference = random_id()?;
        request.solve.session = random_id()?;
        request.solve.frontend = "dockerfile.v0".to_owned();
        request.offer.config.clone_from(&session.config);
        request.proxies(session, options);
        request.settings(options)?;
        if let Some(stack) = &options.stack {
            request.set(buildkit::names::STACK, stack);
        }
        if !options.check {
            request.outputs(&session.console, options)?;
            request.caches(&session.console, options)?;
        }
        request.named_contexts(options, all)?;
        request.context(options)?;
        request.secrets(options)?;
        Ok(request)
    }

    pub(super) fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.solve.frontend_attrs.insert(key.into(), value.into());
    }

    fn proxies(&mut self, session: &Session, options: &Options) {
        let proxies = match session.config.as_deref().map(ConfigFile::read) {
            Some(Ok(file)) => file.proxies(&session.client.host().to_string()),
            Some(Err(error)) => {
                self.offer.config = None;
                return session.console.line_err(format!(
                    "{error}; continuing without its proxies and credentials"
                ));
            }
            None => return,
        };
        for (name, value) in proxies {
            if !options
                .args
                .keys()
                .any(|given| given.eq_ignore_ascii_case(&name))
            {
                self.set(format!("build-arg:{name}"), value);
            }
        }
    }

    fn settings(&mut self, options: &Options) -> Result<()> {
        if let Some(epoch) = std::env::var("SOURCE_DATE_EPOCH")
            .ok()
            .filter(|epoch| !epoch.is_empty())
        {
            self.set("build-arg:SOURCE_DATE_EPOCH", epoch);
        }
        for (prefix, pairs) in [("build-arg", &options.args), ("label", &options.labels)] {
            for (name, value) in pairs {
                self.set(format!("{prefix}:{name}"), value);
            }
        }
        let hosts = options.extra_hosts.iter().map(|text| extra_host(text));
        let hosts = hosts.collect::<Result<Vec<_>>>()?;
        for limit in &options.ulimits {
            notation::ulimit::parse(limit).map_err(Error::BadFlag)?;
        }
        let network = options.network.clone().filter(|name| name != "default");
        self.solve.entitlements.clone_from(&options.allow);
        if network.as_deref() == Some("host") {
            self.solve.entitlements.push("network.host".to_owned());
        }
        let texts = [
            ("target", options.target.clone().unwrap_or_default()),
            ("platform", options.platforms.join(",")),
            ("no-cache", options.no_cache_filter.join(",")),
            ("add-hosts", hosts.join(",")),
            ("ulimit", options.ulimits.join(",")),
            ("force-network-mode", network.unwrap_or_default()),
            (
                "shm-size",
                options
                    .shm_size
                    .map(|size| size.to_string())
                    .unwrap_or_default(),
            ),
        ];
        for (key, value) in texts.into_iter().chain(options.limits.clone()) {
            if !value.is_empty() {
                self.set(key, value);
            }
        }
        for (wanted, key, value) in [
            (options.no_cache, "no-cache", ""),
            (options.pull, "image-resolve-mode", "pull"),
            (options.check, "requestid", "frontend.lint"),
            (options.keep_failed, "keep-failed", "true"),
        ] {
            if wanted {
                self.set(key, value);
            }
        }
        Ok(())
    }

    fn secrets(&mut self, options: &Options) -> Result<()> {
        for (id, secret) in &options.secrets {
            let value = match secret {
                Secret::Value(value) => read_at_most(&value[..], MAX_SECRET)
                    .map_err(Error::file(format!("cannot use the secret {id}"))),
                Secret::File(path) => File::open(path)
                    .and_then(|file| read_at_most(file, MAX_SECRET))
                    .map_err(Error::file(format!(
                        "cannot read the secret {id} from {}",
                        path.display()
                    ))),
            };
            self.offer.secrets.insert(id.clone(), value?.into());
        }
        for text in &options.ssh {
            let (id, agent) = Agent::parse(text)?;
            if self.offer.agents.insert(id.clone(), agent).is_some() {
                return Err(Error::usage(format!(
                    "--ssh {id} is given twice: write {id}=KEY,KEY"
                )));
            }
        }
        Ok(())
    }
}

/// Normalizes a host mapping to `HOST=ADDRESS`.
fn extra_host(text: &str) -> Result<String> {
    let (name, address) = text.split_once([':', '=']).unwrap_or_default();
    crate::parse::lists::host(text).map_err(Error::BadFlag)?;
    Ok(format!("{name}={}", address.trim_matches(['[', ']'])))
}
