//! Which commands may use another manager than the context's own host.

use crate::TopCommand;
use crate::swarm::Verb;
use commands::swarm::SwarmCommand;
use commands::volume::VolumeCommand;

/// Whether the command is about the swarm, rather than about one host.
pub(crate) fn serves(command: &TopCommand) -> bool {
    match command {
        TopCommand::Swarm {
            command: Verb::Other(command),
        } => !matches!(
            **command,
            SwarmCommand::Init(_)
                | SwarmCommand::Join(_)
                | SwarmCommand::Restore(_)
                | SwarmCommand::Unlock
                | SwarmCommand::ChangeAddress(_)
                | SwarmCommand::Leave(_)
        ),
        TopCommand::Volume { command } => match command {
            VolumeCommand::Ls(args) => args.cluster,
            VolumeCommand::Rm(args) => args.node.is_some(),
            VolumeCommand::Backup { .. }
            | VolumeCommand::Copies(_)
            | VolumeCommand::Use(_)
            | VolumeCommand::Move(_)
            | VolumeCommand::Claim(_)
            | VolumeCommand::Release(_) => true,
            _ => false,
        },
        TopCommand::Node { .. }
        | TopCommand::Service { .. }
        | TopCommand::Stack { .. }
        | TopCommand::Route { .. }
        | TopCommand::Address { .. }
        | TopCommand::Backup { .. }
        | TopCommand::Notify { .. }
        | TopCommand::Provider { .. }
        | TopCommand::Secret { .. }
        | TopCommand::Config { .. }
        | TopCommand::User { .. }
        | TopCommand::Ui(_)
        | TopCommand::Build(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::Cli;
    use clap::FromArgMatches;
    use std::ffi::OsString;

    #[test]
    fn commands_about_one_host_stay_there() {
        let serves = |line: &str| {
            let words = Vec::from_iter(format!("starling {line}").split(' ').map(OsString::from));
            super::serves(
                &<Cli>::from_arg_matches(&crate::read(&words).unwrap())
                    .unwrap()
                    .command,
            )
        };
        for line in [
            "rm a",
            "ps",
            "volume ls",
            "volume rm a",
            "system prune",
            "swarm leave",
            "swarm unlock",
        ] {
            assert!(!serves(line), "{line}");
        }
        assert!(serves("service rm a") && serves("volume ls --cluster"));
    }
}
