//! `machine env`: the variables that point clients to a machine, in the syntax of a shell.

use crate::Name;
use crate::store::Store;
use clap::{Args, ValueEnum};
use client::Result;
use console::program;
use console::session::Session;

/// The variables that select a daemon. Those without a value are unset, since one left from another daemon would interfere.
const VARIABLES: [&str; 5] = [
    "DOCKER_TLS_VERIFY",
    "DOCKER_HOST",
    "DOCKER_CERT_PATH",
    "DOCKER_MACHINE_NAME",
    "STARLING_HOST",
];

#[derive(Debug, Clone, Args)]
pub(crate) struct EnvArgs {
    #[command(flatten)]
    machine: Name,
    /// Shell to print the commands for (default: the one in SHELL)
    #[arg(long, value_name = "SHELL")]
    shell: Option<Shell>,
    /// Unset the variables instead
    #[arg(short, long)]
    unset: bool,
    /// Add the machine's address to NO_PROXY
    #[arg(long)]
    no_proxy: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Shell {
    #[value(aliases = ["bash", "zsh", "dash", "ksh"])]
    Sh,
    Fish,
    #[value(alias = "csh")]
    Tcsh,
    #[value(alias = "pwsh")]
    Powershell,
    Cmd,
    Emacs,
}

impl Shell {
    fn detect() -> Shell {
        let path = std::env::var("SHELL").unwrap_or_default();
        Shell::from_str(path.rsplit('/').next().unwrap_or_default(), false).unwrap_or(Shell::Sh)
    }

    fn set(self, name: &str, value: &str) -> String {
        let escaped = |special: &str, escape: char| -> String {
            let each = value
                .chars()
                .flat_map(|c| special.contains(c).then_some(escape).into_iter().chain([c]));
            each.collect()
        };
        match self {
            Shell::Sh => format!("export {name}=\"{}\"", escaped("\"\\$`", '\\')),
            Shell::Fish => format!("set -gx {name} \"{}\";", escaped("\"\\$", '\\')),
            Shell::Tcsh => format!("setenv {name} {};", notation::words::quote(value)),
            Shell::Powershell => format!("$Env:{name} = \"{}\"", escaped("\"$`", '`')),
            Shell::Cmd => format!("SET {name}={}", escaped("^&|<>", '^')),
            Shell::Emacs => format!("(setenv \"{name}\" \"{}\")", escaped("\"\\", '\\')),
        }
    }

    fn unset(self, name: &str) -> String {
        match self {
            Shell::Sh => format!("unset {name};"),
            Shell::Fish => format!("set -e {name};"),
            Shell::Tcsh => format!("unsetenv {name};"),
            Shell::Powershell => format!("$Env:{name} = $null"),
            Shell::Cmd => format!("SET {name}="),
            Shell::Emacs => format!("(setenv \"{name}\" nil)"),
        }
    }

    fn hint(self, command: &str) -> String {
        let (comment, usage) = match self {
            Shell::Sh => ("#", format!("eval \"$({command})\"")),
            Shell::Fish => ("#", format!("{command} | source")),
            Shell::Tcsh => (":", format!("eval `{command}`")),
            Shell::Powershell => ("#", format!("& {command} | Invoke-Expression")),
            Shell::Cmd => (
                "REM",
                format!("@FOR /f \"tokens=*\" %i IN ('{command}') DO @%i"),
            ),
            Shell::Emacs => (
                ";;",
                format!(
                    "(with-temp-buffer (shell-command \"{command}\" (current-buffer)) (eval-buffer))"
                ),
            ),
        };
        // In tcsh, `:` is a command, which would run what is in the backquotes.
        let usage = if matches!(self, Shell::Tcsh) {
            format!("'{usage}'")
        } else {
            usage
        };
        format!("{comment} Run this command to configure your shell:\n{comment} {usage}")
    }
}

pub(crate) fn run(session: &mut Session, store: &Store, args: &EnvArgs) -> Result<()> {
    let shell = args.shell.unwrap_or_else(Shell::detect);
    let mut values = Vec::new();
    if !args.unset {
        let machine = store.read(&args.machine.name)?;
        machine.check_running()?;
        let has_tls = machine.host()?.tls().is_some();
        values.extend(has_tls.then(|| ("DOCKER_TLS_VERIFY", "1".to_owned())));
        values.push(("DOCKER_HOST", machine.driver.url()));
        values
            .extend(has_tls.then(|| ("DOCKER_CERT_PATH", machine.directory.display().to_string())));
        values.push(("DOCKER_MACHINE_NAME", machine.name.clone()));
        values.extend(args.no_proxy.then(|| no_proxy(&machine.driver.address())));
    }
    // These come first and end with a semicolon, because `eval $(...)` without quotes joins all lines.
    let unset = VARIABLES
        .into_iter()
        .filter(|name| values.iter().all(|(set, _)| set != name));
    for name in unset {
        session.console.line(shell.unset(name))?;
    }
    for (name, value) in &values {
        session.console.line(shell.set(name, value))?;
    }
    let chosen = args.shell.and_then(|shell| shell.to_possible_value());
    let flag = chosen
        .map(|shell| format!("--shell {} ", shell.get_name()))
        .unwrap_or_default();
    let target = if args.unset { "-u" } else { &args.machine.name };
    session.console.line(shell.hint(&program::rename(&format!(
        "starling machine env {flag}{target}"
    ))))
}

/// Returns the variable for hosts without a proxy, in the spelling that is in use, with this address in it.
fn no_proxy(address: &str) -> (&'static str, String) {
    let name = if std::env::var_os("no_proxy").is_some() {
        "no_proxy"
    } else {
        "NO_PROXY"
    };
    let old = std::env::var(name).unwrap_or_default();
    let others = old
        .split(',')
        .filter(|host| !host.is_empty() && *host != address);
    (name, others.chain([address]).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shell_gets_its_syntax() {
        for (shell, line) in [
            ("bash", r#"export A="/a \$b\"""#),
            ("fish", r#"set -gx A "/a \$b\"";"#),
            ("tcsh", r#"setenv A '/a $b"';"#),
            ("powershell", r#"$Env:A = "/a `$b`"""#),
            ("cmd", r#"SET A=/a $b""#),
            ("emacs", r#"(setenv "A" "/a $b\"")"#),
        ] {
            assert_eq!(
                Shell::from_str(shell, false).unwrap().set("A", "/a $b\""),
                line
            );
        }
    }
}
