//! The headers and the body of a message in each format. The only text of a user in a header is the swarm's name.

use super::{MAX_TEXT_BYTES, shortened};
use model::notify::{Format, Message, Notice, ReleaseNotice};
use model::volume::backup::BACKUP_LABEL;
use model::volume::claim::CLAIM_LABEL;
use model::volume::standby::STANDBY_LABEL;
use notation::text::printable;
use notation::time::format_nanos;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The bytes of the problems in a chat message. With the rest, they fit Discord's 2,000 characters; Slack, Mattermost
/// and ntfy (4,096 bytes) take more.
const MAX_LINES_BYTES: usize = 1700;
/// A zero-width space, which ends a mention or a link without being seen.
const BREAK: char = '\u{200b}';
/// The words with dots that remedies ask to put into a stack file. None ends in a top-level domain.
const OWN_WORDS: [&str; 4] = [BACKUP_LABEL, CLAIM_LABEL, STANDBY_LABEL, "{{.Task.Slot}}"];

/// A POST request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rendered {
    /// Its headers, without the signature.
    pub headers: Vec<(&'static str, String)>,
    /// Its body.
    pub body: String,
}

/// The swarm that sends a message.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    id: String,
    name: Option<String>,
}

impl Origin {
    /// Ignores a name that a header cannot take, because other clients can write any label.
    pub fn new(id: String, labels: &model::Labels) -> Origin {
        let name = labels
            .get(notation::release::SWARM_NAME_LABEL)
            .filter(|it| !it.is_empty());
        Origin {
            id,
            name: name.and_then(|it| notation::release::swarm_name(it).ok()),
        }
    }
}

/// Renders a message. A ping has nothing to render.
pub fn render(format: Format, swarm: &Origin, message: &Message) -> Option<Rendered> {
    let mut headers = vec![("content-type", "application/json".to_owned())];
    let body = match format {
        Format::Ping => return None,
        Format::Json if !message.releases.is_empty() => json!({
            "type": "releases",
            "timestamp": format_nanos(message.at.0),
            "data": {"swarm": swarm.id, "name": swarm.name, "releases": releases(&message.releases)},
        })
        .to_string(),
        Format::Json => json!({
            "type": if is_test(message) { "test" } else { "problems" },
            "timestamp": format_nanos(message.at.0),
            "data": {
                "swarm": swarm.id,
                "name": swarm.name,
                "begun": objects(&message.begun),
                "ended": objects(&message.ended),
                "open": message.open,
            },
        })
        .to_string(),
        // Mattermost and Discord ignore `mrkdwn: false`, but all three leave a code block unformatted.
        Format::Slack => {
            let lines = lines(message, in_code_block);
            let text = format!("{}\n```\n{lines}\n```", title(swarm, message));
            json!({"text": text, "unfurl_links": false, "unfurl_media": false}).to_string()
        }
        Format::Ntfy => {
            let (priority, tag) = match message.begun.is_empty() {
                true if !message.releases.is_empty() => ("default", "package"),
                true => ("default", "white_check_mark"),
                false => ("high", "warning"),
            };
            headers = vec![
                ("content-type", "text/plain; charset=utf-8".into()),
                ("x-title", title(swarm, message)),
                ("x-priority", priority.into()),
                ("x-tags", tag.into()),
            ];
            lines(message, str::to_owned)
        }
    };
    Some(Rendered { headers, body })
}

fn is_test(message: &Message) -> bool {
    message.begun.is_empty() && message.ended.is_empty() && message.releases.is_empty()
}

fn objects(notices: &[Notice]) -> Vec<Value> {
    let object = |it: &Notice| {
        let since = format_nanos(it.since.0);
        json!({"id": it.id, "kind": it.kind, "severity": it.severity, "text": it.text, "remedy": it.remedy, "since": since})
    };
    notices.iter().map(object).collect()
}

fn releases(all: &[ReleaseNotice]) -> Vec<Value> {
    let object = |it: &ReleaseNotice| {
        json!({
            "stack": it.stack, "revision": it.revision, "outcome": it.outcome, "text": it.text,
            "commit": it.source.commit, "dirty": it.source.is_dirty, "message": it.source.message,
        })
    };
    all.iter().map(object).collect()
}

fn title(swarm: &Origin, message: &Message) -> String {
    let (begun, ended, open) = (message.begun.len(), message.ended.len(), message.open);
    let swarm = swarm
        .name
        .clone()
        .unwrap_or_else(|| format!("{:.12}", swarm.id));
    match is_test(message) {
        false if !message.releases.is_empty() => format!("Releases of Starling swarm {swarm}"),
        true => format!("Test from Starling swarm {swarm}"),
        false => {
            format!("Problems of Starling swarm {swarm}: {begun} new, {ended} ended, {open} open")
        }
    }
}

/// One line for each problem that fits, and one for each remedy that fits then.
fn lines(message: &Message, escape: fn(&str) -> String) -> String {
    if is_test(message) {
        return "This receiver works.".into();
    }
    // The kinds take turns, so that many problems of one do not displace the others.
    let mut counts = BTreeMap::new();
    let mut begun = Vec::from_iter(message.begun.iter().map(|it| {
        let turn = counts.entry(&it.kind).or_insert(0_usize);
        *turn += 1;
        (*turn, it)
    }));
    begun.sort_by_key(|(turn, _)| *turn);
    let begun = begun.into_iter().map(|(_, it)| (it.severity.as_str(), it));
    let (mut lines, mut bytes) = (Vec::<(String, &str)>::new(), 0);
    let problems = begun.chain(message.ended.iter().map(|it| ("ended", it)));
    let problems = problems.map(|(word, it)| (word, &it.text, it.remedy.as_str()));
    let releases = message.releases.iter().map(|it| ("release", &it.text, ""));
    let rest = if message.releases.is_empty() {
        "swarm doctor"
    } else {
        "stack history STACK"
    };
    for (word, text, remedy) in problems.chain(releases) {
        let text = shortened(escape(&inert(text, false)), 2 * MAX_TEXT_BYTES);
        let line = format!("{}: {text}", word.to_uppercase());
        bytes += line.len() + 1;
        if bytes > MAX_LINES_BYTES {
            lines.push((format!("There are more: run 'starling {rest}'."), ""));
            break;
        }
        lines.push((line, remedy));
    }
    for (line, remedy) in lines.iter_mut().filter(|it| !it.1.is_empty()) {
        let remedy = format!("\n  Remedy: {}", escape(&inert(remedy, true)));
        if bytes + remedy.len() <= MAX_LINES_BYTES {
            bytes += remedy.len();
            line.push_str(&remedy);
        }
    }
    Vec::from_iter(lines.into_iter().map(|it| it.0)).join("\n")
}

/// Makes one line in which no client finds a mention, a URL or a domain, and which keeps its direction.
///
/// A remedy, and a quoted command in any text, must work when it is pasted. There a backslash ends the link, because a
/// shell removes it.
fn inert(text: &str, is_remedy: bool) -> String {
    let (mut line, mut previous) = (String::new(), ' ');
    let (text, mut in_command, mut own_until) = (printable(text), false, 0);
    for (at, letter) in text.char_indices() {
        let rest = &text[at + letter.len_utf8()..];
        if matches!(letter, '\'' | '`') {
            in_command = rest.starts_with("starling ");
        }
        let is_here = |word: &&str| {
            let after = text[at..].strip_prefix(*word);
            after.is_some_and(|it| !it.starts_with(char::is_alphanumeric))
        };
        own_until = (OWN_WORDS.into_iter().find(is_here)).map_or(own_until, |it| at + it.len());
        let is_pasted = is_remedy || in_command;
        let is_domain = letter == '.' && rest.starts_with(char::is_alphabetic) && at >= own_until;
        if previous == '@' || (previous == ':' && letter == '/') || (is_domain && is_pasted) {
            line.push(if is_pasted { '\\' } else { BREAK });
        }
        line.push(match letter {
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => '?',
            _ => letter,
        });
        if is_domain && !is_pasted {
            line.push(BREAK);
        }
        previous = letter;
    }
    line
}

/// Slack reads `<…>` even in a code block. Mattermost would show entities there, so similar characters replace them.
fn in_code_block(text: &str) -> String {
    let text = text.replace('<', "‹").replace('>', "›");
    text.replace('&', "&amp;").replace('`', "'")
}
