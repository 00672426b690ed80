//! Manual pages, generated from the same texts as `--help`. They are included in packages.

use clap::{Arg, ArgMatches, Command, value_parser};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use console::FAILURE;
use console::program;
use std::io;
use std::path::{Path, PathBuf};

/// The hidden command that writes them.
pub(crate) const NAME: &str = "man-pages";
const DIRECTORY: &str = "directory";

pub(crate) fn command() -> Command {
    let directory = Arg::new(DIRECTORY)
        .value_name("DIR")
        .required(true)
        .value_parser(value_parser!(PathBuf));
    Command::new(NAME)
        .about("Write the manual pages to a directory")
        .hide(true)
        .arg(directory)
}

/// Writes a page for each command and returns the exit code.
pub(crate) fn write(args: &ArgMatches, all: Command) -> i32 {
    let Some(directory) = args.get_one::<PathBuf>(DIRECTORY) else {
        return FAILURE;
    };
    let written = std::fs::create_dir_all(directory).and_then(|()| pages(all, directory));
    match written {
        Ok(()) => 0,
        Err(err) => {
            eprintln!(
                "cannot write manual pages into {}: {err}",
                directory.display()
            );
            FAILURE
        }
    }
}

fn pages(all: Command, directory: &Path) -> io::Result<()> {
    let mut all = all.disable_help_subcommand(true);
    all.build();
    page(&all, directory)
}

fn page(command: &Command, directory: &Path) -> io::Result<()> {
    for one in command.get_subcommands().filter(|one| !one.is_hide_set()) {
        page(one, directory)?;
    }
    let source = format!("{} {}", program::STARLING, env!("CARGO_PKG_VERSION"));
    let page = Man::new(command.clone()).source(source).manual("Starling");
    let mut text = Vec::new();
    page.render_title(&mut text)?;
    page.render_name_section(&mut text)?;
    page.render_synopsis_section(&mut text)?;
    page.render_description_section(&mut text)?;
    page.render_options_section(&mut text)?;
    if command.has_subcommands() {
        page.render_subcommands_section(&mut text)?;
    }
    if let Some(examples) = command.get_after_help() {
        text.extend(as_written(&examples.to_string()));
    }
    std::fs::write(directory.join(page.get_filename()), text)
}

/// Renders examples with their line breaks preserved. The first line is the heading.
fn as_written(examples: &str) -> Vec<u8> {
    let (heading, lines) = examples.split_once('\n').unwrap_or(("", examples));
    let heading = heading.trim_end_matches(':').to_uppercase();
    let mut section = Roff::new();
    section.control("SH", [heading.as_str()]).control("nf", []);
    for line in lines.lines() {
        section.text([roman(line.trim_start())]);
    }
    section.control("fi", []);
    section.to_roff().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_page() {
        let name = format!("starling-man-{}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&directory).unwrap();
        pages(crate::command(), &directory).unwrap();
        let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
        let update = read("starling-service-update.1");
        assert!(
            update.contains("\\-\\-image") && update.contains("Service image"),
            "{update}"
        );
        let example = "\n.nf\nstarling service update \\-f web";
        assert!(update.contains(example), "{update}");
        assert!(read("starling.1").contains("starling\\-service(1)"));
        assert!(read("starling-daemon.1").contains("Run the daemon"));
        assert!(!directory.join("starling-man-pages.1").exists());
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
