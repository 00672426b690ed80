//! Parses a command line with the definition of one command only. Building the definitions of all commands takes longer
//! than most commands run, and only help and errors need them.

use crate::{Cli, TopCommand};
use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, CommandFactory, Subcommand};
use commands::parse::read_as_docker;
use commands::{
    build, container, context, image, network, node, secret_or_config, service, system, volume,
};
use deploy::{compose, stack};
use std::ffi::OsString;

/// Adds a command's flags and subcommands to it.
type Define = fn(Command) -> Command;

/// The commands that scripts run often. Any other is only slower to start.
const COMMANDS: [(&str, Define); 18] = [
    ("run", container::RunArgs::augment_args),
    ("ps", container::ListArgs::augment_args),
    ("container", group::<container::ContainerCommand>),
    ("service", group::<service::ServiceCommand>),
    ("stack", group::<stack::StackCommand>),
    ("node", group::<node::NodeCommand>),
    ("swarm", group::<crate::swarm::Verb>),
    ("secret", group::<secret_or_config::SecretCommand>),
    ("config", group::<secret_or_config::ConfigCommand>),
    ("network", group::<network::NetworkCommand>),
    ("volume", group::<volume::VolumeCommand>),
    ("context", group::<context::ContextCommand>),
    ("image", group::<image::ImageCommand>),
    ("images", image::ListArgs::augment_args),
    ("compose", compose::ComposeArgs::augment_args),
    ("inspect", system::InspectArgs::augment_args),
    ("info", system::InfoArgs::augment_args),
    ("version", system::VersionArgs::augment_args),
];

fn group<C: Subcommand>(command: Command) -> Command {
    C::augment_subcommands(command).subcommand_required(true)
}

/// Returns the global flags and the command of this name, if it can be defined without the others.
fn definition(name: Option<&str>) -> Command {
    let root = Cli::<()>::command();
    let name = name.unwrap_or_default();
    let root = match COMMANDS.iter().find(|(known, _)| *known == name) {
        Some((name, define)) => root.subcommand(define(Command::new(*name))),
        None if container::Verb::has_subcommand(name) => container::Verb::augment_subcommands(root),
        None if build::Verb::has_subcommand(name) => build::Verb::augment_subcommands(root),
        None => root,
    };
    read_as_docker(root)
}

/// Returns what parsing with all commands would, or `None` if that takes all commands.
pub(crate) fn read(args: &[OsString]) -> Option<Result<ArgMatches, clap::Error>> {
    let mut words = args.iter().skip(1).filter_map(|word| word.to_str());
    // If this word is really the value of a global flag, parsing fails.
    let name = words.find(|word| TopCommand::has_subcommand(word));
    match definition(name).try_get_matches_from(args) {
        Err(err) if err.kind() != ErrorKind::DisplayVersion || name.is_some() => None,
        parsed => Some(parsed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// All that decides how a command and its subcommands are parsed.
    fn syntax(command: &Command) -> String {
        let without_help = |arg: &clap::Arg| format!("{:?}", arg.clone().help(None::<&str>));
        let args: Vec<_> = command.get_arguments().map(without_help).collect();
        let inner: BTreeSet<_> = command.get_subcommands().map(syntax).collect();
        let aliases: Vec<_> = command.get_all_aliases().collect();
        let needs_more = command.is_subcommand_required_set();
        let name = command.get_name();
        [name.to_owned(), format!("{aliases:?} {needs_more}")]
            .into_iter()
            .chain(args.into_iter().chain(inner))
            .collect()
    }

    #[test]
    fn each_command_has_the_same_syntax_as_among_all() {
        let all = crate::command();
        for (name, _) in COMMANDS {
            let of = |root: &Command| syntax(root.find_subcommand(name).unwrap());
            assert!(of(&definition(Some(name))) == of(&all), "{name}");
        }
    }

    #[test]
    fn only_help_and_errors_need_all_commands() {
        for (line, is_short) in [
            ("--version", true),
            ("-H /socket run --rm nginx ps", true),
            ("service ls", true),
            ("exec web service", true),
            ("build .", true),
            ("--help", false),
            ("service", false),
            ("service ls --bad", false),
            ("--context run ps", false),
        ] {
            let words = std::iter::once("starling").chain(line.split(' '));
            let args: Vec<OsString> = words.map(OsString::from).collect();
            assert_eq!(read(&args).is_some(), is_short, "{line}");
        }
    }
}
