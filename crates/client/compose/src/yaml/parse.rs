//! Parses text into trees, handling anchors, `<<`, tags and duplicate keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, StrInput};

use super::{Node, SourceLocation, Tag, Value};
use crate::Error;

/// The nesting limit, needed because all tree operations are recursive. The Compose format uses nine levels.
const MAX_DEPTH: usize = 64;
/// The bytes that anchors and aliases may copy in one file. Ten lines of them can expand to terabytes.
const MAX_COPIED: usize = 64 << 20;
/// How many times a file may be parsed again with some lines indented further.
const MAX_SHIFTS: usize = 500;
/// The spaces added to such a line: more than the usual indentation of any Compose key.
const SHIFT: usize = 32;

enum Failure {
    Syntax(ScanError),
    Meaning(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Meaning(error)
    }
}

/// The documents of a file.
pub(crate) fn parse(file: &str, text: &str) -> Result<Vec<Node>, Error> {
    let file: Arc<str> = file.into();
    let mut text = text.replace("\r\n", "\n").replace('\r', "\n");
    let (mut shifts, mut open_quote) = (0, None);
    loop {
        let parser = Parser::new_from_str(&text);
        let reader = Reader {
            parser,
            file: file.clone(),
            anchors: BTreeMap::new(),
            copied: 0,
        };
        let error = match reader.documents() {
            Ok(documents) => return Ok(documents),
            Err(Failure::Meaning(error)) => return Err(error),
            Err(Failure::Syntax(error)) => error,
        };
        let line = error.marker().line();
        if let Some(shifted) = shift(&text, &error).filter(|_| shifts < MAX_SHIFTS) {
            (text, shifts) = (shifted, shifts + 1);
            open_quote = error.info().contains("quoted").then_some(line);
            continue;
        }
        let is_tabbed = |line: &str| line.trim_start_matches(' ').starts_with('\t');
        let tabbed = (1..)
            .zip(text.lines())
            .skip(line.saturating_sub(1))
            .take(2)
            .find(|it| is_tabbed(it.1));
        // The parser may fail only on the following line.
        let mut near = (1..).zip(text.lines()).skip(line.saturating_sub(2)).take(2);
        let pasted = near.find(|it: &(usize, &str)| it.1.contains('\u{a0}'));
        let (line, mut why) = match (tabbed, open_quote) {
            (Some((line, _)), _) => (line, "a tab cannot indent in YAML: use spaces".to_owned()),
            (_, Some(quote)) => (
                line,
                format!(
                    "invalid YAML: {}; is the quote of line {quote} closed?",
                    error.info()
                ),
            ),
            _ => (line, format!("invalid YAML: {}", error.info())),
        };
        if let Some((line, _)) = pasted {
            why += &format!("; line {line} has a no-break space: type a plain one");
        }
        return Err(SourceLocation { file, line }.error(why));
    }
}

/// Docker's parser accepts any indentation of lines within brackets or quotes, and files rely on that. Leading spaces
/// on such lines are insignificant, so this adds the ones that the standard requires.
fn shift(text: &str, error: &ScanError) -> Option<String> {
    let at = error.marker().line().checked_sub(1)?;
    let lines = || text.split_inclusive('\n');
    let moved = match error.info() {
        "invalid indentation" | "invalid indentation in flow construct" => at..=at,
        "invalid indentation in quoted scalar" => {
            let mut rest = lines()
                .skip(at)
                .flat_map(str::chars)
                .skip(error.marker().col())
                .peekable();
            let (quote, mut last) = (rest.next()?, at);
            loop {
                match rest.next()? {
                    '\n' => last += 1,
                    '\\' if quote == '"' => drop(rest.next_if(|c| *c != '\n')),
                    '\'' if quote == '\'' && rest.next_if_eq(&'\'').is_some() => {}
                    c if c == quote => break at + 1..=last,
                    _ => {}
                }
            }
        }
        _ => return None,
    };
    let blanks = " ".repeat(SHIFT);
    let before = |at| {
        if moved.contains(&at) {
            blanks.as_str()
        } else {
            ""
        }
    };
    let shifted: String = lines()
        .enumerate()
        .flat_map(|(at, line)| [before(at), line])
        .collect();
    (shifted != text).then_some(shifted)
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    file: Arc<str>,
    anchors: BTreeMap<usize, Node>,
    copied: usize,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<(Event<'a>, SourceLocation), Failure> {
        let next = self
            .parser
            .next_event()
            .transpose()
            .map_err(Failure::Syntax)?;
        let (event, line) = next.map_or((Event::StreamEnd, 0), |(event, span)| {
            (event, span.start.line())
        });
        Ok((
            event,
            SourceLocation {
                file: self.file.clone(),
                line,
            },
        ))
    }

    fn documents(mut self) -> Result<Vec<Node>, Failure> {
        let mut documents = Vec::new();
        loop {
            match self.next()?.0 {
                Event::StreamEnd => return Ok(documents),
                Event::DocumentStart(_) => {
                    documents.extend(self.node(0)?.filter(|it| !it.is_null()))
                }
                _ => {}
            }
        }
    }

    /// Reads the next node. Returns `None` at the end of a list or a map.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, Failure> {
        let (event, location) = self.next()?;
        check_depth(depth, &location)?;
        let (value, anchor, tag) = match event {
            Event::Alias(anchor) => {
                let node = self
                    .anchors
                    .get(&anchor)
                    .ok_or_else(|| location.error("an anchor contains itself"))?;
                account_for_copy(node, depth, &mut self.copied, &location)?;
                return Ok(Some(Node {
                    has_anchor: false,
                    ..node.clone()
                }));
            }
            Event::Scalar(text, style, anchor, tag) => {
                let is_text = style != ScalarStyle::Plain
                    || tag.as_ref().is_some_and(|it| it.suffix == "str");
                let value = match &*text {
                    _ if is_text => Value::text(text),
                    "" | "~" | "null" | "Null" | "NULL" => Value::Null,
                    "True" | "TRUE" => Value::bare(true),
                    "False" | "FALSE" => Value::bare(false),
                    _ => Value::Bare(text.into()),
                };
                (value, anchor, tag)
            }
            Event::SequenceStart(anchor, tag) => {
                let mut items = Vec::new();
                while let Some(item) = self.node(depth + 1)? {
                    items.push(item);
                }
                (Value::List(items), anchor, tag)
            }
            Event::MappingStart(anchor, tag) => (self.map(depth + 1)?, anchor, tag),
            _ => return Ok(None),
        };
        let tag = match tag
            .as_ref()
            .map(|it| (it.is_yaml_core_schema(), it.suffix.as_str()))
        {
            None
            | Some((true, "str" | "int" | "float" | "bool" | "null" | "seq" | "map" | "merge")) => {
                Tag::Merge
            }
            Some((false, "reset")) => Tag::Reset,
            Some((false, "override")) => Tag::Override,
            Some(_) => {
                let why = "unknown tag: only !reset and !override are supported, and a string that starts with ! needs quotes";
                return Err(location.error(why).into());
            }
        };
        let node = Node {
            value,
            location,
            tag,
            has_anchor: anchor != 0,
        };
        if anchor != 0 {
            account_for_copy(&node, depth, &mut self.copied, &node.location)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn map(&mut self, depth: usize) -> Result<Value, Failure> {
        let (mut entries, mut lines, mut merged) = (Vec::new(), BTreeMap::new(), Vec::new());
        while let Some(Node {
            value: key,
            location,
            ..
        }) = self.node(depth)?
        {
            let node = Node {
                location,
                ..self.node(depth)?.unwrap_or_default()
            };
            match key {
                Value::Bare(key) if key == "<<" => match node.value {
                    Value::List(maps) => merged.extend(maps),
                    _ => merged.push(node),
                },
                Value::Bare(key) | Value::Text(key) => {
                    if let Some(line) = lines.insert(key.clone(), node.location.line) {
                        return Err(node
                            .location
                            .error(format!(
                                "mapping key {key:?} already defined at line {line}"
                            ))
                            .into());
                    }
                    entries.push((key, node));
                }
                _ => {
                    return Err(node
                        .location
                        .error("a key must be a string; a value that begins with {{ needs quotes")
                        .into());
                }
            }
        }
        for map in merged {
            let Value::Map(more) = map.value else {
                return Err(map
                    .location
                    .error("<< takes a mapping or a list of mappings")
                    .into());
            };
            entries.extend(
                more.into_iter()
                    .filter(|(key, it)| lines.insert(key.clone(), it.location.line).is_none()),
            );
        }
        Ok(Value::Map(entries))
    }
}

fn check_depth(depth: usize, location: &SourceLocation) -> Result<(), Error> {
    match depth > MAX_DEPTH {
        true => Err(location.error(format!("nested deeper than {MAX_DEPTH} levels"))),
        false => Ok(()),
    }
}

/// Adds the size of a copy of `node` at `depth` to `copied`, and checks the limits.
fn account_for_copy(
    node: &Node,
    depth: usize,
    copied: &mut usize,
    location: &SourceLocation,
) -> Result<(), Error> {
    check_depth(depth, location)?;
    let keys: usize = node.entries().iter().map(|it| it.0.len()).sum();
    *copied += size_of::<(String, Node)>() + keys + node.text().map_or(0, str::len);
    if *copied > MAX_COPIED {
        return Err(location.error(format!(
            "aliases make the file larger than {} MiB",
            MAX_COPIED >> 20
        )));
    }
    let mut children = node
        .items()
        .iter()
        .chain(node.entries().iter().map(|it| &it.1));
    children.try_for_each(|child| account_for_copy(child, depth + 1, copied, location))
}
