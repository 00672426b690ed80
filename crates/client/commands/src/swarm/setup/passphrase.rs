//! The passphrase of `swarm create` if no flag gives one. It is generated once for each destination, and kept in the client's
//! own directory.

use crate::key_files::would_be_inside;
use crate::volume::backup::target::read_passphrase;
use api_types::volume_backup::Target;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::{Error, Result};
use console::prompt::hidden_line;
use console::session::Session;
use ring::digest::{SHA256, digest};
use ring::rand::{SystemRandom, generate};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

/// The random bytes of a passphrase, which make 32 characters.
const RANDOM_BYTES: usize = 24;
/// The bytes of the destination's hash in the name of its file.
const NAME_BYTES: usize = 8;

/// The file for the destination `place`, in the client's directory `config`.
fn file(config: &Path, place: &str) -> PathBuf {
    let hash = digest(&SHA256, place.as_bytes());
    let name = notation::text::hex(&hash.as_ref()[..NAME_BYTES]);
    config.join(format!("starling/passphrase-{name}.txt"))
}

/// Returns the passphrase of the destination `place`, and its file if it is a generated one. With `must_exist`, the destination
/// has backups, which a new passphrase would not open.
pub(super) async fn obtain(
    session: &mut Session,
    place: &str,
    must_exist: bool,
) -> Result<(String, Option<PathBuf>)> {
    let file = session.config.as_deref().map(|it| file(it, place));
    if let Some(file) = &file
        && disk::exists(file).map_err(Error::file(format!("cannot read {}", file.display())))?
    {
        let text = format!("Using the passphrase in {}.", file.display());
        session.console.line(text)?;
        return Ok((read_passphrase(file)?, Some(file.clone())));
    }
    if must_exist {
        if !std::io::stdin().is_terminal() {
            return Err(Error::usage(
                "there is no terminal to ask for the passphrase of the backups: use --passphrase-file",
            ));
        }
        let typed = hidden_line(session, "Passphrase of the backups: ").await?;
        return Ok((typed, None));
    }
    // A pipeline would put it into its log, and lose the file.
    if !session.console.terminal {
        return Err(Error::usage(
            "there is no terminal to show a new passphrase: use --passphrase-file",
        ));
    }
    let file = file.filter(|it| !would_be_inside(it)).ok_or_else(|| {
        Error::usage("the client has no directory outside of a project for a new passphrase: use --passphrase-file")
    })?;
    let random = generate::<[u8; RANDOM_BYTES]>(&SystemRandom::new())
        .map_err(|_| Error::Failed("the system has no random numbers".into()))?;
    let text = URL_SAFE_NO_PAD.encode(random.expose());
    (file.parent().map_or(Ok(()), disk::create_private_dir))
        .and_then(|()| disk::replace(&file, disk::PRIVATE).write(format!("{text}\n")))
        .map_err(Error::file(format!("cannot write {}", file.display())))?;
    session.console.line(format!(
        "The backups get this passphrase. Store it in a password manager now, because nothing else opens them:\n  {text}"
    ))?;
    Ok((text, Some(file)))
}

/// Follows a change of the destination's passphrase, if this client has generated the former one. A restore would take that.
pub(crate) fn replace(session: &mut Session, target: &Target, text: &str) -> Result<()> {
    let place = super::place(target);
    let Some(file) = session.config.as_deref().map(|it| file(it, &place)) else {
        return Ok(());
    };
    let failed = || {
        Error::file(format!(
            "{} still has the former passphrase",
            file.display()
        ))
    };
    if !disk::exists(&file).map_err(failed())? {
        return Ok(());
    }
    (disk::replace(&file, disk::PRIVATE).write(format!("{text}\n"))).map_err(failed())?;
    remind(session, &file)
}

/// Names the file again, because the passphrase has left the screen by the end of the command.
pub(super) fn remind(session: &mut Session, file: &Path) -> Result<()> {
    let text = format!("The passphrase is in {}.", file.display());
    session.console.line(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::{Client, Host};
    use console::Console;
    use std::os::unix::fs::PermissionsExt;

    fn session(config: &Path, is_terminal: bool) -> Session {
        let mut console = Console::new(std::io::sink(), std::io::sink());
        console.terminal = is_terminal;
        let host = Host::parse(config.join("no.sock").to_str().unwrap()).unwrap();
        Session {
            client: Client::new(host, None),
            console,
            config: Some(config.join(".docker")),
        }
    }

    #[tokio::test]
    async fn it_is_generated_only_on_a_terminal_and_once_for_each_destination() {
        let home = tempfile::tempdir().unwrap();
        let get = async |place, is_terminal| {
            obtain(&mut session(home.path(), is_terminal), place, false).await
        };
        let refusal = get("/a", false).await.unwrap_err().to_string();
        assert!(refusal.contains("--passphrase-file"), "{refusal}");
        let first = get("/a", true).await.unwrap();
        let mode = first.1.as_ref().unwrap().metadata().unwrap().permissions();
        assert_eq!((first.0.len(), mode.mode() & 0o777), (32, 0o600));
        assert_eq!(get("/a", false).await.unwrap(), first);
        assert_ne!(get("/b", true).await.unwrap().0, first.0);
        let target = Target {
            destination: "/a/".into(),
            ..Target::default()
        };
        replace(&mut session(home.path(), false), &target, "changed").unwrap();
        assert_eq!(get("/a", false).await.unwrap().0, "changed");
        std::fs::write(home.path().join("compose.yaml"), "").unwrap();
        let refusal = get("/c", true).await.unwrap_err().to_string();
        assert!(refusal.contains("outside of a project"), "{refusal}");
    }
}
