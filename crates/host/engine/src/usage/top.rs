//! Implements the options and columns of `ps`. Docker runs the host's `ps` instead.

use super::process::{Host, Process, span};

/// Processes as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// The column titles.
    pub titles: Vec<String>,
    /// One for each process.
    pub rows: Vec<Vec<String>>,
}

type Cell = fn(&Process<'_>) -> String;

/// Names for `-o`, title, and content.
const COLUMNS: [(&str, &str, Cell); 29] = [
    ("pid", "PID", |p| p.pid.to_string()),
    ("ppid", "PPID", |p| p.field(4)),
    ("pgid pgrp", "PGID", |p| p.field(5)),
    ("sid sess", "SID", |p| p.field(6)),
    ("user euser uname", "USER", |p| p.user(1)),
    ("ruser", "RUSER", |p| p.user(0)),
    ("uid euid", "UID", |p| p.status("Uid:", 1)),
    ("group egroup", "GROUP", |p| p.group()),
    ("gid egid", "GID", |p| p.status("Gid:", 1)),
    ("c", "C", |p| (p.cpu_permille() / 10).min(99).to_string()),
    ("pcpu %cpu", "%CPU", |p| percent(p.cpu_permille())),
    ("pmem %mem", "%MEM", |p| percent(p.memory_permille())),
    ("vsz vsize", "VSZ", |p| p.status("VmSize:", 0)),
    ("rss rssize", "RSS", |p| p.status("VmRSS:", 0)),
    ("tty tt tname", "TTY", |p| p.terminal()),
    ("stat", "STAT", |p| p.state()),
    ("s state", "S", |p| p.field(3)),
    ("ni nice", "NI", |p| p.field(19)),
    ("nlwp thcount", "NLWP", |p| p.field(20)),
    ("psr", "PSR", |p| p.field(39)),
    ("stime", "STIME", |p| p.start()),
    ("start_time start", "START", |p| p.start()),
    ("etime", "ELAPSED", |p| {
        let long = span(p.age_seconds());
        long.strip_prefix("00:").unwrap_or(&long).into()
    }),
    ("etimes", "ELAPSED", |p| p.age_seconds().to_string()),
    ("time cputime", "TIME", |p| span(p.cpu_seconds())),
    ("bsdtime", "TIME", |p| {
        format!("{}:{:02}", p.cpu_seconds() / 60, p.cpu_seconds() % 60)
    }),
    ("comm ucomm", "COMMAND", |p| p.name.clone()),
    ("args command", "COMMAND", |p| p.command()),
    ("cmd", "CMD", |p| p.command()),
];

const PLAIN: &str = "pid,tty,time,comm=CMD";
const FULL: &str = "user=UID,pid,ppid,c,stime,tty,time,cmd";
const BSD: &str = "pid,tty,stat,bsdtime,args";
const FOR_USERS: &str = "user,pid,pcpu,pmem,vsz,rss,tty,stat,start_time,bsdtime,args";

fn percent(permille: u64) -> String {
    format!("{}.{}", permille / 10, permille % 10)
}

/// The columns that these options select, each with its title. The default is `-ef`.
pub(super) fn columns(options: &str) -> Result<Vec<(String, Cell)>, String> {
    let mut format = if options.trim().is_empty() {
        FULL
    } else {
        PLAIN
    };
    let (mut words, mut lists) = (options.split_whitespace(), Vec::new());
    while let Some(word) = words.next() {
        let has_dash = word.starts_with('-');
        let letters = word.strip_prefix('-').unwrap_or(word);
        let (letters, list) = letters
            .split_once('o')
            .map_or((letters, None), |(letters, list)| (letters, Some(list)));
        for letter in letters.chars() {
            match (letter, has_dash) {
                ('u', _) => format = FOR_USERS,
                ('f', true) => format = FULL,
                ('x', _) | ('a', false) if format == PLAIN => format = BSD,
                // These select all processes or full width, which is always the case.
                ('a' | 'x' | 'w', _) | ('A' | 'e', true) => {}
                _ => {
                    return Err(format!(
                        "ps: the option {word} is not supported: use -e, -ef, ax, aux or -o COLUMN,..."
                    ));
                }
            }
        }
        lists.extend(match list {
            Some("") => Some(
                words
                    .next()
                    .ok_or("ps: list the columns after -o, as in -o pid,args")?,
            ),
            list => list,
        });
    }
    if lists.is_empty() {
        lists.push(format);
    }
    lists
        .iter()
        .flat_map(|list| list.split(','))
        .map(column)
        .collect()
}

/// `name`, `name=TITLE`, or `name:width`, where clients choose the width.
fn column(asked: &str) -> Result<(String, Cell), String> {
    let name = asked.split(['=', ':']).next().unwrap_or_default();
    let found = COLUMNS
        .iter()
        .find(|(names, ..)| names.split(' ').any(|known| known == name));
    let (_, title, cell) = found.ok_or_else(|| {
        let known = COLUMNS.map(|(names, ..)| names.split(' ').next().unwrap_or_default());
        format!(
            "ps: unknown column \"{name}\": valid columns are {}",
            known.join(", ")
        )
    })?;
    Ok((
        asked.split_once('=').map_or(*title, |(_, own)| own).into(),
        *cell,
    ))
}

pub(super) fn table(columns: &[(String, Cell)], pids: impl IntoIterator<Item = i32>) -> Table {
    let host = Host::read();
    let processes = pids.into_iter().filter_map(|pid| Process::read(&host, pid));
    let row = |process| columns.iter().map(|(_, cell)| cell(&process)).collect();
    Table {
        titles: columns.iter().map(|(title, _)| title.clone()).collect(),
        rows: processes.map(row).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_choose_the_columns_of_ps() {
        let users = "USER PID %CPU %MEM VSZ RSS TTY STAT START TIME COMMAND";
        for (options, titles) in [
            ("", "UID PID PPID C STIME TTY TIME CMD"),
            ("-e -f", "UID PID PPID C STIME TTY TIME CMD"),
            ("-e", "PID TTY TIME CMD"),
            ("ax", "PID TTY STAT TIME COMMAND"),
            ("waux", users),
            ("-aux", users),
            ("-eo pid,user:20 -ocomm=NAME", "PID USER NAME"),
        ] {
            assert_eq!(
                table(&columns(options).unwrap(), []).titles.join(" "),
                titles
            );
        }
        for (options, said) in [
            ("--sort=pid", "--sort=pid"),
            ("-o", "after -o"),
            ("-o colour", "\"colour\""),
        ] {
            assert!(columns(options).unwrap_err().contains(said), "{options}");
        }
    }

    #[test]
    fn only_existing_processes_are_described() {
        let (pid, parent) = (std::process::id(), std::os::unix::process::parent_id());
        let rows = table(
            &columns("-o pid,ppid,args").unwrap(),
            [pid.cast_signed(), i32::MAX],
        )
        .rows;
        let command = Vec::from_iter(std::env::args()).join(" ");
        assert_eq!(
            rows,
            [[
                pid.to_string(),
                parent.to_string(),
                command.trim_end().into()
            ]]
        );
        assert_eq!(span(90_061), "1-01:01:01");
    }
}
