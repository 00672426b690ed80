//! Error messages and exit codes for invalid command lines.

use crate::BAD_FLAG;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use console::FAILURE;
use console::program::{self, Part};
use std::io::Write;

/// Docker commands that are not implemented yet, and must not be reported as typos.
const NOT_YET: &[&str] = &[
    "bake",
    "imagetools",
    "builder history",
    "buildx dap",
    "buildx debug",
    "buildx dial-stdio",
    "buildx history",
    "buildx install",
    "buildx policy",
    "buildx uninstall",
    "checkpoint",
    "context export",
    "context import",
    "plugin",
    "trust",
    "volume update",
];

/// Returns whether the last words of a command are in [`NOT_YET`].
fn is_missing(command: &str) -> bool {
    let command = format!(" {command}");
    NOT_YET
        .iter()
        .any(|words| command.ends_with(&format!(" {words}")))
}

/// Prints a command line error or the requested help, and returns the exit code.
pub fn usage_error(err: &clap::Error) -> i32 {
    let program = program::name();
    if let Some(name) = not_yet(err) {
        let name = program::rename(&name);
        eprintln!(
            "'{name}' is not available yet. Run '{program} --help' to list the available commands."
        );
        return FAILURE;
    }
    if let Some(text) = bad_value(err) {
        eprintln!("{text}\n\nRun the command with --help to see its usage.");
        return BAD_FLAG;
    }
    print(err);
    match err.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => 0,
        _ if is_bad_flag(err) => BAD_FLAG,
        _ => FAILURE,
    }
}

/// Prints help, the version or an error, using the name that the binary was invoked as. Write errors are ignored, since
/// they cannot be reported anywhere.
fn print(err: &clap::Error) {
    if program::name() == program::STARLING {
        let _ = err.print();
        return;
    }
    let text = match err.kind() {
        // The text is the name of the command that has the flag, and a version.
        ErrorKind::DisplayVersion if err.to_string().contains("compose") => {
            program::docker_version(Part::Compose)
        }
        ErrorKind::DisplayVersion => program::docker_version(Part::Cli),
        kind => under_our_name(&err.render().to_string(), kind),
    };
    let _ = if err.use_stderr() {
        std::io::stderr().write_all(text.as_bytes())
    } else {
        std::io::stdout().write_all(text.as_bytes())
    };
}

/// Renames the binary in a whole help text, but in an error only from the usage on, since the text before may quote the
/// user.
fn under_our_name(text: &str, kind: ErrorKind) -> String {
    let ours = match kind {
        ErrorKind::DisplayHelp => 0,
        _ => text.find("\nUsage:").unwrap_or(text.len()),
    };
    let (theirs, ours) = text.split_at(ours);
    theirs.to_owned() + &program::rename(ours)
}

/// Returns whether the error is an unknown flag or a flag without its value. A value outside a fixed set does not
/// count: Docker's daemon rejects that, and its client exits as for any daemon error.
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

/// Describes an invalid flag value in the wording that scripts for Docker match.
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

/// Returns the full command, such as `starling volume update`, if it is not implemented yet.
fn not_yet(err: &clap::Error) -> Option<String> {
    if err.kind() != ErrorKind::InvalidSubcommand {
        return None;
    }
    match err.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(name)) => {
            Some(format!("{} {name}", parent(err))).filter(|it| is_missing(it))
        }
        _ => None,
    }
}

/// Extracts the parent command from "Usage: starling swarm <COMMAND>".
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
    fn the_command_tree_is_sound() {
        <crate::Cli as clap::CommandFactory>::command().debug_assert();
        command().debug_assert();
    }

    #[test]
    fn bad_values_are_reported_as_docker_does() {
        let message = |flag: &str, value: &str| {
            let args = ["starling", "service", "create", flag, value, "a"];
            bad_value(&command().try_get_matches_from(args).unwrap_err()).unwrap()
        };
        assert_eq!(
            message("--mount", "type=bind"),
            r#"invalid argument "type=bind" for "--mount" flag: target is required"#
        );
        assert_eq!(
            message("-l", "=x"),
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
    fn every_docker_command_exists_or_is_listed_as_missing() {
        let all = command();
        let mut unknown = Vec::new();
        for line in include_str!("../tests/fixtures/docker-commands.txt").lines() {
            let mut at = &all;
            for word in line.split(' ') {
                match at.find_subcommand(word) {
                    Some(next) => at = next,
                    None if is_missing(word) || is_missing(line) => break,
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
        assert!(create.contains("(default pause)") && create.contains("(default 10s)"));
        assert!(!update.contains("(default pause)") && !update.contains("(default 10s)"));
        assert!(update.contains("(default: equal to"));
        let image = create.find("<IMAGE>...").unwrap();
        assert!(image < create.find("Options:").unwrap(), "{create}");
    }

    #[test]
    fn a_missing_command_is_named_as_typed() {
        let named = |args: &[&str]| {
            let args = std::iter::once(&"starling").chain(args);
            not_yet(&command().try_get_matches_from(args).unwrap_err())
        };
        for typed in [
            "trust nginx",
            "builder bake",
            "buildx bake",
            "buildx history",
            "volume update",
        ] {
            let words: Vec<&str> = typed.split(' ').collect();
            let expected = format!("starling {}", typed.trim_end_matches(" nginx"));
            assert_eq!(named(&words), Some(expected));
        }
        assert_eq!(named(&["image", "prnue"]), None);
        assert_eq!(named(&["image", "export"]), None);
    }
}
