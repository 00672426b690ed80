//! The state that every command needs: the daemon's client and the console.

use crate::Console;
use crate::reference::Reference;
use crate::registry::ConfigFile;
use api_types::Filters;
use client::{Client, Error, Result, escape};
use std::path::PathBuf;

/// One run of a command.
pub struct Session {
    /// The client for the daemon.
    pub client: Client,
    /// The command's output.
    pub console: Console,
    /// The directory that holds the registry credentials.
    pub config: Option<PathBuf>,
}

/// Builds an API path with an escaped name from the user: `object("/services", "web", "/logs")`.
pub fn object(kind: &str, name: &str, rest: &str) -> Result<String> {
    if name.trim().is_empty() {
        return Err(Error::usage(format!(
            "an empty name or ID given for {}: specify a name or ID",
            kind.trim_start_matches('/')
        )));
    }
    Ok(format!("{kind}/{}{rest}", escape(name)))
}

/// Converts `--filter name=value` flags to API filters.
pub fn filters(pairs: &[String]) -> Result<Filters> {
    let mut filters = Filters::new();
    // Docker's client ignores an empty filter.
    for pair in pairs.iter().filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').ok_or_else(|| {
            Error::BadFlag(format!(
                "invalid argument {pair:?} for \"-f, --filter\" flag: bad format of filter (expected name=value)"
            ))
        })?;
        filters.add(name.trim().to_ascii_lowercase(), value.trim());
    }
    Ok(filters)
}

/// The query parameter for filters, if there are any.
pub fn filter_query(filters: &Filters) -> Option<String> {
    (!filters.is_empty()).then(|| filters.to_json())
}

impl Session {
    /// Returns the proxy variables of the user's `config.json` for containers on this daemon.
    pub fn proxies(&self) -> Vec<(String, String)> {
        match self.config.as_deref().map(ConfigFile::read) {
            Some(Ok(file)) => file.proxies(&self.client.host().to_string()),
            Some(Err(error)) => {
                self.console
                    .line_err(format!("WARNING: {error}; continuing without its proxies"));
                Vec::new()
            }
            None => Vec::new(),
        }
    }

    /// Sends the credentials for an image's registry with later requests, if there are any or if `always` is set.
    /// Without `always`, a failure to read them is only a warning.
    pub fn use_registry_auth(&self, image: &str, always: bool) -> Result<()> {
        match self.registry_auth(image) {
            Ok(header) if always || header != crate::registry::NONE => {
                self.client.use_registry_auth(&header)
            }
            Err(err) if always => Err(err),
            Ok(_) => Ok(()),
            Err(err) => {
                self.console
                    .line_err(format!("{err}; continuing without credentials"));
                Ok(())
            }
        }
    }

    /// Returns the `X-Registry-Auth` value for an image's registry.
    pub fn registry_auth(&self, image: &str) -> Result<String> {
        let reference = Reference::parse(image).map_err(Error::Usage)?;
        crate::registry::header(self.config.as_deref(), &reference)
    }

    /// Runs `act` for each name and prints its result or error. Fails if any call failed.
    pub async fn each(
        &mut self,
        names: &[String],
        mut act: impl AsyncFnMut(&mut Session, &str) -> Result<String>,
    ) -> Result<()> {
        let (mut failed, mut would_fail) = (false, None);
        for name in names {
            match act(self, name).await {
                Ok(text) if text.is_empty() => {}
                Ok(text) => self.console.line(text)?,
                Err(
                    err @ (Error::Output(_)
                    | Error::Connect { .. }
                    | Error::Permission { .. }
                    | Error::Detached),
                ) => return Err(err),
                // The last verdict of a dry run is returned, because it has an exit code of its own.
                Err(verdict @ Error::WouldFail(_)) => {
                    if let Some(earlier) = would_fail.replace(verdict) {
                        self.console.line_err(earlier.to_string());
                    }
                }
                Err(err) => {
                    failed = true;
                    self.console.line_err(err.to_string());
                }
            }
        }
        match (would_fail, failed) {
            (None, false) => Ok(()),
            (Some(verdict), false) => Err(verdict),
            (verdict, true) => {
                verdict.inspect(|it| self.console.line_err(it.to_string()));
                Err(Error::Silent)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_from_flags() {
        let parsed = filters(&["name=a".into(), "label=k=v".into(), "NAME=b".into()]).unwrap();
        assert_eq!(
            filter_query(&parsed).unwrap(),
            r#"{"label":{"k=v":true},"name":{"a":true,"b":true}}"#
        );
        assert!(matches!(filters(&["name".into()]), Err(Error::BadFlag(_))));
        assert_eq!(filter_query(&filters(&[String::new()]).unwrap()), None);
        assert_eq!(filter_query(&filters(&[]).unwrap()), None);
    }

    #[test]
    fn paths() {
        assert_eq!(
            object("/services", "a b", "/logs").unwrap(),
            "/services/a%20b/logs"
        );
        assert!(object("/services", " ", "").is_err());
    }
}
