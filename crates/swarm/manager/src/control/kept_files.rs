//! Completes a new archive of a project's files with files of a stored one. Secrets never leave the managers, so a client
//! that lacks some files can only name them.

use model::control::{ControlError, Write};
use model::secret_or_config::SecretOrConfigData;
use model::{SecretOrConfigKind, SecretOrConfigSpec, stack};
use notation::mounts::{ARCHIVE_ROOT, KEPT_FILES_LABEL, MAX_ARCHIVE_BYTES, MAX_PACKED_BYTES};
use std::collections::BTreeSet;
use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use store::Store;

/// The first bytes of gzip's format.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// A new archive, and what it is to get.
pub(super) struct Merge {
    new: SecretOrConfigSpec,
    old: SecretOrConfigData,
    paths: BTreeSet<PathBuf>,
}

pub(super) fn is_asked_for(write: &Write) -> bool {
    matches!(write, Write::CreateSecretOrConfig { spec, .. } if spec.labels.contains_key(KEPT_FILES_LABEL))
}

impl Merge {
    pub(super) fn of(view: &Store, write: &Write) -> Result<Merge, ControlError> {
        let refused = || {
            ControlError::InvalidArgument(format!(
                "{KEPT_FILES_LABEL} is for a secret, and must begin with the name of another secret of its stack"
            ))
        };
        let Write::CreateSecretOrConfig { kind, spec } = write else {
            return Err(refused());
        };
        let mut new = SecretOrConfigSpec::clone(spec);
        let text = new.labels.remove(KEPT_FILES_LABEL).unwrap_or_default();
        let list: Vec<String> = serde_json::from_str(&text).unwrap_or_default();
        // Whoever may create a secret of a stack may also mount its other ones, but a config can be read.
        let old = (list.first())
            .and_then(|name| view.secret_or_config_by_name(SecretOrConfigKind::Secret, name))
            .filter(|_| *kind == SecretOrConfigKind::Secret)
            .filter(|old| {
                stack::of(&spec.labels).is_some_and(|own| stack::of(&old.spec.labels) == Some(own))
            })
            .ok_or_else(refused)?;
        let paths = list[1..].iter().map(|it| Path::new(ARCHIVE_ROOT).join(it));
        Ok(Merge {
            new,
            old: old.spec.data.clone(),
            paths: paths.collect(),
        })
    }

    /// The write with the whole archive. It takes up to a second. No error quotes the content.
    pub(super) fn run(mut self) -> Result<Write, ControlError> {
        let refused = |why: &str| {
            ControlError::InvalidArgument(format!("cannot keep the earlier files: {why}"))
        };
        let archive = self.archive();
        let archive = archive.map_err(|_| refused("an archive is invalid or too large"))?;
        if let Some(path) = self.paths.first() {
            let path = path.strip_prefix(ARCHIVE_ROOT).unwrap_or(path).display();
            return Err(refused(&format!("the earlier upload lacks {path}")));
        }
        self.new.data = SecretOrConfigData(archive.into());
        let (kind, spec) = (SecretOrConfigKind::Secret, Arc::new(self.new));
        Ok(Write::CreateSecretOrConfig { kind, spec })
    }

    /// Takes the files that it finds out of `paths`. Their directories are in the new archive.
    fn archive(&mut self) -> io::Result<Vec<u8>> {
        let mut all = tar::Builder::new(Vec::new());
        copy(&self.new.data.0, &mut all, |_| true)?;
        copy(&self.old.0, &mut all, |path| self.paths.remove(path))?;
        let plain = all.into_inner()?;
        if plain.len() > MAX_ARCHIVE_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        if plain.len() < MAX_PACKED_BYTES {
            return Ok(plain);
        }
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        packed.write_all(&plain)?;
        packed.finish()
    }
}

fn copy(
    archive: &[u8],
    to: &mut tar::Builder<Vec<u8>>,
    mut is_wanted: impl FnMut(&Path) -> bool,
) -> io::Result<()> {
    let plain: Box<dyn Read + '_> = match archive.starts_with(&GZIP) {
        true => Box::new(flate2::read::GzDecoder::new(archive)),
        false => Box::new(archive),
    };
    for entry in tar::Archive::new(plain.take(MAX_ARCHIVE_BYTES as u64)).entries()? {
        let entry = entry?;
        let (mut header, path) = (entry.header().clone(), entry.path()?.into_owned());
        if !is_wanted(&path) {
            continue;
        }
        let kind = header.entry_type();
        match entry.link_name()?.map(|it| it.into_owned()) {
            Some(target) => to.append_link(&mut header, path, target)?,
            // A sparse file could expand without a limit.
            None if kind.is_file() || kind.is_dir() => to.append_data(&mut header, path, entry)?,
            None => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::actor::STACK_LABEL;
    use model::{Change, Meta, Proposal, SecretOrConfig};

    fn spec(name: &str, stack: &str, files: &[(&str, &str)]) -> SecretOrConfigSpec {
        let mut archive = tar::Builder::new(Vec::new());
        for (path, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            let path = format!("{ARCHIVE_ROOT}/{path}");
            (archive.append_data(&mut header, path, text.as_bytes())).unwrap();
        }
        SecretOrConfigSpec {
            name: name.into(),
            labels: [(STACK_LABEL.into(), stack.into())].into(),
            data: SecretOrConfigData(archive.into_inner().unwrap().into()),
            ..SecretOrConfigSpec::default()
        }
    }

    fn merged(kind: SecretOrConfigKind, stack: &str, kept: &str) -> Result<String, ControlError> {
        let old = SecretOrConfig {
            id: "id".into(),
            kind: SecretOrConfigKind::Secret,
            meta: Meta::default(),
            spec: Arc::new(spec("old", "shop", &[("a", "1"), ("b", "2"), ("c", "3")])),
        };
        let (mut view, changes) = (Store::default(), Change::CreateSecretOrConfig(old.into()));
        let proposal = Proposal {
            request: None,
            at: model::Timestamp::default(),
            changes: vec![changes],
        };
        view.apply(1, &[proposal]);
        let mut new = spec("new", stack, &[("a", "4")]);
        new.labels.insert(KEPT_FILES_LABEL.into(), kept.into());
        let spec = Arc::new(new);
        let merge = Merge::of(&view, &Write::CreateSecretOrConfig { kind, spec })?;
        let Write::CreateSecretOrConfig { spec, .. } = merge.run()? else {
            panic!("it is another write");
        };
        assert!(!spec.labels.contains_key(KEPT_FILES_LABEL));
        let mut text = String::new();
        for entry in tar::Archive::new(&*spec.data.0).entries().unwrap() {
            entry.unwrap().read_to_string(&mut text).unwrap();
        }
        Ok(text)
    }

    #[test]
    fn only_a_secret_of_the_same_stack_gets_the_files_that_it_names() {
        use SecretOrConfigKind::{Config, Secret};
        assert_eq!(merged(Secret, "shop", r#"["old","b"]"#).unwrap(), "42");
        for (kind, stack, kept) in [
            (Config, "shop", r#"["old","b"]"#),
            (Secret, "other", r#"["old","b"]"#),
            (Secret, "shop", r#"["old","d"]"#),
            (Secret, "shop", r#"["older","b"]"#),
            (Secret, "shop", "old"),
        ] {
            assert!(
                merged(kind, stack, kept).is_err(),
                "{kind:?} {stack} {kept}"
            );
        }
    }
}
