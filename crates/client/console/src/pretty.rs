//! Human-readable output for `inspect --pretty`.

/// A text built line by line, where empty fields are omitted.
#[derive(Debug, Default)]
pub struct Sheet(String);

impl Sheet {
    /// Adds a line.
    pub fn line(&mut self, text: impl AsRef<str>) {
        self.0.push_str(text.as_ref());
        self.0.push('\n');
    }

    /// Adds a line with a heading, unless the value is empty.
    pub fn field(&mut self, heading: &str, value: impl AsRef<str>) {
        if !value.as_ref().is_empty() {
            self.line(format!("{heading}{}", value.as_ref()));
        }
    }

    /// Returns the text without the final line feed.
    pub fn finish(mut self) -> String {
        self.0.pop();
        self.0
    }
}

/// Formats a label as `name=value`, or `name` if the value is empty.
pub fn pair(name: &str, value: &str) -> String {
    if value.is_empty() {
        name.to_owned()
    } else {
        format!("{name}={value}")
    }
}
