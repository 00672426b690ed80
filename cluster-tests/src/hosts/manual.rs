//! Runs the examples of the manual, and compares what they print with what the page shows.
//!
//! An example is a line that begins with `$ ` in a `console` block, with the lines below it as its output. A prompt
//! such as `w1$ ` names the host. The comparison ignores the width of columns and what differs between runs: IDs,
//! tokens, times, durations, sizes and the host that the scheduler has chosen. `…` stands for a part of a line or, alone, for
//! any lines. A command must fail if a line of its output begins with `Error`, or if `$ echo $?` and its exit code follow it. All others
//! must succeed.
//!
//! Another block whose first line is a comment with a file's name, such as `# compose.yaml`, is that file. A `diff` block with
//! such a line edits it.
//!
//! With `STARLING_SHOW=1`, a test prints each difference and goes on, so that one run shows an author all of a page's output.

mod scripted;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use regex::Regex;
use test_support::DEADLINE;

use super::{Cluster, IMAGE, eventually, exit_code};
pub use scripted::run_page;

/// The root of the checkout.
pub const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// The limit for one command, in seconds. Some wait for several updates in a row.
const COMMAND_LIMIT: &str = "180";
/// This line and the next belong to the output of the command before them.
const EXIT_CODE: &str = "$ echo $?";
/// With `STARLING_SHOW`, the wait for a state that the page may have wrong.
const SHOW_WAIT: Duration = Duration::from_secs(3);
/// A command with one of these words changes nothing, so it is repeated until it shows the state that the page does.
const READING: &[&str] = &[
    "ls", "ps", "services", "inspect", "show", "history", "logs", "doctor", "copies", "curl",
    "wget", "what-if",
];

/// What differs between runs, and the text that stands for it in a comparison.
static VARIABLE: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    let patterns = [
        (r"SWMTKN-\S+", "TOKEN"),
        (
            r"\d{4}-?\d\d-?\d\d[T -]\d\d:?\d\d(:?\d\d)?(\.\d+)?( ?(Z|UTC|\+00:?00))*|\d{4}-\d\d-\d\d",
            "TIME",
        ),
        (r"\b(retired-|[mw]\d:)[0-9a-z]{8}\b", "${1}ID"),
        (r"\b([0-9a-z]{25,}|[0-9a-f]{8,}|[0-9a-z]{12})\b", "ID"),
        (
            r"(?i)\b(less than a|about an?|\d+) (second|minute|hour|day|week|month)s?\b",
            "DURATION",
        ),
        (r"\b(\d+(\.\d+)? ?(ms|µs|s|m|h))+\b", "DURATION"),
        (r"\b\d+(\.\d+)? ?([kKMG]i?)?B\b", "SIZE"),
    ];
    let compile = |(pattern, name)| (Regex::new(pattern).expect("a valid pattern"), name);
    patterns.into_iter().map(compile).collect()
});
static HOST: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\b[mw]\d\b").expect("a valid pattern"));

/// How exactly the output of an example is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Placement {
    /// The test decides what runs where, so the names of hosts and the order of lines count.
    Fixed,
    /// The scheduler decides, so any host and any order of the lines will do.
    Any,
}

/// A command of the manual.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Example {
    /// The host in its prompt, if there is one.
    pub host: Option<String>,
    /// The command, without line continuations.
    pub command: String,
    /// The lines that the page shows below it.
    pub output: Vec<String>,
}

fn comparable(lines: &[&str], placement: Placement) -> Vec<String> {
    let line = |line: &&str| {
        let mut line = line.split_whitespace().collect::<Vec<_>>().join(" ");
        for (pattern, name) in VARIABLE.iter() {
            line = pattern.replace_all(&line, *name).into_owned();
        }
        match placement {
            Placement::Fixed => line,
            Placement::Any => HOST.replace_all(&line, "HOST").into_owned(),
        }
    };
    lines.iter().map(line).filter(|it| !it.is_empty()).collect()
}

fn line_matches(shown: &str, printed: &str) -> bool {
    let parts = Vec::from_iter(shown.split('…').map(str::trim));
    let [first, middle @ .., last] = &parts[..] else {
        return shown == printed;
    };
    let rest = printed.strip_prefix(first).and_then(|rest| {
        let mut middle = middle.iter();
        middle.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))
    });
    rest.is_some_and(|rest| rest.ends_with(last))
}

fn matches_in_order(shown: &[String], printed: &[String]) -> bool {
    match (shown, printed) {
        ([gap, rest @ ..], _) if gap == "…" => {
            (0..=printed.len()).any(|skipped| matches_in_order(rest, &printed[skipped..]))
        }
        ([line, shown @ ..], [first, printed @ ..]) => {
            line_matches(line, first) && matches_in_order(shown, printed)
        }
        _ => shown.is_empty() && printed.is_empty(),
    }
}

fn matches_in_any_order(shown: &[String], mut printed: Vec<String>) -> bool {
    let (gaps, mut lines): (Vec<_>, Vec<_>) = shown.iter().partition(|line| *line == "…");
    // A short beginning must not take the only line that a longer one matches.
    lines.sort_by_key(|line| std::cmp::Reverse(line.len()));
    let has_all = lines.into_iter().all(|line| {
        let found = printed.iter().position(|it| line_matches(line, it));
        found.map(|at| printed.remove(at)).is_some()
    });
    has_all && (printed.is_empty() || !gaps.is_empty())
}

impl Example {
    /// Whether the page shows it failing.
    pub fn fails(&self) -> bool {
        self.shows_exit_code() || self.output.iter().any(|line| line.starts_with("Error"))
    }

    fn shows_exit_code(&self) -> bool {
        self.output.iter().any(|line| line == EXIT_CODE)
    }

    /// Fails unless the page shows `printed`.
    pub fn check(&self, printed: &str, placement: Placement) -> Result<()> {
        let shown = Vec::from_iter(self.output.iter().map(String::as_str));
        let shown = comparable(&shown, placement);
        let lines = comparable(&Vec::from_iter(printed.lines()), placement);
        ensure!(
            matches_in_order(&shown, &lines)
                || (placement == Placement::Any && matches_in_any_order(&shown, lines)),
            "the page shows:\n$ {}\n{}\nbut it has printed:\n{printed}",
            self.command,
            self.output.join("\n")
        );
        Ok(())
    }
}

/// The contents of a text's code blocks in one language.
fn blocks<'a>(text: &'a str, language: &str) -> Vec<&'a str> {
    let blocks = text.split("```").skip(1).step_by(2);
    let content = |block: &'a str| block.strip_prefix(language)?.strip_prefix('\n');
    blocks.filter_map(content).collect()
}

fn examples(text: &str) -> Result<Vec<Example>> {
    let mut examples: Vec<Example> = Vec::new();
    for block in blocks(text, "console") {
        for line in block.replace("\\\n", "").lines() {
            let prompt = line.trim_start().split_once("$ ");
            let prompt = prompt.filter(|_| line != EXIT_CODE);
            let is_prompt = |it: &(&str, &str)| it.0.chars().all(char::is_alphanumeric);
            match (prompt.filter(is_prompt), examples.last_mut()) {
                (Some((host, command)), _) => examples.push(Example {
                    host: (!host.is_empty()).then(|| host.into()),
                    command: command.into(),
                    output: Vec::new(),
                }),
                (None, Some(last)) => last.output.push(line.into()),
                (None, None) => bail!("no command precedes {line:?}"),
            }
        }
    }
    Ok(examples)
}

/// The name in a block's first line, and its other lines.
fn named_file(block: &str) -> Option<(&str, &str)> {
    let comment = block.strip_prefix("# ").or(block.strip_prefix("-- "))?;
    let (name, content) = comment.split_once('\n')?;
    let is_name = name.contains('.') || name == "Dockerfile";
    (is_name && !name.contains([' ', '/'])).then_some((name, content))
}

/// Applies a diff of one hunk without a header.
fn patched(file: &str, diff: &str) -> Result<String> {
    let without = |sign: char| -> String {
        let lines = diff.lines().filter(|line| !line.starts_with(sign));
        let text = |line: &str| format!("{}\n", line.get(1..).unwrap_or_default());
        lines.map(text).collect()
    };
    let (old, new) = (without('+'), without('-'));
    ensure!(
        file.matches(&old).count() == 1,
        "these lines:\n{old}must be exactly once in:\n{file}"
    );
    Ok(file.replace(&old, &new))
}

/// A page of the manual. It is read when the test runs, so a change of its text needs no build.
pub struct Page {
    path: String,
    text: String,
    taken: RefCell<BTreeSet<String>>,
}

impl Page {
    /// Reads the page with this path in the repository.
    pub fn read(path: &str) -> Result<Page> {
        let text = fs::read_to_string(format!("{REPOSITORY}/{path}"));
        Ok(Page {
            text: text.with_context(|| format!("cannot read {path}"))?,
            path: path.into(),
            taken: RefCell::default(),
        })
    }

    /// The part before a heading, for a page whose examples need the hosts of several tests.
    pub fn before(mut self, heading: &str) -> Result<Page> {
        self.text.truncate(self.start_of(heading)?);
        Ok(self)
    }

    /// The part that [`Page::before`] leaves out.
    pub fn starting_at(mut self, heading: &str) -> Result<Page> {
        self.text = self.text.split_off(self.start_of(heading)?);
        Ok(self)
    }

    fn start_of(&self, heading: &str) -> Result<usize> {
        let found = self.text.find(&format!("\n## {heading}\n"));
        found.with_context(|| format!("{} has no section {heading:?}", self.path))
    }

    /// The headings with their texts. The text before the first heading has the empty one.
    fn sections(&self) -> impl Iterator<Item = (&str, &str)> {
        let parts = self.text.split("\n##").enumerate();
        parts.map(|(number, part)| match (number, part.split_once('\n')) {
            (1.., Some((heading, text))) => (heading.trim_start_matches('#').trim(), text),
            _ => ("", part),
        })
    }

    fn section(&self, heading: &str) -> Result<&str> {
        let found = self.sections().find(|section| section.0 == heading);
        let missing = || format!("{} has no section {heading:?}", self.path);
        Ok(found.with_context(missing)?.1)
    }

    /// The examples of a section, which the caller must run.
    pub fn examples(&self, heading: &str) -> Result<Vec<Example>> {
        let examples = examples(self.section(heading)?)?;
        ensure!(!examples.is_empty(), "{heading:?} has no example");
        self.taken.borrow_mut().insert(heading.into());
        Ok(examples)
    }

    /// The content of a section's first code block in this language, such as a Compose file.
    pub fn file(&self, heading: &str, language: &str) -> Result<String> {
        let found = blocks(self.section(heading)?, language);
        let missing = || format!("{heading:?} has no {language} block");
        Ok((*found.first().with_context(missing)?).into())
    }

    /// Fails if a section has examples that the test has not taken.
    pub fn finish(self) -> Result<()> {
        for (heading, text) in self.sections() {
            ensure!(
                self.taken.borrow().contains(heading) || examples(text)?.is_empty(),
                "no test runs the examples under {heading:?} in {}",
                self.path
            );
        }
        Ok(())
    }
}

/// Someone who types the examples into a shell on a host, in a directory that all hosts share.
pub struct Reader<'a> {
    cluster: &'a Cluster,
    /// The host for examples whose prompt names none.
    pub host: String,
    /// How output is compared.
    pub placement: Placement,
    /// Texts of the page, and the test's texts that stand in for them.
    stand_ins: Vec<(String, String)>,
}

impl<'a> Reader<'a> {
    /// Works on m1, and has the commands `starling` and `wget`. All hosts get the image `busybox`.
    pub fn new(cluster: &'a Cluster) -> Result<Reader<'a>> {
        for host in cluster.hosts() {
            host.cli(&["tag", IMAGE, "busybox"])?;
        }
        Reader::without_image(cluster)
    }

    /// Like [`Reader::new`], for hosts that lack the tests' image.
    pub fn without_image(cluster: &'a Cluster) -> Result<Reader<'a>> {
        let reader = Reader {
            cluster,
            host: "m1".into(),
            placement: Placement::Any,
            stand_ins: Vec::new(),
        };
        let bin = reader.dir().join(".bin");
        fs::create_dir_all(&bin)?;
        symlink(cluster.host("m1").binary()?, bin.join("starling"))?;
        symlink("/bin/busybox", bin.join("wget"))?;
        Ok(reader)
    }

    /// The shell's directory.
    pub fn dir(&self) -> PathBuf {
        self.cluster.dir().join("reader")
    }

    /// From now on, types `real` where the page has `shown`, and reads it as `shown` in the output.
    pub fn stand_in(&mut self, shown: &str, real: impl ToString) {
        self.stand_ins.retain(|known| known.0 != shown);
        self.stand_ins.push((shown.into(), real.to_string()));
    }

    /// A text of the page, with the stand-ins.
    fn adapted(&self, text: &str) -> String {
        let replace = |text: String, (shown, real): &(String, String)| text.replace(shown, real);
        self.stand_ins.iter().fold(text.to_owned(), replace)
    }

    /// Runs a script, and returns how it has ended, and its standard output and standard error.
    fn try_on(&self, host: &str, script: &str) -> Result<(ExitStatus, String)> {
        let script = self.adapted(script);
        let dir = self.dir();
        let dir = dir.display();
        let script = format!(
            "exec 2>&1; unset http_proxy https_proxy; export HOME={dir} PATH={dir}/.bin:$PATH; cd {dir}; {script}"
        );
        let command = ["timeout", "-sKILL", COMMAND_LIMIT, "sh", "-ec", &script];
        let output = self.cluster.host(host).exec(&command)?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let replace = |text: String, (shown, real): &(String, String)| text.replace(real, shown);
        let printed = self.stand_ins.iter().fold(printed, replace);
        Ok((output.status, printed))
    }

    /// Runs a script that is not on the page, such as one that prepares it, and returns its output.
    pub fn sh(&self, script: &str) -> Result<String> {
        let (status, printed) = self.try_on(&self.host, script)?;
        ensure!(status.success(), "$ {script}\n{printed}");
        Ok(printed)
    }

    /// Runs and checks one example, and returns its output.
    pub fn types(&self, example: &Example) -> Result<String> {
        let command = &example.command;
        let attempt = || {
            let host = example.host.as_ref().unwrap_or(&self.host);
            let (status, mut printed) = self.try_on(host, command)?;
            if example.shows_exit_code() {
                printed += &format!("{EXIT_CODE}\n{}\n", exit_code(status));
            }
            example.check(&printed, self.placement)?;
            ensure!(
                status.success() != example.fails(),
                "$ {command}\nhas ended with {status}:\n{printed}"
            );
            Ok(printed)
        };
        let (begin, shows) = (Instant::now(), std::env::var_os("STARLING_SHOW").is_some());
        let outcome = match command.split(' ').any(|word| READING.contains(&word)) {
            true => eventually(command, if shows { SHOW_WAIT } else { DEADLINE }, attempt),
            false => attempt(),
        };
        let printed = match outcome {
            Err(difference) if shows => format!("DIFFERENT: {difference:#}"),
            other => other?,
        };
        println!("$ {command}    # {:.1?}\n{printed}", begin.elapsed());
        Ok(printed)
    }

    /// Writes the file that a block names, or applies the block to it.
    fn saves(&self, language: &str, block: &str) -> Result<()> {
        let Some((name, content)) = named_file(block) else {
            return Ok(());
        };
        let (path, mut content) = (self.dir().join(name), self.adapted(content));
        if language == "diff" {
            content = patched(&fs::read_to_string(&path)?, &content)?;
        }
        Ok(fs::write(path, content)?)
    }

    /// Writes the files of a section, and runs and checks its examples, in the page's order. Returns their output.
    pub fn follows(&self, page: &Page, heading: &str) -> Result<String> {
        let mut printed = String::new();
        for block in page.section(heading)?.split("```").skip(1).step_by(2) {
            match block.split_once('\n').unwrap_or_default() {
                ("console", _) => {
                    for example in examples(&format!("```{block}```"))? {
                        printed += &self.types(&example)?;
                    }
                }
                (language, content) => self.saves(language, content)?,
            }
        }
        page.taken.borrow_mut().insert(heading.into());
        Ok(printed)
    }

    /// Follows the sections before `end` that the test has not taken yet.
    pub fn follows_until(&self, page: &Page, end: &str) -> Result<()> {
        page.section(end)?;
        let headings = page.sections().map(|section| section.0);
        self.follows_new(page, headings.take_while(|heading| *heading != end))
    }

    /// Follows all sections that the test has not taken yet.
    pub fn completes(&self, page: Page) -> Result<()> {
        self.follows_new(&page, page.sections().map(|section| section.0))?;
        page.finish()
    }

    fn follows_new<'p>(&self, page: &Page, headings: impl Iterator<Item = &'p str>) -> Result<()> {
        for heading in headings {
            if !page.taken.borrow().contains(heading) {
                let followed = self.follows(page, heading);
                followed.with_context(|| format!("{heading:?} in {}", page.path))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_may_differ_only_in_what_differs_between_runs() {
        let page = "```console\nw1$ starling service \\\n  ls\nID NAME\nu8yq0c1mf2ka   web 3/3 on m1, 41s\n…\nlast …\n```";
        let [example] = &examples(page).unwrap()[..] else {
            panic!("one example");
        };
        assert_eq!(example.host.as_deref(), Some("w1"));
        let fits = |row: &str, placement| {
            let printed = format!("ID   NAME\n{row}\nmore\nlast line\n");
            example.check(&printed, placement).is_ok()
        };
        assert!(fits("abcdefghijk1 web 3/3 on m1, 1m5s", Placement::Fixed));
        assert!(fits("01875334cfef web 3/3 on m1, 2s", Placement::Fixed));
        assert!(!fits("abcdefghijk1 web 3/3 on w2, 1m5s", Placement::Fixed));
        assert!(fits("abcdefghijk1 web 3/3 on w2, 1m5s", Placement::Any));
        assert!(!fits("abcdefghijk1 web 2/3 on m1, 1m5s", Placement::Any));
        assert!(!fits("", Placement::Any));
    }

    #[test]
    fn a_gap_stands_for_any_part_of_a_line() {
        assert!(line_matches(
            "task … has failed: …",
            "task 1 has failed: exit"
        ));
        assert!(line_matches("… failed", "task 1 has failed"));
        assert!(!line_matches(
            "task … has failed",
            "task 1 has failed twice"
        ));
        assert!(!line_matches("task … b … a …", "task a b"));
    }

    #[test]
    fn a_diff_must_fit_exactly_one_place() {
        assert_eq!(patched("a\nb\nc\n", " a\n-b\n+d\n").unwrap(), "a\nd\nc\n");
        assert!(patched("a\nb\n", "-c\n").is_err());
        assert!(patched("a\na\n", " a\n+b\n").is_err());
    }

    #[test]
    fn an_exit_code_belongs_to_the_command_before_it() {
        let [example] = &examples("```console\n$ false\n$ echo $?\n1\n```").unwrap()[..] else {
            panic!("one example");
        };
        assert!(example.fails());
        assert!(example.check("$ echo $?\n3\n", Placement::Any).is_err());
    }

    #[test]
    fn a_command_without_shown_output_prints_nothing() {
        let silent = &examples("```console\n$ true\n```").unwrap()[0];
        assert!(silent.check("\n", Placement::Any).is_ok());
        assert!(silent.check("Warning\n", Placement::Any).is_err());
    }
}
