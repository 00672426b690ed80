//! Runs a page of the reference, whose examples are too many and too small for a test each.
//!
//! The page prepares its examples itself, in comments that readers do not see. They run in the page's order:
//!
//! | Comment | What it does |
//! |---|---|
//! | `<!-- test hosts MANAGERS WORKERS [FLAG...] -->` | Replaces the hosts by a new swarm, whose daemons get these flags. |
//! | `<!-- test alone HOSTS [FLAG...] -->` | The same, without a swarm. The hosts are `m1`, `m2` and so on. |
//! | `<!-- test run [HOST$] SCRIPT -->` | Runs a script of any number of lines, which must succeed. |
//! | `<!-- test until [HOST$] SCRIPT -->` | Repeats a script until it succeeds. |
//! | `<!-- test value TEXT [HOST$] SCRIPT -->` | From now on, the script's output stands in for this text, such as an ID. |
//! | `<!-- test crash HOST -->` | Cuts its power. `shutdown`, `start`, `cut` and `heal` also take a host. |

use anyhow::{Context, Result, bail, ensure};
use test_support::DEADLINE;

use super::{Page, Reader, examples};
use crate::hosts::{Cluster, eventually};

const COMMENT: &str = "<!-- test ";

#[derive(Debug, PartialEq)]
enum Step<'a> {
    Comment { verb: &'a str, rest: &'a str },
    Block { language: &'a str, content: &'a str },
}

fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim())
}

fn steps(page: &str) -> Result<Vec<Step<'_>>> {
    let mut steps = Vec::new();
    for (number, part) in page.split("```").enumerate() {
        if number % 2 == 1 {
            let (language, content) = part.split_once('\n').unwrap_or_default();
            steps.push(Step::Block { language, content });
            continue;
        }
        for comment in part.split(COMMENT).skip(1) {
            let (comment, _) = comment.split_once("-->").context("a comment has no end")?;
            let (verb, rest) = first_word(comment);
            steps.push(Step::Comment { verb, rest });
        }
    }
    Ok(steps)
}

fn needs_new_hosts(step: &Step<'_>) -> bool {
    matches!(step, Step::Comment { verb, .. } if ["hosts", "alone"].contains(verb))
}

fn start_hosts(step: &Step<'_>) -> Result<Cluster> {
    let Step::Comment { verb, rest } = *step else {
        bail!("{step:?} names no hosts");
    };
    let words = Vec::from_iter(rest.split_whitespace());
    let (hosts, flags) = match (verb, &words[..]) {
        ("hosts", [managers, workers, flags @ ..]) => (
            Cluster::builder()
                .managers(managers.parse()?)
                .workers(workers.parse()?),
            flags,
        ),
        ("alone", [hosts, flags @ ..]) => (
            Cluster::builder().managers(hosts.parse()?).without_swarm(),
            flags,
        ),
        _ => bail!("{verb} {rest}: give the number of hosts"),
    };
    hosts.daemon_args(flags).start()
}

impl Reader<'_> {
    fn runs(&self, script: &str) -> Result<String> {
        let (word, rest) = first_word(script);
        let (host, script) = match word.strip_suffix('$') {
            Some(host) => (host, rest),
            None => (self.host.as_str(), script),
        };
        let (status, printed) = self.try_on(host, script)?;
        ensure!(status.success(), "{host}$ {script}\n{printed}");
        Ok(printed)
    }

    fn obeys(&mut self, verb: &str, rest: &str) -> Result<()> {
        match verb {
            "run" => self.runs(rest).map(drop),
            "until" => eventually(rest, DEADLINE, || self.runs(rest)).map(drop),
            "value" => {
                let (shown, script) = first_word(rest);
                let real = self.runs(script)?;
                ensure!(!real.trim().is_empty(), "{script} has printed nothing");
                self.stand_in(shown, real.trim());
                Ok(())
            }
            "crash" => self.cluster.host(rest).crash(),
            "shutdown" => self.cluster.host(rest).shut_down(),
            "start" => self.cluster.host(rest).start(),
            "cut" => self.cluster.host(rest).cut(),
            "heal" => self.cluster.host(rest).heal(),
            _ => bail!("{COMMENT}{verb} is unknown"),
        }
    }

    fn takes(&mut self, step: &Step<'_>) -> Result<()> {
        match *step {
            Step::Comment { verb, rest } => self.obeys(verb, rest),
            Step::Block {
                language: "console",
                content,
            } => examples(&format!("```console\n{content}```"))?
                .iter()
                .try_for_each(|example| self.types(example).map(drop)),
            Step::Block { language, content } => self.saves(language, content),
        }
    }
}

/// Runs and checks all examples of the page with this path in the repository.
pub fn run_page(path: &str) -> Result<()> {
    let page = Page::read(path)?;
    let steps = steps(&page.text)?;
    for part in steps.chunk_by(|_, next| !needs_new_hosts(next)) {
        if !needs_new_hosts(&part[0]) {
            let is_example = |step: &Step<'_>| !matches!(step, Step::Block { language, .. } if *language != "console");
            ensure!(
                !part.iter().any(is_example),
                "{path} needs `{COMMENT}hosts 1 0 -->` before its first example"
            );
            continue;
        }
        let cluster = start_hosts(&part[0])?;
        let mut reader = Reader::new(&cluster)?;
        for step in &part[1..] {
            reader.takes(step).with_context(|| format!("in {path}"))?;
        }
        cluster.take_down()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_blocks_keep_their_order() {
        let page = "<!-- test hosts 1 2 -->\n<!-- other -->\n```console\n$ echo '<!-- test no -->'\n```\n<!-- test run\na --b\nc\n-->";
        let expected = [
            Step::Comment {
                verb: "hosts",
                rest: "1 2",
            },
            Step::Block {
                language: "console",
                content: "$ echo '<!-- test no -->'\n",
            },
            Step::Comment {
                verb: "run",
                rest: "a --b\nc",
            },
        ];
        assert_eq!(steps(page).unwrap(), expected);
        assert!(steps("<!-- test run true").is_err());
    }
}
