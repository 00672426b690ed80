//! Progress that is redrawn in place: ` => CACHED [2/3] RUN make    0.0s`.

use super::step::{State, Step, describe, printable};
use std::time::Duration;

/// The number of output lines shown below a running step.
const WINDOW: usize = 6;
const NORMAL: u8 = 0;
const FAINT: u8 = 2;
const RED: u8 = 31;
const YELLOW: u8 = 33;
const BLUE: u8 = 34;

/// Renders one frame as lines with their colours. Only the final frame, which has a verdict, may be taller than the
/// terminal, because the cursor cannot reach lines that have scrolled away.
pub(super) fn frame(
    steps: &[Step],
    elapsed: Duration,
    verdict: Option<&str>,
    (rows, columns): (usize, usize),
) -> Vec<(u8, String)> {
    let width = columns.saturating_sub(1);
    let timed = |text: String, seconds: f64| {
        let time = format!(" {seconds:.1}s");
        let room = width.saturating_sub(time.len());
        format!("{text:room$.room$}{time}")
    };
    let mut begun: Vec<&Step> = steps.iter().filter(|step| step.seen.is_some()).collect();
    begun.sort_by_key(|step| step.seen);
    let ended = begun
        .iter()
        .filter(|step| step.state != State::Running)
        .count();
    let head = format!(
        "[+] Building {:.1}s ({ended}/{}) {}",
        elapsed.as_secs_f64(),
        steps.len(),
        verdict.unwrap_or_default()
    );
    let mut lines = vec![(NORMAL, head)];
    for step in begun {
        let (colour, mark) = match step.state {
            State::Waiting | State::Running => (NORMAL, ""),
            State::Done => (BLUE, ""),
            State::Cached => (BLUE, "CACHED "),
            State::Canceled => (YELLOW, "CANCELED "),
            State::Failed(_) => (RED, "ERROR "),
        };
        lines.push((
            colour,
            timed(format!(" => {mark}{}", step.name), step.seconds()),
        ));
        for (text, seconds) in step.parts.iter().map(|(part, _)| describe(part)) {
            lines.push((colour, timed(format!(" => => {text}"), seconds)));
        }
        if step.state == State::Running {
            let whole = step
                .tail
                .iter()
                .filter_map(|line| Some(line.split_once(' ')?.1.as_bytes()));
            let partial = step
                .partial
                .rsplit(|byte| *byte == b'\r')
                .find(|line| !line.is_empty());
            let output: Vec<&[u8]> = whole.chain(partial).collect();
            for line in &output[output.len().saturating_sub(WINDOW)..] {
                lines.push((
                    FAINT,
                    format!("{:.width$}", format!(" => => # {}", printable(line))),
                ));
            }
        }
    }
    if verdict.is_none() {
        let height = rows.saturating_sub(1).max(1);
        // Drop finished steps first, then output.
        for dispensable in [BLUE, FAINT] {
            let excess = lines.len().saturating_sub(height);
            lines
                .extract_if(.., |(colour, _)| *colour == dispensable)
                .take(excess)
                .for_each(drop);
        }
        lines.truncate(height);
    }
    lines
}

/// Returns the text that replaces the `drawn` lines above the cursor with a frame. Line wrapping is turned off
/// meanwhile, because wide characters would wrap.
pub(super) fn over(drawn: usize, lines: &[(u8, String)], colours: bool) -> String {
    let mut text = String::from("\x1b[?7l");
    if drawn > 0 {
        text += &format!("\x1b[{drawn}A");
    }
    text.extend(lines.iter().map(|(colour, line)| match colours {
        true => format!("\r\x1b[{colour}m{line}\x1b[0m\x1b[K\n"),
        false => format!("\r{line}\x1b[K\n"),
    }));
    text + "\x1b[J\x1b[?7h"
}
