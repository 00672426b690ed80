//! Turns a file's lines into instructions: directives, comments, line continuations, heredocs.

use std::collections::BTreeMap;

use super::words::BLANKS;
use super::{Body, Dockerfile, Instruction, arguments};
use crate::{Error, Lines, Options};

/// The maximum file size in bytes: a hundred times that of a long Dockerfile.
const MAX_FILE: usize = 4 << 20;
/// The maximum line length in bytes, as in Docker.
const MAX_LINE: usize = 65_535;
/// The maximum number of instructions. Stages are compared pairwise, so there must not be millions.
const MAX_INSTRUCTIONS: usize = 10_000;
/// The maximum length in bytes of a `# check=` value. Naming all rules takes half of this.
const MAX_CHECK: usize = 1024;

impl Dockerfile {
    /// Parses the file of a build. If the build asks for another front end, the file may have any format.
    pub fn parse_for(bytes: &[u8], options: &Options) -> Result<Self, Error> {
        let asked = options.build_args.get("BUILDKIT_SYNTAX");
        match asked.and_then(|text| foreign_frontend(text)) {
            Some(name) => Err(unsupported(
                name,
                "build from a Dockerfile, without --build-arg BUILDKIT_SYNTAX",
            )),
            None => Self::parse(bytes),
        }
    }

    /// Parses the raw bytes of a file.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        if bytes.is_empty() {
            return Err(Error::new("the Dockerfile cannot be empty"));
        }
        if bytes.len() > MAX_FILE {
            return Err(Error::new(format!(
                "the Dockerfile is larger than {} MiB: COPY large texts from files",
                MAX_FILE >> 20
            )));
        }
        let text = crate::text::decode(bytes)
            .map_err(|why| Error::new(format!("failed to read dockerfile: {why}")))?;
        let (mut file, directives) = head(&text)?;
        // Report a file for another front end as such, not as a syntax error.
        let foreign = check_frontend(file.syntax.as_deref()).err();
        file.instructions = instructions(&text, directives, file.escape)
            .map_err(|error| foreign.clone().unwrap_or(error))?;
        let checked = match file
            .instructions
            .iter()
            .find(|it| !matches!(it.body, Body::Arg(_)))
        {
            Some(Instruction {
                body: Body::From(_),
                ..
            }) => Ok(file),
            Some(other) => Err(other.lines.error(
                "no build stage in current context: only ARG may appear before the first FROM",
            )),
            None if file.instructions.is_empty() => Err(Error::new("file with no instructions")),
            None => Err(Error::new(
                "dockerfile contains no stages to build: add a FROM",
            )),
        };
        checked.map_err(|error| foreign.unwrap_or(error))
    }
}

/// Accepts every version of Docker's own front end, from any registry: this crate implements them all.
pub(crate) fn check_frontend(syntax: Option<&str>) -> Result<(), Error> {
    let remedy = "remove the line \"# syntax=\", or pass --build-arg BUILDKIT_SYNTAX=dockerfile.v0";
    let foreign = syntax.and_then(foreign_frontend);
    foreign.map_or(Ok(()), |name| Err(unsupported(name, remedy)))
}

/// The name in `syntax`, unless it is that of Docker's own front end.
fn foreign_frontend(syntax: &str) -> Option<&str> {
    let name = syntax.split_whitespace().next()?;
    let path = notation::reference::Parts::parse(name)
        .map(|parts| parts.path)
        .unwrap_or_default();
    let is_own = name == "dockerfile.v0"
        || format!("/{path}")
            .trim_end_matches("-upstream")
            .ends_with("/docker/dockerfile");
    (!is_own).then_some(name)
}

fn unsupported(frontend: &str, remedy: &str) -> Error {
    Error::new(format!(
        "the front end {frontend:?} is not supported, only docker/dockerfile is built in: {remedy}"
    ))
}

/// Parses an entry of an image's `OnBuild` as if it were at `lines`.
pub(crate) fn trigger(text: &str, lines: Lines) -> Result<Instruction, Error> {
    let fail = |why: &str| lines.error(format!("ONBUILD {text:?} of the base image: {why}"));
    let found = instructions(text, 0, '\\').map_err(|error| fail(&error.message))?;
    let [one] = <[Instruction; 1]>::try_from(found)
        .map_err(|_| fail("onbuild trigger should be a single expression"))?;
    arguments::check_trigger(one.keyword()).map_err(|why| fail(&why))?;
    Ok(Instruction {
        lines,
        triggered: true,
        ..one
    })
}

fn parse_error(start: usize, end: usize, why: &str) -> Error {
    Lines { start, end }.error(format!("dockerfile parse error on line {start}: {why}"))
}

fn directive<'a>(line: &'a str, mark: &str) -> Option<(&'static str, &'a str)> {
    let (key, value) = line.trim_start().strip_prefix(mark)?.split_once('=')?;
    let key = ["syntax", "escape", "check"]
        .into_iter()
        .find(|known| key.trim().eq_ignore_ascii_case(known))?;
    Some((key, value.trim())).filter(|(_, value)| !value.is_empty())
}

/// Returns an empty file with the settings of the parser directives, and the number of lines that they take.
fn head(text: &str) -> Result<(Dockerfile, usize), Error> {
    let mut count = usize::from(text.starts_with("#!"));
    let mut found = BTreeMap::new();
    let read =
        |line| directive(line, "#").or(directive(line, "//").filter(|(key, _)| *key == "syntax"));
    for (key, value) in text.lines().skip(count).map_while(read) {
        count += 1;
        let fail = |why: String| parse_error(count, count, &why);
        if found.insert(key, value.to_owned()).is_some() {
            return Err(fail(format!("only one {key} parser directive can be used")));
        }
        if key == "escape" && !matches!(value, "\\" | "`") {
            return Err(fail(format!(
                "invalid escape token '{value}' does not match ` or \\"
            )));
        }
    }
    let escape = found
        .get("escape")
        .and_then(|value| value.chars().next())
        .unwrap_or('\\');
    let file = Dockerfile {
        escape,
        syntax: found.remove("syntax"),
        check: found.remove("check"),
        instructions: Vec::new(),
    };
    Ok((file, count))
}

/// If the line is continued, returns it without the continuation marker.
pub(super) fn continued(line: &str, escape: char) -> Option<&str> {
    line.trim_end_matches(BLANKS)
        .strip_suffix(escape)
        .filter(|rest| !rest.ends_with(escape))
}

fn instructions(text: &str, skip: usize, escape: char) -> Result<Vec<Instruction>, Error> {
    for (number, line) in (1..).zip(text.lines()) {
        let limit = if matches!(directive(line, "#"), Some(("check", _))) {
            MAX_CHECK
        } else {
            MAX_LINE
        };
        if line.len() > limit {
            return Err(parse_error(
                number,
                number,
                &format!("dockerfile line greater than max allowed size of {limit}"),
            ));
        }
    }
    let mut lines = (1..).zip(text.lines()).skip(skip);
    let (mut all, mut check, mut comment) = (Vec::new(), "", "");
    while let Some((start, line)) = lines.next() {
        let mut line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            match (directive(line, "#"), line.trim_start_matches('#').trim()) {
                (Some(("check", value)), _) => check = value,
                (_, "") => (check, comment) = ("", ""),
                (_, words) => comment = words,
            }
            continue;
        }
        let (mut joined, mut end, mut empty_continuation) = (String::new(), start, false);
        while let Some(part) = continued(line, escape) {
            joined += part;
            let next = lines.find(|(_, line)| {
                empty_continuation |= line.trim().is_empty();
                line.trim_start().starts_with(|c| c != '#')
            });
            (end, line) = next.unwrap_or((end, ""));
        }
        joined += line;
        let text = joined.trim().to_owned();
        let (flags, body, mut heredocs) =
            arguments::parse(&text, escape).map_err(|why| parse_error(start, end, &why))?;
        for doc in &mut heredocs {
            loop {
                let unended = || {
                    parse_error(
                        start,
                        start,
                        &format!(
                            "unterminated heredoc: end it with a line that has {} and nothing else",
                            doc.name
                        ),
                    )
                };
                (end, line) = lines.next().ok_or_else(unended)?;
                if doc.strip(line) == doc.name {
                    break;
                }
                doc.raw.extend([line, "\n"]);
            }
        }
        if all.len() == MAX_INSTRUCTIONS {
            return Err(parse_error(
                start,
                end,
                &format!("more than {MAX_INSTRUCTIONS} instructions: split the file"),
            ));
        }
        all.push(Instruction {
            lines: Lines { start, end },
            text,
            flags,
            body,
            heredocs,
            check: check.into(),
            comment: comment.into(),
            empty_continuation,
            triggered: false,
        });
        (check, comment) = ("", "");
    }
    Ok(all)
}
