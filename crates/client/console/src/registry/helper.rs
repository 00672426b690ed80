//! Credential helpers: `docker-credential-NAME`, which takes a command as its argument and data on stdin.

use super::Credentials;
use client::{Error, Result};
use notation::reason::released::helper_lacks_credentials;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::process::{Command, Stdio};

/// The bytes of a helper's answer. Credentials have a few KiB.
const MAX_ANSWER: u64 = 1 << 20;
/// The username that marks an identity token.
const TOKEN: &str = "<token>";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Kept {
    #[serde(default, rename = "ServerURL")]
    server_url: String,
    username: String,
    secret: String,
}

/// A credential helper.
pub struct Helper {
    program: String,
}

impl Helper {
    /// Returns the helper that `config.json` calls `name`.
    pub fn new(name: &str) -> Self {
        Helper {
            program: format!("docker-credential-{name}"),
        }
    }

    /// Returns the credentials for a registry.
    pub(super) fn get(&self, registry: &str) -> Result<Credentials> {
        let answer = match self.run("get", registry.as_bytes())? {
            Ok(answer) => answer,
            Err(why) if helper_lacks_credentials(&why) => return Ok(Credentials::default()),
            Err(why) => return Err(self.failed("get", &why)),
        };
        // Omit serde_json's error, which may quote the secret.
        let kept: Kept = serde_json::from_slice(&answer)
            .map_err(|_| self.failed("get", "its output is not valid credentials"))?;
        Ok(if kept.username == TOKEN {
            Credentials {
                identity_token: kept.secret,
                ..Credentials::default()
            }
        } else {
            Credentials {
                username: kept.username,
                password: kept.secret,
                ..Credentials::default()
            }
        })
    }

    /// Stores credentials, replacing earlier ones.
    pub fn store(&self, registry: &str, credentials: &Credentials) -> Result<()> {
        let (username, secret) = match credentials.identity_token.as_str() {
            "" => (credentials.username.as_str(), &credentials.password),
            _ => (TOKEN, &credentials.identity_token),
        };
        let kept = Kept {
            server_url: registry.to_owned(),
            username: username.to_owned(),
            secret: secret.clone(),
        };
        let json = serde_json::to_vec(&kept).map_err(|err| Error::Failed(err.to_string()))?;
        let done = self.run("store", &json)?;
        done.map(drop).map_err(|why| self.failed("store", &why))
    }

    /// Erases a registry's credentials, if the helper has any.
    pub fn erase(&self, registry: &str) -> Result<()> {
        match self.run("erase", registry.as_bytes())? {
            Err(why) if !helper_lacks_credentials(&why) => Err(self.failed("erase", &why)),
            _ => Ok(()),
        }
    }

    /// Lists the registries that the helper has credentials for.
    pub(super) fn list(&self) -> Result<Vec<String>> {
        let answer = self.run("list", b"")?;
        let answer = answer.map_err(|why| self.failed("list", &why))?;
        let known: BTreeMap<String, String> = serde_json::from_slice(&answer)
            .map_err(|_| self.failed("list", "its output is not a valid list"))?;
        Ok(known.into_keys().collect())
    }

    fn failed(&self, verb: &str, why: &str) -> Error {
        Error::Failed(format!("{} {verb}: {why}", self.program))
    }

    /// Runs the helper and returns its output or its error message. The helper may prompt the user on the terminal.
    fn run(&self, verb: &str, input: &[u8]) -> Result<std::result::Result<Vec<u8>, String>> {
        let started = Command::new(&self.program)
            .arg(verb)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut child = started.map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => Error::Failed(format!(
                "{0} is not installed: the configuration file names it as the credential helper (credsStore or credHelpers)",
                self.program
            )),
            _ => self.failed(verb, &source.to_string()),
        })?;
        if let Some(mut stdin) = child.stdin.take() {
            // A helper that does not read its input reports the reason through its exit status.
            let _ = stdin.write_all(input);
        }
        let failed = |err: io::Error| self.failed(verb, &err.to_string());
        let mut output = Vec::new();
        if let Some(stdout) = child.stdout.take() {
            stdout
                .take(MAX_ANSWER + 1)
                .read_to_end(&mut output)
                .map_err(failed)?;
        }
        if output.len() as u64 > MAX_ANSWER {
            // It may have exited already.
            let _ = (child.kill(), child.wait());
            return Err(self.failed(verb, &format!("it printed more than {MAX_ANSWER} bytes")));
        }
        let status = child.wait().map_err(failed)?;
        if status.success() {
            return Ok(Ok(output));
        }
        let printed = String::from_utf8_lossy(&output).trim().to_owned();
        Ok(Err(if printed.is_empty() {
            status.to_string()
        } else {
            printed
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// A helper that stores one entry.
    const PROGRAM: &str = r#"#!/bin/sh
kept=$(dirname "$0")/kept
case $1 in
  store) cat > "$kept" ;;
  get) if [ -f "$kept" ]; then cat "$kept"; else echo "credentials not found in native keychain"; exit 1; fi ;;
  erase) rm "$kept" ;;
  list) echo '{"a:5000":"ann"}' ;;
  flood) exec yes ;;
  *) echo "no such verb"; exit 1 ;;
esac
"#;

    #[test]
    fn the_protocol() {
        let name = format!("starling-helper-{}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&directory).unwrap();
        let program = directory.join("docker-credential-test");
        std::fs::write(&program, PROGRAM).unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        let helper = Helper {
            program: program.to_str().unwrap().to_owned(),
        };
        assert_eq!(helper.get("a:5000").unwrap(), Credentials::default());
        let ann = Credentials {
            username: "ann".into(),
            password: "pw".into(),
            ..Credentials::default()
        };
        helper.store("a:5000", &ann).unwrap();
        assert_eq!(helper.get("a:5000").unwrap(), ann);
        let token = Credentials {
            identity_token: "t".into(),
            ..Credentials::default()
        };
        helper.store("a:5000", &token).unwrap();
        assert_eq!(helper.get("a:5000").unwrap(), token);
        assert_eq!(helper.list().unwrap(), ["a:5000"]);
        helper.erase("a:5000").unwrap();
        assert!(helper.run("dance", b"").unwrap().is_err());
        let flooded = helper.run("flood", b"").unwrap_err().to_string();
        assert!(flooded.contains("printed more than"), "{flooded}");
        rooted::remove_tree(&directory).unwrap();
        let why = helper.get("a").unwrap_err().to_string();
        assert!(why.contains("is not installed"), "{why}");
    }
}
