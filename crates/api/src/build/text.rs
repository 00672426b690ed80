//! Build output in the format of Docker's classic builder, which clients parse.

use crate::routes::images::progress::step;
use api_types::image::ProgressMessage;
use build_server::warning_line;
use builder::{Error, ErrorKind, Event, Exported};
use serde_json::json;

/// Turns the events of one build into lines.
#[derive(Default)]
pub(super) struct Text {
    /// For stdout and stderr: the first bytes of a character whose remaining bytes have not arrived yet.
    halves: [Vec<u8>; 2],
    /// Whether the current instruction may be reported as cached. `FROM` never is.
    may_be_cached: bool,
}

impl Text {
    pub(super) fn line(&mut self, event: Event) -> Option<ProgressMessage> {
        let text = match event {
            Event::Instruction {
                number,
                total,
                text,
            } => {
                self.may_be_cached = !text
                    .get(..4)
                    .is_some_and(|word| word.eq_ignore_ascii_case("FROM"));
                format!("Step {number}/{total} : {text}\n")
            }
            Event::Reached { state } => format!(" ---> {state}\n"),
            Event::Finished { cached: true, .. } if self.may_be_cached => {
                self.may_be_cached = false;
                " ---> Using cache\n".to_owned()
            }
            Event::Transfer { message, .. } => return Some(step(message)),
            Event::Log { stderr, data, .. } => {
                match whole_characters(&mut self.halves[usize::from(stderr)], &data) {
                    text if text.is_empty() => return None,
                    text if stderr => format!("\x1b[91m{text}\x1b[0m"),
                    text => text,
                }
            }
            Event::Warning { warning, .. } => format!("[Warning] {}\n", warning_line(&warning)),
            Event::Started { .. } | Event::Finished { .. } | Event::Status { .. } => return None,
        };
        Some(ProgressMessage::text(text))
    }
}

fn whole_characters(half: &mut Vec<u8>, data: &[u8]) -> String {
    let mut bytes = std::mem::take(half);
    bytes.extend_from_slice(data);
    let tail = bytes
        .utf8_chunks()
        .last()
        .map_or(0, |chunk| chunk.invalid().len());
    *half = bytes.split_off(bytes.len() - tail);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The final lines of a successful build.
pub(super) fn success(exported: &Exported, unused_args: &[String]) -> Vec<ProgressMessage> {
    let mut lines = Vec::new();
    if !unused_args.is_empty() {
        let names = unused_args.join(" ");
        lines.push(ProgressMessage::text(format!(
            "[Warning] One or more build-args [{names}] were not consumed\n"
        )));
    }
    if let Some(id) = &exported.image {
        lines.push(ProgressMessage {
            aux: Some(json!({ "ID": id.as_str() })),
            ..Default::default()
        });
        lines.push(ProgressMessage::text(format!(
            "Successfully built {}\n",
            id.0.short()
        )));
    }
    let tagged = exported.tagged.iter();
    lines.extend(
        tagged.map(|name| {
            ProgressMessage::text(format!("Successfully tagged {}\n", name.familiar()))
        }),
    );
    lines
}

/// Rewords an error for the classic builder. The builder uses BuildKit's wording, whose clients show the line
/// themselves.
pub(super) fn reworded(mut error: Error) -> Error {
    if let ErrorKind::Exited { command, code } = &error.kind {
        // The lines after the first name the cause.
        let cause = error
            .message
            .find('\n')
            .map_or("", |at| &error.message[at..]);
        error.message = format!("The command '{command}' returned a non-zero code: {code}{cause}");
    } else if let Some(path) = error.missing_path.as_ref().filter(|_| error.is_in_context) {
        // Escaped, but without the quotes and the leading slash.
        let quoted = format!("{path:?}");
        let path = &quoted[2..quoted.len() - 1];
        error.message = format!(
            "COPY failed: file not found in build context or excluded by .dockerignore: stat {path}: file does not exist"
        );
    } else if let Some(at) = &error.location
        && !error.message.contains(&format!("line {}", at.first))
    {
        error.message += &format!(" (line {})", at.first);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_split_across_chunks_is_preserved() {
        let mut half = Vec::new();
        assert_eq!(whole_characters(&mut half, b"a\xe2\x82"), "a");
        assert_eq!(whole_characters(&mut half, b"\xac \xff\n"), "€ \u{fffd}\n");
        assert!(half.is_empty());
    }

    #[test]
    fn a_file_that_the_context_lacks_gets_the_classic_wording() {
        let missing = |is_in_context| Error {
            missing_path: Some("/a/b".into()),
            is_in_context,
            ..Error::not_found("gone")
        };
        let message = reworded(missing(true)).message;
        assert!(
            message.ends_with("stat a/b: file does not exist"),
            "{message}"
        );
        assert_eq!(reworded(missing(false)).message, "gone");
    }
}
