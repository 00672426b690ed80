//! `login` and `logout`. The daemon verifies the credentials with the registry, and the client stores them.

use api_types::system::AuthResponse;
use clap::Args;
use client::{BoxedFuture, Error, Result};
use console::registry::{
    ConfigFile, Credentials, DEFAULT_REGISTRY_KEY, Helper, find, host_name, key,
};
use console::session::Session;
use console::{program, prompt};
use std::io::{IsTerminal, Read};

/// Longer input is not a password. Tokens are a few KiB.
const MAX_PASSWORD_BYTES: u64 = 1 << 20;

/// Flags of `login`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_help = "Examples:\n  starling login -u ann registry.example.com\n  starling login -u ann --password-stdin registry.example.com < password.txt"
)]
pub struct LoginArgs {
    /// Registry address (default: Docker Hub)
    #[arg(value_name = "SERVER")]
    pub server: Option<String>,
    /// Username
    #[arg(short, long, value_name = "NAME")]
    pub username: Option<String>,
    /// Password or token; visible to other users on this host, so prefer --password-stdin
    #[arg(
        short,
        long,
        value_name = "PASSWORD",
        conflicts_with = "password_stdin"
    )]
    pub password: Option<String>,
    /// Take the password or token from STDIN
    #[arg(long)]
    pub password_stdin: bool,
}

/// Flags of `logout`.
#[derive(Debug, Clone, Default, Args)]
pub struct LogoutArgs {
    /// Registry address (default: Docker Hub)
    #[arg(value_name = "SERVER")]
    pub server: Option<String>,
}

fn config(session: &Session) -> Result<ConfigFile> {
    let directory = session.config.as_deref().ok_or_else(|| {
        Error::usage(
            "cannot locate the directory for credentials: set HOME or DOCKER_CONFIG, or use --config",
        )
    })?;
    ConfigFile::read(directory)
}

/// Verifies credentials and stores them if they are valid.
pub fn login<'a>(session: &'a mut Session, args: &'a LoginArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let given = given(session, args)?;
        let registry = key(args.server.as_deref());
        let mut file = config(session)?;
        let before = if given.is_empty() {
            find(&file, registry).unwrap_or_else(|err| {
                session.console.line_err(err.to_string());
                Credentials::default()
            })
        } else {
            given.clone()
        };
        let is_whole = !before.identity_token.is_empty()
            || (!before.username.is_empty() && !before.password.is_empty());
        if given.is_empty() && is_whole {
            let name = &before.username;
            session.console.line_err(format!(
                "Authenticating with existing credentials{}... (to use others: {} logout, then login)",
                if name.is_empty() {
                    String::new()
                } else {
                    format!(" of {name}")
                },
                program::name()
            ));
            match check(session, &mut file, registry, before.clone()).await {
                Err(Error::Api {
                    status: 401,
                    message,
                    ..
                }) if std::io::stdin().is_terminal() => {
                    session.console.line_err(format!(
                        "The stored credentials are no longer valid: {message}"
                    ));
                }
                done => return done,
            }
        }
        let asked = if is_whole && !given.is_empty() {
            given
        } else {
            ask(session, &given, &before.username).await?
        };
        check(session, &mut file, registry, asked).await
    })
}

/// Returns the credentials given by flags.
fn given(session: &Session, args: &LoginArgs) -> Result<Credentials> {
    let empty = |value: &Option<String>| value.as_deref().is_some_and(str::is_empty);
    if empty(&args.username) {
        return Err(Error::usage("username is empty"));
    }
    if empty(&args.password) {
        return Err(Error::usage("password is empty"));
    }
    let from_stdin = args.password_stdin || args.password.as_deref() == Some("-");
    let password = if from_stdin {
        if args.username.is_none() {
            return Err(Error::usage(
                "the --password-stdin option requires --username to be set",
            ));
        }
        password_from(std::io::stdin().lock())?
    } else {
        if args.password.is_some() {
            session.console.line_err(
                "WARNING! Using --password via the CLI is insecure. Use --password-stdin.",
            );
        }
        args.password.clone().unwrap_or_default()
    };
    Ok(Credentials {
        username: args.username.clone().unwrap_or_default(),
        password,
        ..Credentials::default()
    })
}

/// Reads all input except one trailing line ending, which `echo` and editors add.
fn password_from(input: impl Read) -> Result<String> {
    let mut bytes = Vec::new();
    let text = input
        .take(MAX_PASSWORD_BYTES)
        .read_to_end(&mut bytes)
        .and_then(|_| notation::text::decode(&bytes).map_err(std::io::Error::other))
        .map_err(|source| Error::File {
            what: "cannot read the password from standard input".to_owned(),
            source,
        })?;
    let ends = ["\r\n", "\n", "\r"];
    let bare = ends.iter().find_map(|end| text.strip_suffix(end));
    let password = bare.unwrap_or(&text);
    if password.trim().is_empty() {
        return Err(Error::usage("password is empty"));
    }
    Ok(password.to_owned())
}

/// Prompts for the credentials that the flags omit.
async fn ask(session: &mut Session, given: &Credentials, known: &str) -> Result<Credentials> {
    if !std::io::stdin().is_terminal() {
        return Err(Error::usage(
            "Error: Cannot perform an interactive login from a non TTY device: give --username and --password-stdin",
        ));
    }
    let mut credentials = given.clone();
    if credentials.username.is_empty() {
        let question = match known {
            "" => "Username: ".to_owned(),
            known => format!("Username ({known}): "),
        };
        let answer = prompt::line(session, &question).await?;
        credentials.username = match answer.trim() {
            "" => known.to_owned(),
            name => name.to_owned(),
        };
        if credentials.username.is_empty() {
            return Err(Error::usage("username is empty"));
        }
    }
    if credentials.password.is_empty() {
        credentials.password = prompt::hidden_line(session, "Password: ").await?;
        if credentials.password.is_empty() {
            return Err(Error::usage("password is empty"));
        }
    }
    Ok(credentials)
}

async fn check(
    session: &mut Session,
    file: &mut ConfigFile,
    registry: &str,
    mut credentials: Credentials,
) -> Result<()> {
    let answer: AuthResponse = session
        .client
        .post_json("/auth", &[], Some(&credentials.sent_to(registry)))
        .await?;
    if !answer.identity_token.is_empty() {
        credentials.password.clear();
        credentials.identity_token = answer.identity_token;
    }
    keep(session, file, registry, &credentials)?;
    match answer.status.as_str() {
        "" => Ok(()),
        status => session.console.line(status),
    }
}

fn keep(
    session: &Session,
    file: &mut ConfigFile,
    registry: &str,
    credentials: &Credentials,
) -> Result<()> {
    let helper = file.helper(registry).map(Helper::new);
    let in_file = match &helper {
        Some(helper) => {
            helper.store(registry, credentials)?;
            &Credentials::default()
        }
        None => credentials,
    };
    file.set(registry, in_file);
    file.save()?;
    if helper.is_none() && !credentials.password.is_empty() {
        session.console.line_err(format!(
            "WARNING! Your credentials are stored unencrypted in '{}': a credential helper (credsStore) would keep them safe.",
            file.path().display()
        ));
    }
    Ok(())
}

/// Removes the credentials for a registry.
pub fn logout<'a>(session: &'a mut Session, args: &'a LogoutArgs) -> BoxedFuture<'a, ()> {
    Box::pin(async move {
        let registry = key(args.server.as_deref());
        let mut file = config(session)?;
        let mut names = vec![registry.to_owned()];
        if registry != DEFAULT_REGISTRY_KEY {
            // Old clients stored the names with a scheme.
            names.extend(["http://", "https://"].map(|scheme| format!("{scheme}{registry}")));
            let known = file.registries();
            names.extend(
                known
                    .into_iter()
                    .filter(|known| host_name(known) == registry),
            );
        }
        session
            .console
            .line(format!("Removing login credentials for {registry}"))?;
        let mut changed = false;
        let mut failures = Vec::new();
        for name in &names {
            if let Some(helper) = file.helper(name).map(Helper::new)
                && let Err(err) = helper.erase(name)
            {
                failures.push(err.to_string());
            }
            changed |= file.remove(name);
        }
        if changed {
            file.save()?;
        }
        failures.dedup();
        match failures.as_slice() {
            [] => Ok(()),
            failures => Err(Error::Failed(failures.join("\n"))),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_end_is_not_part_of_a_password() {
        for (sent, password) in [
            ("pw", "pw"),
            ("pw\n", "pw"),
            ("pw\r\n", "pw"),
            (" p w \n\n", " p w \n"),
            ("\u{feff}pw\r\n", "pw"),
        ] {
            assert_eq!(password_from(sent.as_bytes()).unwrap(), password);
        }
        assert!(password_from(&b"\r\n"[..]).is_err() && password_from(&b""[..]).is_err());
    }
}
