//! Reads a refusal as its user does: an indented line for each loss, and below it one for each remedy, with commands in backticks.

use anyhow::{Context, Result, ensure};

const HEADING_END: &str = "and nothing was changed:";
const PROGRAMS: [&str; 4] = ["starling ", "git ", "tar ", "unset "];

/// One way on from one loss.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Way {
    /// To run in this order, before the next deploy.
    pub(super) commands: Vec<String>,
    /// To add to the next deploy.
    pub(super) options: Vec<String>,
    /// To run once a deploy has succeeded.
    pub(super) afterwards: Option<String>,
}

impl Way {
    fn parse(text: &str) -> Option<Way> {
        let quoted = || text.split('`').skip(1).step_by(2).map(String::from);
        let is_command = |it: &String| PROGRAMS.iter().any(|program| it.starts_with(program));
        let way = Way {
            commands: quoted().filter(is_command).collect(),
            options: quoted().filter(|it| it.starts_with('-')).collect(),
            afterwards: (text.split_once("after the deploy '"))
                .and_then(|it| Some(it.1.split_once('\'')?.0.into())),
        };
        (!way.commands.is_empty() || !way.options.is_empty()).then_some(way)
    }

    pub(super) fn has(&self, option: &str) -> bool {
        self.options.iter().any(|it| it.starts_with(option))
    }

    /// Whether the user gives something up by it. After commands that carry the data over, an option only confirms that.
    pub(super) fn loses(&self) -> bool {
        self.commands.is_empty() && (self.has("--accept") || self.has("--empty"))
    }
}

/// The ways on from each loss.
pub(super) fn ways(printed: &str) -> Result<Vec<Vec<Way>>> {
    let Some((_, list)) = printed.split_once(HEADING_END) else {
        // The leader's refusal is one line.
        let way = printed.lines().last().and_then(Way::parse);
        return Ok(vec![vec![way.context("it lists no losses")?]]);
    };
    let lines = list.lines().skip(1).take_while(|it| it.starts_with("  "));
    let lines = Vec::from_iter(lines);
    let losses = lines
        .chunk_by(|_, next| next.starts_with("    "))
        .map(|lines| {
            let remedies = match lines {
                // What keeps a stack from being protected has its remedies on the same line.
                [only] => Vec::from_iter(only.split("; or ")),
                _ => lines[1..].to_vec(),
            };
            let ways = Vec::from_iter(remedies.into_iter().filter_map(Way::parse));
            ensure!(!ways.is_empty(), "this has no remedy: {lines:?}");
            Ok(ways)
        });
    let losses: Vec<_> = losses.collect::<Result<_>>()?;
    ensure!(!losses.is_empty(), "it lists no losses");
    Ok(losses)
}
