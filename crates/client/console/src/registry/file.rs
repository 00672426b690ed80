//! `config.json`, where Docker's client and this one store credentials. All other content is preserved.

use super::Credentials;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::{Error, Result, text};
use serde_json::{Map, Value, json};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

const NAME: &str = "config.json";

/// The file as it was read.
#[derive(Debug)]
pub struct ConfigFile {
    path: PathBuf,
    root: Map<String, Value>,
}

impl ConfigFile {
    /// Reads the file in a directory. A missing file is treated as empty.
    pub fn read(directory: &Path) -> Result<Self> {
        let path = directory.join(NAME);
        let wrong = |why: String| {
            let path = path.display();
            Error::Failed(format!("cannot read {path}: {why}"))
        };
        let bytes = match fs::read(&path) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(err) => return Err(wrong(err.to_string())),
            Ok(bytes) => bytes,
        };
        let text = text::decode(&bytes).map_err(wrong)?;
        let root = if text.trim().is_empty() {
            Map::new()
        } else {
            // Report only the line, since serde_json's error may quote a value.
            let not_json = |line| format!("not a valid JSON docker config (line {line})");
            serde_json::from_str(&text).map_err(|err| wrong(not_json(err.line())))?
        };
        let file = ConfigFile { path, root };
        file.check().map_err(|why| {
            let path = file.path.display();
            Error::Failed(format!("cannot read {path}: {why}"))
        })?;
        Ok(file)
    }

    /// Checks the field types, since a malformed field would later be read as "no credentials".
    fn check(&self) -> std::result::Result<(), String> {
        let is_text = |value: &Value| value.is_null() || value.is_string();
        let is_map = |value: &Value| value.is_null() || value.is_object();
        let get = |key: &str| self.root.get(key).unwrap_or(&Value::Null);
        let auths = get("auths");
        let entries = auths.as_object().into_iter().flatten();
        for (key, entry) in entries {
            let texts = [
                "auth",
                "username",
                "password",
                "identitytoken",
                "registrytoken",
            ];
            let wrong = texts
                .into_iter()
                .find(|text| entry.get(text).is_some_and(|value| !is_text(value)));
            if let Some(wrong) = wrong {
                return Err(format!("{wrong:?} of {key:?} in \"auths\" is not a string"));
            }
        }
        match () {
            () if !is_map(auths) => Err("\"auths\" is not an object".to_owned()),
            () if !is_map(get("credHelpers")) => Err("\"credHelpers\" is not an object".to_owned()),
            () if !is_text(get("credsStore")) => Err("\"credsStore\" is not a string".to_owned()),
            () => Ok(()),
        }
    }

    /// Returns the file's path, for messages.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the name of the credential helper for a registry, if it has one.
    pub fn helper(&self, registry: &str) -> Option<&str> {
        let own = self
            .root
            .get("credHelpers")
            .and_then(|map| map.get(registry));
        own.or_else(|| self.root.get("credsStore"))?
            .as_str()
            .filter(|name| !name.is_empty())
    }

    /// Returns the current context of Docker's client.
    pub fn current_context(&self) -> Option<&str> {
        self.root.get("currentContext").and_then(Value::as_str)
    }

    /// Sets the current context. `None` selects the default one.
    pub fn set_current_context(&mut self, name: Option<&str>) {
        match name {
            Some(name) => self.root.insert("currentContext".into(), name.into()),
            None => self.root.remove("currentContext"),
        };
    }

    /// Returns the configured detach keys.
    pub fn detach_keys(&self) -> Option<&str> {
        self.root.get("detachKeys").and_then(Value::as_str)
    }

    /// Returns the proxy variables for builds and containers on a daemon, as both `HTTP_PROXY` and `http_proxy`.
    pub fn proxies(&self, daemon: &str) -> Vec<(String, String)> {
        let all = self.root.get("proxies");
        let chosen = all.and_then(|all| all.get(daemon).or(all.get("default")));
        let variable = |kind| {
            let value = chosen?.get(format!("{kind}Proxy"))?.as_str()?;
            (!value.is_empty()).then(|| (format!("{kind}_proxy"), value.to_owned()))
        };
        ["http", "https", "ftp", "no", "all"]
            .into_iter()
            .filter_map(variable)
            .flat_map(|(name, value)| [(name.to_ascii_uppercase(), value.clone()), (name, value)])
            .collect()
    }

    /// Returns the registries listed in the file.
    pub fn registries(&self) -> Vec<String> {
        let keys = |name: &str| self.root.get(name).and_then(Value::as_object).into_iter();
        let all = keys("auths").chain(keys("credHelpers")).flatten();
        all.map(|(key, _)| key.clone()).collect()
    }

    /// Returns the credentials stored in the file itself. Old files name some registries with a scheme and a path.
    pub(crate) fn get(&self, registry: &str) -> Credentials {
        let Some(auths) = self.root.get("auths").and_then(Value::as_object) else {
            return Credentials::default();
        };
        let entry = auths.get(registry).or_else(|| {
            let mut entries = auths.iter();
            entries
                .find(|(key, _)| super::host_name(key) == registry)
                .map(|(_, entry)| entry)
        });
        entry.map(read_entry).unwrap_or_default()
    }

    /// Replaces a registry's credentials. Empty credentials only record that a helper stores them.
    pub fn set(&mut self, registry: &str, credentials: &Credentials) {
        let auths = self.root.entry("auths").or_insert_with(|| json!({}));
        if auths.is_null() {
            *auths = json!({});
        }
        let mut entry = Map::new();
        let Credentials {
            username,
            password,
            identity_token,
            registry_token,
        } = credentials;
        if !username.is_empty() || !password.is_empty() {
            let pair = STANDARD.encode(format!("{username}:{password}"));
            entry.insert("auth".to_owned(), pair.into());
        }
        for (key, value) in [
            ("identitytoken", identity_token),
            ("registrytoken", registry_token),
        ] {
            if !value.is_empty() {
                entry.insert(key.to_owned(), value.as_str().into());
            }
        }
        if let Some(auths) = auths.as_object_mut() {
            auths.insert(registry.to_owned(), Value::Object(entry));
        }
    }

    /// Removes a registry and returns whether it was listed.
    pub fn remove(&mut self, registry: &str) -> bool {
        let auths = self.root.get_mut("auths").and_then(Value::as_object_mut);
        auths.is_some_and(|auths| auths.remove(registry).is_some())
    }

    /// Replaces the file atomically, readable only by its owner. A symlink is preserved.
    pub fn save(&self) -> Result<()> {
        self.write().map_err(|source| Error::File {
            what: format!("cannot write {}", self.path.display()),
            source,
        })
    }

    fn write(&self) -> io::Result<()> {
        let mut json = Vec::new();
        let layout = serde_json::ser::PrettyFormatter::with_indent(b"\t");
        let mut writer = serde_json::Serializer::with_formatter(&mut json, layout);
        serde::Serialize::serialize(&self.root, &mut writer)?;
        let directory = self.path.parent().unwrap_or(Path::new("."));
        disk::create_private_dir(directory)?;
        let target = fs::canonicalize(&self.path)
            .or_else(|_| fs::read_link(&self.path).map(|link| directory.join(link)))
            .unwrap_or_else(|_| self.path.clone());
        let beside = target.with_file_name(format!("{NAME}.{}.tmp", std::process::id()));
        let replacement = disk::replace(&target, disk::PRIVATE).through(beside);
        replacement
            .write_with(|file| fill(file, &json, &target))
            .map(drop)
    }
}

fn fill(file: &mut File, json: &[u8], before: &Path) -> io::Result<()> {
    if let Ok(before) = fs::metadata(before) {
        // Root may be writing another user's file, which that user must still be able to read. Other users own what
        // they write.
        let _ = fchown(&*file, Some(before.uid()), Some(before.gid()));
    }
    file.write_all(json)
}

fn read_entry(entry: &Value) -> Credentials {
    let text = |key: &str| {
        let value = entry.get(key).and_then(Value::as_str);
        value.unwrap_or_default().to_owned()
    };
    let mut credentials = Credentials {
        username: text("username"),
        password: text("password"),
        identity_token: text("identitytoken"),
        registry_token: text("registrytoken"),
    };
    let pair = STANDARD.decode(text("auth").trim_end_matches('\0')).ok();
    if let Some(pair) = pair.and_then(|bytes| String::from_utf8(bytes).ok())
        && !pair.is_empty()
    {
        let (username, password) = pair.split_once(':').unwrap_or((&pair, ""));
        username.clone_into(&mut credentials.username);
        credentials.password = password.trim_end_matches('\0').to_owned();
    }
    credentials
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn directory(name: &str) -> PathBuf {
        let name = format!("starling-config-{name}-{}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        let _ = fs::remove_dir_all(&directory);
        directory
    }

    fn login(name: &str, password: &str) -> Credentials {
        Credentials {
            username: name.to_owned(),
            password: password.to_owned(),
            ..Credentials::default()
        }
    }

    #[test]
    fn only_credentials_change_and_only_the_owner_reads_them() {
        let directory = directory("keep");
        fs::create_dir_all(&directory).unwrap();
        let path = directory.join(NAME);
        let before = r#"{"auths":{"a":{"auth":"dTpw"}},"psFormat":"x","own":{"n":[1,null]}}"#;
        fs::write(&path, format!("\u{feff}{before}")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        let mut file = ConfigFile::read(&directory).unwrap();
        assert_eq!(file.get("a"), login("u", "p"));
        file.set("b:5000", &login("me", "se:cret"));
        assert!(file.remove("a") && !file.remove("a"));
        file.save().unwrap();
        let after: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        let expected = json!({"auths": {"b:5000": {"auth": STANDARD.encode("me:se:cret")}}, "psFormat": "x", "own": {"n": [1, null]}});
        assert_eq!(after, expected);
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
        let again = ConfigFile::read(&directory).unwrap();
        assert_eq!(again.get("b:5000"), login("me", "se:cret"));
        fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn a_link_stays_one_and_directories_are_made() {
        let directory = directory("link");
        let mut file = ConfigFile::read(&directory.join("new")).unwrap();
        file.set("a", &login("u", "p"));
        file.save().unwrap();
        let path = directory.join("new").join(NAME);
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        let real = directory.join("real.json");
        fs::rename(&path, &real).unwrap();
        std::os::unix::fs::symlink(&real, &path).unwrap();
        file.set("b", &login("u", "p"));
        file.save().unwrap();
        assert!(fs::symlink_metadata(&path).unwrap().is_symlink());
        assert!(fs::read_to_string(&real).unwrap().contains("\"b\""));
        fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn old_keys_are_found_and_wrong_files_named() {
        let directory = directory("old");
        fs::create_dir_all(&directory).unwrap();
        let write = |text: &str| fs::write(directory.join(NAME), text).unwrap();
        write(r#"{"auths":{"https://r.example/v1/":{"auth":"dTpw"}},"credHelpers":{"h":"x"}}"#);
        let file = ConfigFile::read(&directory).unwrap();
        assert_eq!(file.get("r.example"), login("u", "p"));
        assert_eq!(
            (file.helper("h"), file.helper("r.example")),
            (Some("x"), None)
        );
        for (text, why) in [
            ("{\"auths\":\n{\"a\":{\"auth\":\"secret\"}", "(line 2)"),
            (r#"{"auths":{"a":{"auth":7}}}"#, "\"auth\" of \"a\""),
            (r#"{"credsStore":["x"]}"#, "\"credsStore\""),
        ] {
            write(text);
            let err = ConfigFile::read(&directory).unwrap_err().to_string();
            assert!(err.contains(why) && !err.contains("secret"), "{err}");
        }
        write("");
        assert_eq!(
            ConfigFile::read(&directory).unwrap().get("a"),
            Credentials::default()
        );
        fs::remove_dir_all(&directory).unwrap();
    }
}
