//! `machine scp`: translates machine names for `scp` or `rsync`.

use crate::ssh::Login;
use crate::store::Store;
use clap::Args;
use client::{Error, Result};
use std::process::Command;

#[derive(Debug, Clone, Args)]
pub(crate) struct ScpArgs {
    /// Copy directories
    #[arg(short, long)]
    recursive: bool,
    /// Send only differences, with rsync
    #[arg(short, long)]
    delta: bool,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
    /// The sources, then the destination
    #[arg(required = true, num_args = 2.., value_name = "[[USER@]MACHINE:]FILE")]
    paths: Vec<String>,
}

/// Splits an argument into its login, if it names a machine, and its path.
fn locate<'a>(store: &Store, text: &'a str) -> Result<(Option<Login>, &'a str)> {
    let Some((host, path)) = text.split_once(':').filter(|(host, _)| !host.contains('/')) else {
        return Ok((None, text));
    };
    let (user, name) = host.rsplit_once('@').unwrap_or(("", host));
    let mut login = store.read(name)?.login()?.clone();
    if !user.is_empty() {
        user.clone_into(&mut login.user);
    }
    Ok((Some(login), path))
}

pub(crate) fn command(store: &Store, args: &ScpArgs) -> Result<Command> {
    let paths = args
        .paths
        .iter()
        .map(|text| locate(store, text))
        .collect::<Result<Vec<_>>>()?;
    let logins: Vec<&Login> = paths
        .iter()
        .filter_map(|(login, _)| login.as_ref())
        .collect();
    let mut command = Command::new(if args.delta { "rsync" } else { "scp" });
    command.args(args.recursive.then_some("-r"));
    if args.delta {
        if logins.windows(2).any(|pair| pair[0] != pair[1]) {
            return Err(Error::usage(
                "--delta cannot copy between machines: remove it",
            ));
        }
        let port = logins
            .iter()
            .find_map(|login| Some(format!(" -p{}", login.port?)));
        let key = logins
            .iter()
            .find_map(|login| Some(format!(" -i \"{}\"", login.key.as_ref()?.display())));
        command.arg("-e").arg(format!(
            "ssh{}{}",
            port.unwrap_or_default(),
            key.unwrap_or_default()
        ));
        command.arg(if args.quiet { "-q" } else { "--progress" });
    } else {
        // The machines have no keys for each other, so the data passes through this host.
        command.arg("-3").args(args.quiet.then_some("-q"));
        for key in logins.iter().filter_map(|login| login.key.as_ref()) {
            command.arg("-i").arg(key);
        }
    }
    command
        .arg("--")
        .args(paths.iter().map(|(login, path)| match login {
            None => (*path).to_owned(),
            // Only a URL can give each host its own port.
            Some(login) if login.port.is_some() && !args.delta => {
                let path = path.replace('%', "%25").replace('+', "%2B");
                format!(
                    "scp://{}@{}{}/{path}",
                    login.user,
                    login.bracketed(),
                    login.port_suffix()
                )
            }
            Some(login) => format!("{}@{}:{path}", login.user, login.bracketed()),
        }));
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::Driver;

    #[test]
    fn names_become_logins() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(Some(directory.path().into())).unwrap();
        for (name, address, port) in [("m1", "a", None), ("m2", "::1", Some(2))] {
            let (address, user) = (address.into(), "root".into());
            let login = Login {
                address,
                user,
                port,
                ..Login::default()
            };
            let _lock = store.lock(name).unwrap();
            store
                .draft(name, Driver::Generic(login))
                .unwrap()
                .save()
                .unwrap();
        }
        let line = |delta, paths: [&str; 2]| {
            let paths = paths.map(String::from).into();
            let command = command(
                &store,
                &ScpArgs {
                    recursive: false,
                    delta,
                    quiet: true,
                    paths,
                },
            );
            let words = |it: Command| {
                it.get_args()
                    .map(|word| word.to_str().unwrap())
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            command.map_or_else(|err| err.to_string(), words)
        };
        assert_eq!(
            line(false, ["me@m1:x", "m2:/a+b"]),
            "-3 -q -- me@a:x scp://root@[::1]:2//a%2Bb"
        );
        assert_eq!(
            line(true, ["./a:b", "m2:x"]),
            "-e ssh -p2 -q -- ./a:b root@[::1]:x"
        );
        assert!(line(true, ["m1:x", "m2:x"]).contains("between machines"));
        assert!(line(false, ["m3:x", "."]).contains("does not exist"));
    }
}
