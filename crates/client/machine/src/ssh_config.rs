//! Makes a machine's key known to `ssh`. An `ssh://` URL cannot name a key, and Docker's client passes no options to
//! `ssh`, so the key has to be in the user's configuration.

use crate::progress::Progress;
use crate::store::{Machine, Store};
use client::{Error, Result};
use nix::unistd::{User, getuid};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The part of the configuration that is in each machine's directory.
const FILE: &str = "ssh_config";
/// The host key of a virtual machine, in its directory.
pub(crate) const KNOWN_HOSTS: &str = "known_hosts";
/// The characters that ssh would expand or split in a path.
const SPECIAL: [char; 8] = ['"', '\\', '%', '$', '*', '?', '[', '\n'];

/// Fails if ssh's configuration cannot name the store.
pub(crate) fn check(store: &Store) -> Result<()> {
    if store
        .root
        .to_str()
        .is_some_and(|root| !root.contains(SPECIAL))
    {
        return Ok(());
    }
    Err(Error::usage(format!(
        "ssh cannot use a key in {}, whose name has special characters: choose another --storage-path",
        store.root.display()
    )))
}

/// Configures the machine's key, if it has one.
pub(crate) fn register(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &Machine,
) -> Result<()> {
    let login = machine.login()?;
    let Some(key) = &login.key else {
        return Ok(());
    };
    let (address, user, key) = (&login.address, &login.user, key.display());
    let text = match machine.driver.vm() {
        None => format!("Match originalhost {address} user {user}\n  IdentityFile \"{key}\"\n"),
        // The user's defaults, such as a jump host or an agent with many keys, must not apply to it.
        Some(_) => format!(
            "Host {address}\n  IdentityFile \"{key}\"\n  IdentitiesOnly yes\n  ProxyCommand none\n  \
             UserKnownHostsFile \"{}\"\n  StrictHostKeyChecking yes\n",
            machine.directory.join(KNOWN_HOSTS).display()
        ),
    };
    machine.write(FILE, &text)?;
    let line = format!("Include \"{}/*/{FILE}\"", store.root.display());
    // ssh ignores HOME. This binary finds only the users in /etc/passwd.
    let home = User::from_uid(getuid()).ok().flatten().map(|user| user.dir);
    let home = home.or_else(std::env::home_dir).unwrap_or_default();
    let path = home.join(".ssh/config");
    let what = format!(
        "add the line '{line}' at the top of {}, which cannot be changed",
        path.display()
    );
    if include(&path, &line).map_err(Error::file(what))? {
        progress.step(&format!(
            "Added an Include line for the machines' keys to {}.",
            path.display()
        ))?;
    }
    Ok(())
}

/// Puts the line first, where it applies to all hosts, unless the file has it. A symbolic link stays one.
fn include(path: &Path, line: &str) -> io::Result<bool> {
    let old = disk::read_if_exists(path)?;
    if old
        .iter()
        .flat_map(|old| old.lines())
        .any(|it| it.trim() == line)
    {
        return Ok(false);
    }
    let (path, mode) = match old {
        Some(_) => (
            path.canonicalize()?,
            path.metadata()?.permissions().mode() & 0o777,
        ),
        None => {
            path.parent().map_or(Ok(()), disk::create_private_dir)?;
            (path.to_owned(), disk::PRIVATE)
        }
    };
    let temporary = path.with_file_name(format!(".starling-{}", std::process::id()));
    let text = format!("{line}\n{}", old.unwrap_or_default());
    disk::replace(&path, mode).through(temporary).write(text)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_is_added_once_and_behind_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let [file, link, new] =
            ["file", "link", "ssh/config"].map(|name| directory.path().join(name));
        std::fs::write(&file, "Host a\n  Port 2\n").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        assert!(include(&link, "Include x").unwrap() && !include(&link, "Include x").unwrap());
        assert_eq!(
            std::fs::read_to_string(&file).unwrap(),
            "Include x\nHost a\n  Port 2\n"
        );
        assert!(link.is_symlink() && include(&new, "Include x").unwrap());
    }
}
