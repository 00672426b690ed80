//! Command lines that cannot be read: what is wrong with them, and the code to exit with.

use crate::program;
use crate::{BAD_FLAG, FAILURE};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::io::Write;

/// Commands of Docker that come later; naming one is no typing error.
const NOT_YET: &[&str] = &[
    "bake",
    "imagetools",
    "checkpoint",
    "export",
    "import",
    "plugin",
    "stack",
    "trust",
    "update",
    "unlock",
    "unlock-key",
    "ca",
];

/// What does nearly the same, for the first things that people type.
fn instead(command: &str) -> Option<&'static str> {
    Some(match command.rsplit(' ').next()? {
        "stack" | "compose" => "'starling service create' makes services one by one.",
        _ => return None,
    })
}

/// Says what is wrong with a command line, or shows the help that was asked for; the code to exit with.
pub fn usage_error(err: &clap::Error) -> i32 {
    let program = program::name();
    if let Some(name) = not_yet(err) {
        let way = match instead(&name) {
            Some(way) => program::rename(way),
            None => format!("Run '{program} --help' to see what is."),
        };
        let name = program::rename(&name);
        eprintln!("'{name}' is not available yet. {way}");
        return FAILURE;
    }
    if let Some(text) = bad_value(err) {
        eprintln!("{text}\n\nRun the command with --help to see what it takes.");
        return BAD_FLAG;
    }
    print(err);
    match err.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => 0,
        _ if is_bad_flag(err) => BAD_FLAG,
        _ => FAILURE,
    }
}

/// Prints help, the version, or what is wrong, under the name by which the program was called. Nobody is left to tell when
/// this cannot be written.
fn print(err: &clap::Error) {
    if program::name() == program::STARLING {
        let _ = err.print();
        return;
    }
    let text = match err.kind() {
        ErrorKind::DisplayVersion => program::docker_version(),
        kind => under_our_name(&err.render().to_string(), kind),
    };
    let _ = if err.use_stderr() {
        std::io::stderr().write_all(text.as_bytes())
    } else {
        std::io::stdout().write_all(text.as_bytes())
    };
}

/// All of a help is ours; before the usage of an error there may be words of the user's.
fn under_our_name(text: &str, kind: ErrorKind) -> String {
    let ours = match kind {
        ErrorKind::DisplayHelp => 0,
        _ => text.find("\nUsage:").unwrap_or(text.len()),
    };
    let (theirs, ours) = text.split_at(ours);
    theirs.to_owned() + &program::rename(ours)
}

/// Whether it is a flag that nobody knows, or one without its value. A value that is none of a few words is none of these:
/// there Docker's daemon refuses, and its client exits as after any refusal.
fn is_bad_flag(err: &clap::Error) -> bool {
    let text = |kind: ContextKind| match err.get(kind) {
        Some(ContextValue::String(text)) => text.as_str(),
        _ => "",
    };
    let is_flag = text(ContextKind::InvalidArg).starts_with('-');
    match err.kind() {
        ErrorKind::InvalidValue => is_flag && text(ContextKind::InvalidValue).is_empty(),
        ErrorKind::UnknownArgument | ErrorKind::NoEquals | ErrorKind::TooManyValues => is_flag,
        _ => false,
    }
}

/// What is wrong with the value of a flag, in the words that scripts for Docker look for.
fn bad_value(err: &clap::Error) -> Option<String> {
    if err.kind() != ErrorKind::ValueValidation {
        return None;
    }
    let text = |kind: ContextKind| match err.get(kind) {
        Some(ContextValue::String(text)) => Some(text.clone()),
        _ => None,
    };
    let (flag, value) = (
        text(ContextKind::InvalidArg)?,
        text(ContextKind::InvalidValue)?,
    );
    let flag = flag.split([' ', '[']).next()?;
    let why = std::error::Error::source(err)?;
    flag.starts_with('-')
        .then(|| format!("invalid argument {value:?} for \"{flag}\" flag: {why}"))
}

/// The whole command, such as `starling swarm ca`, when it is one that comes later.
fn not_yet(err: &clap::Error) -> Option<String> {
    if err.kind() != ErrorKind::InvalidSubcommand {
        return None;
    }
    match err.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(name)) if NOT_YET.contains(&name.as_str()) => {
            Some(format!("{} {name}", parent(err)))
        }
        _ => None,
    }
}

/// The command whose subcommand is meant, from "Usage: starling swarm <COMMAND>".
fn parent(err: &clap::Error) -> String {
    let usage = match err.get(ContextKind::Usage) {
        Some(ContextValue::StyledStr(usage)) => usage.to_string(),
        _ => String::new(),
    };
    let words = usage
        .split_whitespace()
        .skip_while(|word| *word == "Usage:")
        .take_while(|word| !word.starts_with(['[', '<']));
    match words.collect::<Vec<_>>() {
        words if words.is_empty() => "starling".to_owned(),
        words => words.join(" "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command;

    #[test]
    fn bad_values_are_told_as_docker_does() {
        let told = |flag: &str, value: &str| {
            let args = ["starling", "service", "create", flag, value, "a"];
            bad_value(&command().try_get_matches_from(args).unwrap_err()).unwrap()
        };
        assert_eq!(
            told("--mount", "type=bind"),
            r#"invalid argument "type=bind" for "--mount" flag: target is required"#
        );
        assert_eq!(
            told("-l", "=x"),
            r#"invalid argument "=x" for "--label" flag: invalid label '=x': empty name"#
        );
    }

    #[test]
    fn help_names_the_program_as_it_was_called() {
        let of = |words: &[&str]| {
            let words = std::iter::once(&"starling").chain(words);
            let err = command().try_get_matches_from(words).unwrap_err();
            under_our_name(&err.render().to_string(), err.kind())
        };
        let renamed = |text: &str| program::rename_to(text, program::DOCKER);
        let help = renamed(&of(&["service", "update", "--help"]));
        assert!(help.contains("Usage: docker service update"), "{help}");
        assert!(help.contains("  docker service update -f web"), "{help}");
        let wrong = of(&["service", "ls", "starling x"]);
        assert!(wrong.contains("'starling x'"), "{wrong}");
    }

    #[test]
    fn every_command_of_docker_is_there_or_comes_later() {
        let all = command();
        let mut unknown = Vec::new();
        for line in include_str!("../tests/fixtures/docker-commands.txt").lines() {
            let mut at = &all;
            for word in line.split(' ') {
                match at.find_subcommand(word) {
                    Some(next) => at = next,
                    None if NOT_YET.contains(&word) => break,
                    None => unknown.push(line),
                }
            }
        }
        assert!(unknown.is_empty(), "{unknown:?}");
    }

    #[test]
    fn examples_fit_on_a_terminal() {
        fn check(command: &clap::Command) {
            let examples = command.get_after_help().map(ToString::to_string);
            for line in examples.unwrap_or_default().lines() {
                let is_prose = !line.starts_with(' ');
                assert!(is_prose || line.chars().count() <= 80, "{line}");
            }
            command.get_subcommands().for_each(check);
        }
        check(&command());
    }

    #[test]
    fn the_help_of_an_update_has_no_defaults() {
        let help = |verb: &str| {
            let args = ["starling", "service", verb, "--help"];
            let err = command().try_get_matches_from(args).unwrap_err();
            err.to_string()
        };
        let (create, update) = (help("create"), help("update"));
        assert!(create.contains("(default stop-first)") && create.contains("(default 10s)"));
        assert!(!update.contains("(default stop-first)") && !update.contains("(default 10s)"));
        assert!(update.contains("(default: as many"));
        let image = create.find("<IMAGE>...").unwrap();
        assert!(image < create.find("Options:").unwrap(), "{create}");
    }

    #[test]
    fn what_comes_later_is_named_as_it_was_typed() {
        let named = |args: &[&str]| {
            let args = std::iter::once(&"starling").chain(args);
            not_yet(&command().try_get_matches_from(args).unwrap_err())
        };
        for typed in ["trust nginx", "swarm ca", "builder bake"] {
            let words: Vec<&str> = typed.split(' ').collect();
            let expected = format!("starling {}", typed.trim_end_matches(" nginx"));
            assert_eq!(named(&words), Some(expected));
        }
        assert_eq!(named(&["image", "prnue"]), None);
    }
}
