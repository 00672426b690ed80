//! Generates the reference of commands from their definitions, and tests that the committed pages are the same. It is
//! in this crate because only the binary knows the daemon's flags.

use clap::builder::StyledStr;
use clap::{Arg, ArgAction, Command};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const REGENERATE: &str = "STARLING_REWRITE=1 scripts/check starling command_reference";
/// The directory of the commands' pages in `docs/reference`. The index beside it has the same name.
const DIRECTORY: &str = "commands";

/// Returns the index and a page for each top-level command, by their paths in `docs/reference`.
fn pages() -> BTreeMap<PathBuf, String> {
    let mut root = cli::command_with(crate::config::command()).disable_help_subcommand(true);
    root.build();
    let notice =
        format!("<!-- Generated from the help texts by `{REGENERATE}`. Do not edit. -->\n");
    let mut index = format!("{notice}\n# Commands\n\n");
    let mut pages = BTreeMap::new();
    for command in subcommands(&root) {
        let name = command.get_name();
        let path = format!("{DIRECTORY}/{name}.md");
        index += &format!("- [`{name}`]({path}): {}\n", line(command.get_about()));
        let page = notice.clone() + &sections(command, &root, root.get_name());
        pages.insert(PathBuf::from(path), page);
    }
    index += "\n## Global options\n\nThese go before the command.\n\n";
    index.extend(root.get_arguments().filter(|arg| is_listed(arg)).map(item));
    pages.insert(PathBuf::from(format!("{DIRECTORY}.md")), index);
    pages
}

fn subcommands(command: &Command) -> Vec<&Command> {
    let mut shown = Vec::from_iter(command.get_subcommands().filter(|it| !it.is_hide_set()));
    shown.sort_by(|a, b| a.get_name().cmp(b.get_name()));
    shown
}

/// Describes a command and its subcommands. `before` is the words that precede its name.
fn sections(command: &Command, parent: &Command, before: &str) -> String {
    let name = format!("{before} {}", command.get_name());
    let level = if before.contains(' ') { "##" } else { "#" };
    let about = command.get_long_about().or(command.get_about());
    let about = escape(&about.map(ToString::to_string).unwrap_or_default());
    let mut text = format!("\n{level} {name}\n\n{about}\n");
    let aliases = Vec::from_iter(command.get_visible_aliases());
    if !aliases.is_empty() {
        text += &format!("\nAlso: `{}`.\n", aliases.join("`, `"));
    }
    text += &block(&command.clone().render_usage());
    text += &arguments(command, parent);
    text.extend(command.get_after_help().map(block));
    for inner in subcommands(command) {
        text += &sections(inner, command, &name);
    }
    text
}

/// Lists the arguments and flags under the headings of the help, except those that the parent passes down.
fn arguments(command: &Command, parent: &Command) -> String {
    let is_inherited = |arg: &Arg| {
        let mut above = parent.get_arguments();
        above.any(|it| it.is_global_set() && it.get_id() == arg.get_id())
    };
    let mut groups = BTreeMap::<_, String>::new();
    for arg in command.get_arguments() {
        if is_listed(arg) && !is_inherited(arg) {
            let heading = arg.get_help_heading().filter(|_| !arg.is_positional());
            let group = groups.entry((!arg.is_positional(), heading)).or_default();
            group.push_str(&item(arg));
        }
    }
    let mut text = String::new();
    for ((are_flags, heading), items) in groups {
        let heading = heading.unwrap_or(if are_flags { "Options" } else { "Arguments" });
        text += &format!("\n**{heading}**\n\n{items}");
    }
    text
}

fn is_listed(arg: &Arg) -> bool {
    !arg.is_hide_set() && !matches!(arg.get_action(), ArgAction::Help)
}

/// Describes an argument. Its variable is named but never read, so the text is the same on every machine.
fn item(arg: &Arg) -> String {
    let mut text = match (arg.get_short(), arg.get_long()) {
        (Some(short), Some(_)) => format!("- `-{short}, {arg}`"),
        _ => format!("- `{arg}`"),
    };
    let help = line(arg.get_long_help().or(arg.get_help()));
    if !help.is_empty() {
        text += &format!(": {help}");
    }
    let mut note = |label: &str, values: Vec<String>| {
        if !values.is_empty() {
            text += &format!(" ({label}: `{}`)", values.join("`, `"));
        }
    };
    let takes_values = arg.get_action().takes_values();
    if takes_values && !arg.is_hide_possible_values_set() {
        let values = arg.get_possible_values();
        let shown = values.iter().filter(|it| !it.is_hide_set());
        note("values", shown.map(|it| it.get_name().to_owned()).collect());
    }
    if takes_values && !arg.is_hide_default_value_set() {
        let values = arg.get_default_values().iter();
        note(
            "default",
            values.map(|it| it.to_string_lossy().into_owned()).collect(),
        );
    }
    let variable = arg.get_env().map(|it| it.to_string_lossy().into_owned());
    note("environment variable", Vec::from_iter(variable));
    text + "\n"
}

fn block(text: &StyledStr) -> String {
    format!("\n```text\n{}\n```\n", text.to_string().trim_end())
}

fn line(text: Option<&StyledStr>) -> String {
    let text = text.map(ToString::to_string).unwrap_or_default();
    escape(&Vec::from_iter(text.split_whitespace()).join(" "))
}

/// Keeps Markdown from reading a help text as markup.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if "\\`*<[~".contains(letter) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}

#[test]
fn the_committed_pages_match_the_definitions() {
    let reference = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference");
    let pages = pages();
    let page = |name: &str| &pages[&Path::new(DIRECTORY).join(name)];
    assert!(page("daemon.md").contains("- `--config-file <FILE>`: "));
    assert!(page("machine.md").contains("(environment variable: `MACHINE_DRIVER`)"));

    let files = fs::read_dir(reference.join(DIRECTORY))
        .into_iter()
        .flatten();
    let files = files.map(|file| Path::new(DIRECTORY).join(file.unwrap().file_name()));
    let mut outdated = Vec::from_iter(files.filter(|path| !pages.contains_key(path)));
    for (path, text) in &pages {
        if fs::read_to_string(reference.join(path)).ok().as_ref() != Some(text) {
            outdated.push(path.clone());
        }
    }
    if std::env::var_os("STARLING_REWRITE").is_none() {
        assert!(outdated.is_empty(), "run `{REGENERATE}`: {outdated:?}");
        return;
    }
    fs::create_dir_all(reference.join(DIRECTORY)).unwrap();
    for path in outdated {
        match pages.get(&path) {
            Some(text) => fs::write(reference.join(&path), text).unwrap(),
            None => fs::remove_file(reference.join(&path)).unwrap(),
        }
    }
}
