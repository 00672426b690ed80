//! Diagnoses a failed exec from the file's first bytes, because the kernel's error codes have too many causes.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};

/// The number of bytes of a script's first line that the kernel reads.
const FIRST_LINE: usize = 256;
/// The maximum length of an ELF interpreter's path.
const MAX_LOADER: usize = 4096;

/// The `e_machine` values for which images are built, with their platform names.
const MACHINES: [(u16, &str); 9] = [
    (3, "386"),
    (8, "mips"),
    (21, "ppc64le"),
    (22, "s390x"),
    (40, "arm"),
    (62, "amd64"),
    (183, "arm64"),
    (243, "riscv64"),
    (258, "loong64"),
];
#[cfg(target_arch = "x86_64")]
const OWN_MACHINE: u16 = 62;
#[cfg(target_arch = "aarch64")]
const OWN_MACHINE: u16 = 183;

/// Explains the `error` from execve(2) on `path`.
pub(super) fn explain(path: &str, error: &io::Error) -> String {
    let found = diagnose(path, error.raw_os_error());
    found.unwrap_or_else(|| match error.raw_os_error() {
        Some(libc::ENOENT) => "no such file or directory (its interpreter is missing)".to_owned(),
        Some(libc::ENOEXEC) => "exec format error".to_owned(),
        Some(libc::EACCES) => "permission denied".to_owned(),
        Some(libc::E2BIG) => "argument list too long".to_owned(),
        _ => error.to_string(),
    })
}

/// Returns `None` if the file does not reveal the cause, or the user cannot read it.
fn diagnose(path: &str, error: Option<i32>) -> Option<String> {
    let error = error.filter(|e| [libc::ENOENT, libc::ENOEXEC, libc::EACCES].contains(e))?;
    let mut options = File::options();
    // The open must not block, whatever kind of file this is.
    options
        .read(true)
        .custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY);
    let file = options.open(path).ok()?;
    if !file.metadata().ok()?.is_file() {
        return None;
    }
    let mut start = Vec::new();
    (&file)
        .take(FIRST_LINE as u64)
        .read_to_end(&mut start)
        .ok()?;
    match start.as_slice() {
        [b'#', b'!', ..] => script(&start, error),
        [0xef, 0xbb, 0xbf, b'#', b'!', ..] => Some(
            "exec format error: a byte-order mark precedes its #! line: save it as UTF-8 without one".into(),
        ),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            Some("exec format error: it is saved as UTF-16: save it as UTF-8".into())
        }
        [0x7f, b'E', b'L', b'F', ..] => program(&file, &start, error),
        [first, ..] if error == libc::ENOEXEC && (first.is_ascii_graphic() || *first == b'\n') => {
            Some("exec format error: a script needs a first line like #!/bin/sh".into())
        }
        [] if error == libc::ENOEXEC => Some("exec format error: the file is empty".into()),
        _ => None,
    }
}

fn script(start: &[u8], error: i32) -> Option<String> {
    let line = start.split(|byte| *byte == b'\n').next()?;
    let line = String::from_utf8_lossy(&line[2..]);
    let line = line.trim_matches([' ', '\t']);
    let interpreter = line.split([' ', '\t']).next()?;
    if let Some(name) = interpreter.strip_suffix('\r') {
        return Some(format!(
            "it has Windows line endings (CR LF), so it requests the interpreter \"{name}\\r\": save it with \
             Unix line endings (LF)"
        ));
    }
    match error {
        libc::ENOENT => Some(format!(
            "no such file or directory: its interpreter {interpreter} is missing"
        )),
        libc::EACCES if !super::program::is_executable(interpreter) => Some(format!(
            "permission denied: its interpreter {interpreter} is not executable"
        )),
        _ => None,
    }
}

fn program(file: &File, start: &[u8], error: i32) -> Option<String> {
    let wide = start.get(4)? == &2;
    let little = start.get(5)? == &1;
    let two = |at: usize| -> Option<u16> {
        let bytes = start.get(at..at + 2)?.try_into().ok()?;
        Some(if little {
            u16::from_le_bytes(bytes)
        } else {
            u16::from_be_bytes(bytes)
        })
    };
    if error == libc::ENOEXEC {
        let machine = two(18)?;
        let name = |wanted: u16| {
            MACHINES
                .iter()
                .find_map(|(m, name)| (*m == wanted).then_some(*name))
        };
        return (machine != OWN_MACHINE).then(|| {
            let what = name(machine).unwrap_or("another architecture");
            let own = name(OWN_MACHINE).unwrap_or_default();
            format!("exec format error: it was built for {what}, but this host is {own}")
        });
    }
    // The file has the host's architecture, so it is little-endian.
    let loader = (error == libc::ENOENT && little).then(|| loader(file, start, wide, two))??;
    Some(format!(
        "no such file or directory: its loader {loader} is missing (it was built for another C library)"
    ))
}

/// The path in the `PT_INTERP` program header.
fn loader(
    file: &File,
    start: &[u8],
    wide: bool,
    two: impl Fn(usize) -> Option<u16>,
) -> Option<String> {
    const INTERPRETER: u64 = 3;
    /// The size of a 64-bit program header, the larger kind.
    const HEADER: usize = 56;
    let number = |bytes: &[u8], at: usize, wide: bool| -> Option<u64> {
        let bytes = bytes.get(at..at + if wide { 8 } else { 4 })?;
        Some(
            bytes
                .iter()
                .rev()
                .fold(0, |sum, byte| sum << 8 | u64::from(*byte)),
        )
    };
    let (first, size, count) = match wide {
        true => (number(start, 32, true)?, two(54)?, two(56)?),
        false => (number(start, 28, false)?, two(42)?, two(44)?),
    };
    for header in 0..u64::from(count) {
        let mut bytes = [0; HEADER];
        let at = first.checked_add(header * u64::from(size))?;
        file.read_at(&mut bytes, at).ok()?;
        if number(&bytes, 0, false)? != INTERPRETER {
            continue;
        }
        let (offset, length) = match wide {
            true => (number(&bytes, 8, true)?, number(&bytes, 32, true)?),
            false => (number(&bytes, 4, false)?, number(&bytes, 16, false)?),
        };
        let mut name = vec![0; usize::try_from(length).ok()?.min(MAX_LOADER)];
        file.read_exact_at(&mut name, offset).ok()?;
        return Some(
            String::from_utf8_lossy(&name)
                .trim_end_matches('\0')
                .to_owned(),
        );
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(content: &[u8], error: i32) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        explain(
            file.path().to_str().unwrap(),
            &io::Error::from_raw_os_error(error),
        )
    }

    #[test]
    fn scripts() {
        let text = check(b"#!/bin/sh\r\necho\r\n", libc::ENOENT);
        assert!(
            text.contains("Windows line endings (CR LF)") && text.contains("\"/bin/sh\\r\""),
            "{text}"
        );
        let text = check(b"#! /no/bash -e\n", libc::ENOENT);
        assert!(
            text.ends_with("its interpreter /no/bash is missing"),
            "{text}"
        );
        let text = check(b"\xef\xbb\xbf#!/bin/sh\n", libc::ENOEXEC);
        assert!(text.contains("byte-order mark"), "{text}");
        assert!(check(b"\xff\xfe#\0!\0", libc::ENOEXEC).contains("UTF-16"));
        assert!(check(b"echo\n", libc::ENOEXEC).ends_with("a first line like #!/bin/sh"));
        assert_eq!(check(b"\0\0", libc::ENOEXEC), "exec format error");
        assert_eq!(check(b"#!/bin/sh\n", libc::EACCES), "permission denied");
        assert_eq!(check(b"#!/bin/sh\n", libc::E2BIG), "argument list too long");
    }

    fn elf(machine: u16) -> Vec<u8> {
        let mut elf = vec![0; 64 + 56];
        elf[..6].copy_from_slice(b"\x7fELF\x02\x01");
        elf[18..20].copy_from_slice(&machine.to_le_bytes());
        (elf[32], elf[54], elf[56]) = (64, 56, 1);
        elf
    }

    #[test]
    fn programs() {
        let text = check(&elf(22), libc::ENOEXEC);
        assert!(text.contains("built for s390x, but this host is"), "{text}");
        assert_eq!(check(&elf(OWN_MACHINE), libc::ENOEXEC), "exec format error");
        let mut program = elf(OWN_MACHINE);
        let name = b"/lib/ld-musl.so.1\0";
        (program[64], program[64 + 8], program[64 + 32]) = (3, 120, name.len() as u8);
        program.extend(name);
        let text = check(&program, libc::ENOENT);
        assert!(
            text.contains("its loader /lib/ld-musl.so.1 is missing"),
            "{text}"
        );
        // A truncated file.
        let text = check(&program[..130], libc::ENOENT);
        assert!(text.ends_with("(its interpreter is missing)"), "{text}");
    }
}
