//! A Dockerfile as written, before variable expansion.

mod arguments;
mod changes;
mod health;
mod lines;
mod print;
mod words;

pub use changes::apply_changes;
pub(crate) use health::Health;
pub(crate) use lines::{check_frontend, trigger};
pub(crate) use words::{heredoc, shell_words};

use crate::Lines;

/// Every instruction with its flags.
pub const INSTRUCTIONS: [(&str, &[&str]); 18] = [
    (
        "ADD",
        &[
            "checksum",
            "chmod",
            "chown",
            "exclude",
            "keep-git-dir",
            "link",
            "unpack",
        ],
    ),
    ("ARG", &[]),
    ("CMD", &[]),
    (
        "COPY",
        &["chmod", "chown", "exclude", "from", "link", "parents"],
    ),
    ("ENTRYPOINT", &[]),
    ("ENV", &[]),
    ("EXPOSE", &[]),
    ("FROM", &["platform"]),
    (
        "HEALTHCHECK",
        &[
            "interval",
            "retries",
            "start-interval",
            "start-period",
            "timeout",
        ],
    ),
    ("LABEL", &[]),
    ("MAINTAINER", &[]),
    ("ONBUILD", &[]),
    ("RUN", &["device", "mount", "network", "security"]),
    ("SHELL", &[]),
    ("STOPSIGNAL", &[]),
    ("USER", &[]),
    ("VOLUME", &[]),
    ("WORKDIR", &[]),
];

/// A parsed Dockerfile. Equality ignores the layout, and `Display` prints an equal file.
#[derive(Debug, Clone, PartialEq)]
pub struct Dockerfile {
    pub(crate) escape: char,
    pub(crate) syntax: Option<String>,
    pub(crate) check: Option<String>,
    pub(crate) instructions: Vec<Instruction>,
}

#[derive(Debug, Clone)]
pub(crate) struct Instruction {
    pub(crate) lines: Lines,
    /// The instruction as written, on one line and without heredoc bodies.
    pub(crate) text: String,
    pub(crate) flags: Flags,
    pub(crate) body: Body,
    pub(crate) heredocs: Vec<Heredoc>,
    /// The value of a `# check=` just above it.
    pub(crate) check: String,
    /// The last other comment just above it.
    pub(crate) comment: String,
    pub(crate) empty_continuation: bool,
    /// Whether it comes from an ONBUILD of the base.
    pub(crate) triggered: bool,
}

impl PartialEq for Instruction {
    fn eq(&self, other: &Self) -> bool {
        (&self.flags, &self.body, &self.heredocs, &self.check)
            == (&other.flags, &other.body, &other.heredocs, &other.check)
    }
}

impl Instruction {
    /// The keyword in its original case.
    pub(crate) fn keyword(&self) -> &str {
        words::first(&self.text).0
    }

    /// `line`, then the heredocs as they were written.
    pub(crate) fn with_heredocs(&self, line: &str) -> String {
        self.heredocs.iter().fold(line.to_owned(), |out, doc| {
            out + "\n" + &doc.raw + &doc.name
        })
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Body {
    From(Header),
    Run(Command),
    Copy {
        add: bool,
        sources: Vec<String>,
        dest: String,
    },
    Workdir(String),
    Arg(Vec<(String, Option<String>)>),
    Env(Pairs),
    Label(Pairs),
    Cmd(Command),
    Entrypoint(Command),
    Healthcheck(Health),
    Expose(Vec<String>),
    Volume(Vec<String>),
    Shell(Vec<String>),
    User(String),
    StopSignal(String),
    Maintainer(String),
    Onbuild(String),
}

/// The arguments of FROM.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Header {
    pub(crate) image: String,
    /// `AS` and the name, as written.
    pub(crate) alias: Option<(String, String)>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Command {
    Shell(String),
    Exec(Vec<String>),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Pairs {
    pub(crate) pairs: Vec<(String, String)>,
    /// The old form, `name value`.
    pub(crate) legacy: bool,
}

/// Names and values, without their quotes.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Flags(Vec<(&'static str, String)>);

impl Flags {
    pub(crate) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |flag| flag.0 == name)
            .map(|flag| flag.1.as_str())
    }

    /// An empty value counts as absent.
    pub(crate) fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).find(|value| !value.is_empty())
    }

    pub(crate) fn switch(&self, name: &'static str) -> Option<bool> {
        self.get(name).and_then(crate::values::boolean)
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Heredoc {
    pub(crate) name: String,
    /// Whether variables are expanded, which they are if no part of the name was quoted.
    pub(crate) expand: bool,
    strip_tabs: bool,
    raw: String,
}

impl Heredoc {
    fn strip<'a>(&self, line: &'a str) -> &'a str {
        line.trim_start_matches(|c| self.strip_tabs && c == '\t')
    }

    pub(crate) fn file_name(&self) -> Result<&str, String> {
        if self.name.contains('/') || matches!(self.name.as_str(), "." | "..") {
            return Err(format!(
                "the heredoc {:?} becomes a file: give it a plain name",
                self.name
            ));
        }
        Ok(&self.name)
    }

    pub(crate) fn text(&self) -> String {
        self.raw
            .split_inclusive('\n')
            .map(|line| self.strip(line))
            .collect()
    }
}
