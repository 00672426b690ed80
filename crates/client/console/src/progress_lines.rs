//! Progress lines that are redrawn in place on a terminal. Without a terminal, each text of a line is printed once.

use crate::Console;
use client::Result;
use std::collections::BTreeSet;

/// Longer lines would wrap on a narrow terminal and break the redraw.
const MAX_WIDTH: usize = 79;

/// A set of progress lines, each prefixed with an ID.
#[derive(Debug, Default)]
pub struct ProgressLines {
    lines: Vec<(String, String)>,
    /// The number of lines drawn above the cursor.
    drawn: usize,
    /// The lines that were printed, without their measures. Only used without a terminal.
    printed: BTreeSet<(String, String)>,
}

impl ProgressLines {
    /// Sets the text of the line `id`. A new line is added at the bottom.
    pub fn set(&mut self, console: &mut Console, id: &str, text: &str) -> Result<()> {
        match self.lines.iter_mut().find(|(there, _)| there == id) {
            Some((_, old)) if old == text => return Ok(()),
            Some((_, old)) => text.clone_into(old),
            None => self.lines.push((id.to_owned(), text.to_owned())),
        }
        if console.redraws {
            return self.draw(console);
        }
        // Blank lines are only placeholders on a terminal.
        if text.trim().is_empty() || !self.printed.insert((id.to_owned(), without_measures(text))) {
            Ok(())
        } else {
            console.line(joined(id, text))
        }
    }

    /// Erases the lines from a terminal.
    pub fn clear(&mut self, console: &mut Console) -> Result<()> {
        self.lines.clear();
        match std::mem::take(&mut self.drawn) {
            0 => Ok(()),
            drawn => console.write(format!("\x1b[{drawn}A\r\x1b[J").as_bytes()),
        }
    }

    fn draw(&mut self, console: &mut Console) -> Result<()> {
        let mut frame = if self.drawn > 0 {
            format!("\x1b[{}A", self.drawn)
        } else {
            String::new()
        };
        for (id, text) in &self.lines {
            let line: String = joined(id, text).chars().take(MAX_WIDTH).collect();
            frame.push_str(&format!("\r\x1b[2K{line}\n"));
        }
        self.drawn = self.lines.len();
        console.write(frame.as_bytes())
    }
}

/// Removes durations, sizes and shares, such as `1m30s`, `5 seconds`, `1.5MB` and `20%`, from the text.
fn without_measures(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    let is_time = |index: usize| {
        let word = words[index].trim_matches(['(', ')', ',', ';', ':', '.']);
        let is_number = word.starts_with(|c: char| c.is_ascii_digit());
        let is_duration = word.ends_with(['h', 'm', 's'])
            && word
                .chars()
                .all(|c| c.is_ascii_digit() || "hms.".contains(c));
        let counts_seconds = words
            .get(index + 1)
            .is_some_and(|next| next.starts_with("second"));
        is_number && (is_duration || counts_seconds || word.ends_with(['B', '%']))
    };
    let kept = (0..words.len()).filter(|index| !is_time(*index));
    kept.map(|index| words[index]).collect::<Vec<_>>().join(" ")
}

fn joined(id: &str, text: &str) -> String {
    let text = notation::text::printable(&text.replace('\r', " "));
    if id.is_empty() {
        text
    } else {
        format!("{id}: {}", text.trim_end())
    }
}

/// Renders a progress bar of `width` characters.
pub fn bar(current: u64, total: u64, width: usize) -> String {
    let filled = if total == 0 {
        0
    } else {
        (current.min(total) as usize * width) / total as usize
    };
    let head = usize::from(filled < width);
    format!(
        "[{}{}{}]",
        "=".repeat(filled),
        ">".repeat(head),
        " ".repeat(width - filled - head)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use test_support::Output;

    fn play(redraws: bool) -> String {
        let out = Output::default();
        let mut console = Console::new(out.clone(), io::sink());
        console.redraws = redraws;
        let mut progress_lines = ProgressLines::default();
        for (id, text) in [
            ("all", "0 of 2"),
            ("1/2", " "),
            ("all", "0 of 2"),
            ("1/2", "running"),
            ("all", "1 of 2"),
        ] {
            progress_lines.set(&mut console, id, text).unwrap();
        }
        out.text()
    }

    #[test]
    fn without_a_terminal_only_changes_are_written() {
        assert_eq!(play(false), "all: 0 of 2\n1/2: running\nall: 1 of 2\n");
    }

    #[test]
    fn a_crash_loop_is_a_few_lines_without_a_terminal() {
        let out = Output::default();
        let mut console = Console::new(out.clone(), io::sink());
        let mut progress_lines = ProgressLines::default();
        for _ in 0..3 {
            for text in [
                "starting",
                "exit (3), restart in 2s",
                "exit (3), restart in 1s",
            ] {
                progress_lines.set(&mut console, "1/1", text).unwrap();
            }
        }
        assert_eq!(out.text(), "1/1: starting\n1/1: exit (3), restart in 2s\n");
        assert_eq!(
            without_measures("Waiting 5 seconds (1m30s) 1 of 3 1.5MB 20%"),
            "Waiting seconds 1 of 3"
        );
    }

    #[test]
    fn a_terminal_is_redrawn() {
        let frame = play(true);
        assert!(
            frame.ends_with("\x1b[2A\r\x1b[2Kall: 1 of 2\n\r\x1b[2K1/2: running\n"),
            "{frame:?}"
        );
        assert_eq!(frame.matches("\x1b[2A").count(), 2);
    }

    #[test]
    fn bars() {
        assert_eq!(
            (bar(0, 9, 6), bar(3, 9, 6), bar(9, 9, 6), bar(1, 0, 2)),
            (
                "[>     ]".into(),
                "[==>   ]".into(),
                "[======]".into(),
                "[> ]".into()
            )
        );
    }
}
