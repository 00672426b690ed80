//! `volume export --path` and `--prefix`: moves a directory of an export to another place in its archive.
//!
//! It changes only names, and passes all else on, so holes and attributes stay. It reads the PAX format that daemons write.

use client::{Error, Result};
use tar::{EntryType, Header};
use tarball::BLOCK;
use tarball::write::Record;

/// The bytes of a member's PAX records. A file's attributes have far less.
const MAX_RECORDS: u64 = 16 << 20;
/// The mode of the empty files on which hosts mount uploads. In another place, no host would find and remove them.
const MOUNT_POINT: u32 = 0o1444;
/// The keys that may have a member's name, the weakest first.
const NAME_KEYS: [&[u8]; 2] = [b"path", b"GNU.sparse.name"];

/// Changes an archive piece by piece.
#[derive(Default)]
pub(crate) struct Subtree {
    from: String,
    into: String,
    /// The bytes that are not a whole header yet.
    pending: Vec<u8>,
    /// Those for the next member.
    records: Vec<Record>,
    /// The bytes that remain of a member's data, and whether they are passed on.
    data: (u64, bool),
    is_found: bool,
    has_ended: bool,
}

/// Parses a directory in a volume.
pub(super) fn directory(text: &str) -> std::result::Result<String, String> {
    let parts = Vec::from_iter(text.split('/').filter(|it| !matches!(*it, "" | ".")));
    match parts.contains(&"..") {
        true => Err("write a path inside of the volume, without '..'".into()),
        false => Ok(parts.join("/")),
    }
}

fn invalid<T>() -> Result<T> {
    Err(Error::Failed(
        "the daemon's archive is invalid or incomplete".into(),
    ))
}

/// Appends a member's header, after one with its records.
fn write(out: &mut Vec<u8>, mut header: Header, records: &[Record]) {
    header.set_cksum();
    out.extend(tarball::write::extension(records));
    out.extend(header.as_bytes());
}

impl Subtree {
    /// Both are results of [`directory`].
    pub(super) fn new(from: &str, into: &str) -> Subtree {
        Subtree {
            from: from.into(),
            into: into.into(),
            ..Subtree::default()
        }
    }

    /// The rest of a name below the directory, with its first slash.
    fn rest<'a>(&self, name: &'a [u8]) -> Option<&'a [u8]> {
        let name = name.strip_prefix(b".").filter(|it| it.starts_with(b"/"))?;
        let from = self.from.split_terminator('/').map(|it| format!("/{it}"));
        let rest = name.strip_prefix(String::from_iter(from).as_bytes())?;
        rest.starts_with(b"/").then_some(rest)
    }

    fn moved(&self, rest: &[u8]) -> Vec<u8> {
        let into = self.into.split_terminator('/').map(|it| format!("/{it}"));
        [b".", String::from_iter(into).as_bytes(), rest].concat()
    }

    /// Returns whether the member is passed on.
    fn member(&mut self, header: &Header, out: &mut Vec<u8>) -> Result<bool> {
        let mut records = std::mem::take(&mut self.records);
        let value = |key: &[u8]| records.iter().find(|it| it.0 == key).map(|it| it.1.clone());
        let named = NAME_KEYS
            .into_iter()
            .rev()
            .find_map(|key| Some((key, value(key)?)));
        let (key, name) = named.unwrap_or((NAME_KEYS[0], header.path_bytes().into()));
        let link = value(b"linkpath").or(header.link_name_bytes().map(Vec::from));
        let is_mount_point = header.entry_type().is_file()
            && (header.mode().ok(), header.size().ok()) == (Some(MOUNT_POINT), Some(0));
        let Some(rest) = self.rest(&name).filter(|_| !is_mount_point) else {
            return Ok(false);
        };
        let mut set = |key: &[u8], value| {
            records.retain(|it| it.0 != key);
            records.push((key.into(), value));
        };
        set(key, self.moved(rest));
        if header.entry_type() == EntryType::Link {
            let Some(rest) = link.as_ref().and_then(|it| self.rest(it)) else {
                return Err(Error::Failed(format!(
                    "{} is a hard link to a file outside of {}: export the whole volume",
                    String::from_utf8_lossy(&name),
                    self.from
                )));
            };
            set(b"linkpath", self.moved(rest));
        }
        if !std::mem::replace(&mut self.is_found, true) {
            // The new directories around it have its owner.
            let (mut outer, mut path) = (header.clone(), "./".to_owned());
            outer.set_mode(0o755);
            for name in self.into.split_terminator('/') {
                write(out, outer.clone(), &[(b"path".into(), path.clone().into())]);
                path = format!("{path}{name}/");
            }
        }
        write(out, header.clone(), &records);
        Ok(true)
    }

    /// Takes the next bytes of the export, and returns those of the result.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<Vec<u8>> {
        let (mut out, mut all) = (Vec::new(), std::mem::take(&mut self.pending));
        all.extend_from_slice(bytes);
        let mut rest = &all[..];
        while !self.has_ended {
            let (data, after) = rest.split_at(self.data.0.min(rest.len() as u64) as usize);
            out.extend_from_slice(if self.data.1 { data } else { &[] });
            (self.data.0, rest) = (self.data.0 - data.len() as u64, after);
            let Some((block, after)) = rest.split_at_checked(BLOCK) else {
                break;
            };
            let header = Header::from_byte_slice(block);
            self.has_ended = block.iter().all(|it| *it == 0);
            if self.has_ended {
                break;
            }
            let size = header.entry_size().or_else(|_| invalid())?;
            let is_passed = match header.entry_type() {
                EntryType::XHeader if size > MAX_RECORDS => return invalid(),
                EntryType::XHeader if (after.len() as u64) < size => break,
                EntryType::XHeader => {
                    let records = tarball::Records::parse(&after[..size as usize]);
                    self.records = records.or_else(|_| invalid())?.0;
                    false
                }
                _ => self.member(header, &mut out)?,
            };
            (self.data, rest) = ((size.next_multiple_of(BLOCK as u64), is_passed), after);
        }
        self.pending = if self.has_ended {
            Vec::new()
        } else {
            rest.into()
        };
        Ok(out)
    }

    /// The end of the result. Without it, an import refuses the archive.
    pub(crate) fn finish(self) -> Result<Vec<u8>> {
        match (self.has_ended, self.is_found) {
            (false, _) => invalid(),
            (_, false) => Err(Error::Failed(format!(
                "the volume has no directory {}",
                self.from
            ))),
            _ => Ok(vec![0; 2 * BLOCK]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    /// Each member is a name, and its content or what it links to.
    fn moved(members: &[(&str, &str)], from: &str, into: &str) -> Result<Vec<String>> {
        let mut export = Vec::new();
        for (name, text) in members {
            let (mut header, mut records) =
                (Header::new_ustar(), vec![(b"path".into(), (*name).into())]);
            let data = if text.starts_with("./") { "" } else { text };
            if data != *text {
                header.set_entry_type(EntryType::Link);
                records.push((b"linkpath".into(), (*text).into()));
            }
            header.set_size(data.len() as u64);
            write(&mut export, header, &records);
            export.extend(data.as_bytes());
            export.resize(export.len().next_multiple_of(BLOCK), 0);
        }
        export.extend([0; 2 * BLOCK]);
        let (mut subtree, mut result) = (Subtree::new(from, into), Vec::new());
        for piece in export.chunks(100) {
            result.extend(subtree.push(piece)?);
        }
        result.extend(subtree.finish()?);
        let shown = |entry: std::io::Result<tar::Entry<'_, &[u8]>>| {
            let mut entry = entry.unwrap();
            let link = entry.link_name_bytes().unwrap_or_default();
            let mut text =
                String::from_utf8([&entry.path_bytes()[..], b"=", &link].concat()).unwrap();
            entry.read_to_string(&mut text).unwrap();
            text
        };
        Ok(tar::Archive::new(&result[..])
            .entries()
            .unwrap()
            .map(shown)
            .collect())
    }

    #[test]
    fn a_directory_moves_with_its_links_and_without_its_neighbours() {
        let all = [
            ("./", ""),
            ("./db/", ""),
            ("./db/a", "1"),
            ("./db/b", "./db/a"),
            ("./db2", "2"),
        ];
        assert_eq!(moved(&all, "db", "").unwrap(), ["./=", "./a=1", "./b=./a"]);
        assert_eq!(
            moved(&all, "db", "x/y").unwrap(),
            ["./=", "./x/=", "./x/y/=", "./x/y/a=1", "./x/y/b=./x/y/a"]
        );
        assert_eq!(
            moved(&all[..2], "", "x").unwrap(),
            ["./=", "./x/=", "./x/db/="]
        );
        assert!(moved(&all, "db2", "").is_err());
        assert!(moved(&[("./a", "1"), ("./db/", ""), ("./db/b", "./a")], "db", "").is_err());
        assert!(Subtree::new("", "x").finish().is_err());
    }
}
