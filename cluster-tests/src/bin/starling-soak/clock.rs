//! Steps the wall clock of one daemon, and of nothing else.
//!
//! Time namespaces do not cover the wall clock, and a static binary ignores `LD_PRELOAD`. So this redirects
//! `clock_gettime` in the daemon's vDSO, as Chaos Mesh does. The write goes through `/proc/PID/mem`, which gives that
//! process a private copy of the page, as for a debugger's breakpoint. The daemon needs no code for it.
//!
//! The step reaches `CLOCK_REALTIME` in all threads of the daemon: every `SystemTime::now`, also that of the TLS
//! library. It does not reach monotonic clocks, the times of files, the supervisor, containers or the next daemon.

use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Host, ProcessId, eventually};
use nix::sys::signal::Signal;
use test_support::DEADLINE;

/// The size of `jmp rel32`, which replaces the start of the function.
const JUMP_BYTES: u64 = 5;
/// The replacement lies this many bytes before the end of the vDSO, in the padding of its last page.
const ROOM_BYTES: u64 = 32;
/// How long `/info` may take. Its time is compared with the times before and after the request.
const INFO_LIMIT: Duration = Duration::from_secs(3);
const DAY_SECONDS: i64 = 24 * 3600;

/// `clock_gettime(clock: edi, time: rsi)` for x86-64.
fn replacement(seconds: i32) -> Vec<u8> {
    let instructions: [&[u8]; 7] = [
        &[0xb8, 0xe4, 0, 0, 0], // mov eax, SYS_clock_gettime
        &[0x0f, 0x05],          // syscall
        &[0x85, 0xff],          // test edi, edi: CLOCK_REALTIME is 0
        &[0x75, 0x07],          // jnz to the ret
        &[0x48, 0x81, 0x06],    // add qword [rsi], seconds
        &seconds.to_le_bytes(),
        &[0xc3], // ret
    ];
    instructions.concat()
}

/// Makes the daemon's wall clock differ from the machine's by this many seconds.
pub(crate) fn set_offset(host: &Host, seconds: i32) -> Result<()> {
    ensure!(
        cfg!(target_arch = "x86_64"),
        "clock steps are implemented only for x86-64"
    );
    let daemon = host.daemon();
    let daemon = daemon.with_context(|| format!("the daemon of {} has exited", host.name()))?;
    let path = format!("/proc/{}/mem", daemon.pid);
    let memory = File::options().read(true).write(true).open(&path)?;
    let vdso = vdso_of(daemon)?;
    let mut image = vec![0; usize::try_from(vdso.end - vdso.start)?];
    memory.read_exact_at(&mut image, vdso.start)?;
    let entry = symbol(&image, b"__vdso_clock_gettime\0");
    let entry = vdso.start + entry.context("the vDSO does not have clock_gettime")?;
    let room = vdso.end - ROOM_BYTES;
    let padding = &image[image.len() - ROOM_BYTES as usize..];
    let is_free =
        padding.iter().all(|byte| *byte == 0) || padding.starts_with(&replacement(0)[..7]);
    ensure!(is_free, "this kernel's vDSO has no padding at its end");
    let distance = i32::try_from(room - (entry + JUMP_BYTES))?;
    let jump = [&[0xe9][..], &distance.to_le_bytes()].concat();

    stop_outside(daemon, &(entry + 1..entry + JUMP_BYTES))?;
    let written = memory.write_all_at(&replacement(seconds), room);
    let written = written.and_then(|()| memory.write_all_at(&jump, entry));
    daemon.signal(Signal::SIGCONT)?;
    written.with_context(|| format!("this kernel does not allow a debugger's writes to {path}"))
}

/// Whether the daemon reports a time with this offset.
pub(crate) fn has_offset(host: &Host, seconds: i32) -> bool {
    let now = || {
        SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_secs()
            .cast_signed()
    };
    let before = now();
    let info = host
        .api()
        .within(INFO_LIMIT)
        .get("/info")
        .unwrap_or_default();
    let reported = info["SystemTime"].as_str().and_then(second_of_day);
    reported.is_some_and(|reported| {
        (reported - before - i64::from(seconds)).rem_euclid(DAY_SECONDS) <= now() - before
    })
}

/// Of a time such as `2026-01-31T12:34:56.789Z`.
fn second_of_day(time: &str) -> Option<i64> {
    let mut parts = time.get(11..19)?.split(':');
    parts.try_fold(0, |sum, part| Some(60 * sum + part.parse::<i64>().ok()?))
}

fn vdso_of(process: ProcessId) -> Result<Range<u64>> {
    let maps = fs::read_to_string(format!("/proc/{}/maps", process.pid))?;
    let line = maps.lines().find(|line| line.ends_with("[vdso]"));
    let range = line.and_then(|line| line.split(' ').next()?.split_once('-'));
    let (start, end) = range.context("the daemon has no vDSO")?;
    Ok(u64::from_str_radix(start, 16)?..u64::from_str_radix(end, 16)?)
}

/// The value of a dynamic symbol in a 64-bit ELF image; see elf(5).
fn symbol(image: &[u8], name: &[u8]) -> Option<u64> {
    const SHT_DYNSYM: usize = 11;
    const SECTION_BYTES: usize = 64;
    const SYMBOL_BYTES: usize = 24;
    let number = |at: usize, bytes: usize| {
        let bytes = image.get(at..at + bytes)?.iter().rev();
        Some(bytes.fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    };
    let (sections, count) = (number(0x28, 8)?, number(0x3c, 2)?);
    let section = |index: usize| sections + index * SECTION_BYTES;
    let table = (0..count)
        .map(section)
        .find(|at| number(at + 4, 4) == Some(SHT_DYNSYM))?;
    let (start, size) = (number(table + 24, 8)?, number(table + 32, 8)?);
    let names = number(section(number(table + 40, 4)?) + 24, 8)?;
    let has_name = |at: &usize| {
        let found = number(*at, 4).and_then(|offset| image.get(names + offset..));
        found.is_some_and(|found| found.starts_with(name))
    };
    let found = (start..start + size).step_by(SYMBOL_BYTES).find(has_name)?;
    Some(number(found + 8, 8)? as u64)
}

/// Stops the process at a moment when no thread is in the middle of these instructions.
fn stop_outside(process: ProcessId, instructions: &Range<u64>) -> Result<()> {
    eventually("the daemon stops", DEADLINE, || {
        process.signal(Signal::SIGSTOP)?;
        for thread in fs::read_dir(format!("/proc/{}/task", process.pid))? {
            // The last word is the program counter, or "running". A thread that is blocked in a system call stops
            // before it returns from it.
            let state = fs::read_to_string(thread?.path().join("syscall"))?;
            let counter = state.trim().rsplit_once(" 0x").context("a thread runs")?.1;
            if instructions.contains(&u64::from_str_radix(counter, 16)?) {
                process.signal(Signal::SIGCONT)?;
                anyhow::bail!("a thread is reading the clock");
            }
        }
        Ok(())
    })
}
