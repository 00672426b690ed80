//! `volume claim` and `volume release`: an operator says which copy of a volume counts, or that none does.

use super::claims::WITH_CLAIMS;
use api_types::Timestamp;
use api_types::starling::VolumeClaim;
use api_types::volume::VolumeList;
use clap::Args;
use client::{Error, Result};
use console::confirm::confirmed;
use console::session::{Session, object};
use notation::units::human_duration;
use std::io::IsTerminal;

/// Flags of `volume claim`.
#[derive(Debug, Clone, Default, Args)]
pub struct ClaimArgs {
    /// Volume name
    #[arg(value_name = "VOLUME")]
    pub name: String,
    /// Name or ID of the node that has the copy
    #[arg(value_name = "NODE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub node: String,
}

/// Flags of `volume release`.
#[derive(Debug, Clone, Default, Args)]
pub struct ReleaseArgs {
    /// Volume names
    #[arg(required = true, value_name = "VOLUME")]
    pub names: Vec<String>,
    /// Do not prompt for confirmation on a terminal
    #[arg(short, long)]
    pub force: bool,
}

pub(crate) async fn claim(session: &mut Session, args: &ClaimArgs) -> Result<()> {
    give(session, &args.name, &args.node).await?;
    session.console.line(&args.name)
}

/// Gives the claim to the copy on a node.
pub(super) async fn give(session: &Session, volume: &str, node: &str) -> Result<()> {
    let (path, query) = (object("/swarm/claims", volume, "")?, [("node", node)]);
    session
        .client
        .post(&path, &query, None::<&()>)
        .await
        .map(drop)
}

/// The warning about what `volume release` gives up. `claim` is absent if the volume has none, or the claims could not be read.
fn warning(volume: &str, claim: Option<&VolumeClaim>, now: Timestamp) -> String {
    let who = match claim.map_or(&[][..], |it| it.services.as_slice()) {
        [] => "the next service that mounts it".into(),
        [service] => format!("service {service}"),
        services => format!("each of the services {}", services.join(", ")),
    };
    let (data, unless) = match claim {
        Some(claim) => (
            format!("on {}", claim.host),
            "there or on another node with a copy",
        ),
        None => ("on its hosts".into(), "on a node with a copy"),
    };
    let backup = match claim.and_then(|it| it.backups.as_ref()?.last_good.as_ref()) {
        Some(saved) => format!(
            "its backup, which is {} old,",
            human_duration(now.since(saved.time)).to_lowercase()
        ),
        None => "a backup".into(),
    };
    format!(
        "WARNING: the data of volume {volume} stays {data}, and {who} will start with an empty volume, unless it is placed {unless}. To restore {backup} in its place, or to go back to this data, see 'starling volume copies {volume}' and run 'starling volume use {volume} COPY'. For an archive, use 'starling volume import --force --node NODE {volume} FILE'."
    )
}

pub(crate) async fn release(session: &mut Session, args: &ReleaseArgs) -> Result<()> {
    let query = [WITH_CLAIMS, ("services", "1")];
    // An error is ignored here: the list only improves the warning, and the request below reports the cause.
    let listed: Result<VolumeList> = session.client.get("/volumes", &query).await;
    let ours = listed.ok().and_then(|it| it.starling);
    let asks = !args.force && session.console.terminal && std::io::stdin().is_terminal();
    let give_up = async |session: &mut Session, name: &str| {
        let path = object("/swarm/claims", name, "")?;
        let mut claims = ours.iter().flat_map(|it| &it.claims);
        let warning = warning(
            name,
            claims.find(|claim| claim.volume == name),
            Timestamp::now(),
        );
        if asks && !confirmed(session, &warning)? {
            return Err(Error::Failed(format!("volume {name} was not given up")));
        }
        session.client.delete(&path, &[]).await?;
        if !asks {
            session.console.line_err(warning);
        }
        Ok(name.to_owned())
    };
    session.each(&args.names, give_up).await
}
