//! Prints a parsed file, with one instruction per line and no comments.

use std::fmt;

use super::lines::continued;
use super::{Body, Command, Dockerfile, Instruction};

impl fmt::Display for Dockerfile {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let escape = (self.escape != '\\').then(|| self.escape.to_string());
        for (key, value) in [
            ("syntax", &self.syntax),
            ("escape", &escape),
            ("check", &self.check),
        ] {
            if let Some(value) = value {
                writeln!(f, "# {key}={value}")?;
            }
        }
        for instruction in &self.instructions {
            if !instruction.check.is_empty() {
                writeln!(f, "\n# check={}", instruction.check)?;
            }
            writeln!(
                f,
                "{}",
                instruction.with_heredocs(&line(instruction, self.escape))
            )?;
        }
        Ok(())
    }
}

fn line(instruction: &Instruction, escape: char) -> String {
    let mut out = instruction.keyword().to_ascii_uppercase();
    for (name, value) in &instruction.flags.0 {
        if value.contains(char::is_whitespace) || value.contains(['"', '\'', escape]) {
            out += &format!(" --{name}='{}'", value.replace('\'', r#"'"'"'"#));
        } else {
            out += &format!(" --{name}={value}");
        }
    }
    let arguments = arguments(instruction);
    out.extend([
        if arguments.starts_with("--") {
            " -- "
        } else {
            " "
        },
        &arguments,
    ]);
    // A no-break space is trimmed when the line is parsed, but prevents a line continuation.
    if continued(&out, escape).is_some() {
        out.push('\u{a0}');
    }
    out
}

fn arguments(instruction: &Instruction) -> String {
    let json = |words: &[String]| serde_json::Value::from(words).to_string();
    let command = |command: &Command| match command {
        Command::Shell(text) => text.clone(),
        Command::Exec(words) => json(words),
    };
    match &instruction.body {
        Body::From(header) => match &header.alias {
            Some((word, name)) => format!("{} {word} {name}", header.image),
            None => header.image.clone(),
        },
        Body::Run(it) | Body::Cmd(it) | Body::Entrypoint(it) => command(it),
        Body::Copy { sources, dest, .. } if instruction.heredocs.is_empty() => {
            json(&[sources, std::slice::from_ref(dest)].concat())
        }
        Body::Copy { sources, dest, .. } => format!("{} {dest}", sources.join(" ")),
        Body::Arg(args) => {
            let words = args.iter().map(|(name, value)| {
                value
                    .as_ref()
                    .map_or_else(|| name.clone(), |value| format!("{name}={value}"))
            });
            words.collect::<Vec<_>>().join(" ")
        }
        Body::Env(it) | Body::Label(it) => {
            let between = if it.legacy { ' ' } else { '=' };
            it.pairs
                .iter()
                .map(|(name, value)| format!("{name}{between}{value}"))
                .collect::<Vec<_>>()
                .join(" ")
        }
        Body::Healthcheck(health) => health
            .command
            .as_ref()
            .map_or("NONE".into(), |it| format!("CMD {}", command(it))),
        Body::Expose(words) => words.join(" "),
        Body::Volume(words) | Body::Shell(words) => json(words),
        Body::Workdir(text)
        | Body::User(text)
        | Body::StopSignal(text)
        | Body::Maintainer(text)
        | Body::Onbuild(text) => text.clone(),
    }
}
