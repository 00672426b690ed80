//! PID 1 of a container with `--init`. It forwards signals to the main process, reaps orphans, and exits with the main
//! process's status.
//!
//! At startup, the main process already exists as a child and all signals are blocked. The arguments are only for
//! process listings. The child's PID is passed in the path used to execute the init: `/proc/CHILD/../self/fd/3`.
//!
//! Without arguments, it is the reaper of an exec (`src/ending.rs`). That forwards no signal, and after SIGTERM it exits
//! only when it has no child left.
//!
//! `build.rs` compiles this file separately, without libc or std, because it must run in every container.

#![no_std]
#![no_main]

use core::arch::{asm, global_asm};
use core::ffi::c_char;

#[cfg(target_arch = "x86_64")]
mod call {
    pub const KILL: usize = 62;
    pub const WAIT4: usize = 61;
    pub const RT_SIGTIMEDWAIT: usize = 128;
    pub const PRCTL: usize = 157;
    pub const EXIT_GROUP: usize = 231;
}
#[cfg(target_arch = "aarch64")]
mod call {
    pub const KILL: usize = 129;
    pub const WAIT4: usize = 260;
    pub const RT_SIGTIMEDWAIT: usize = 137;
    pub const PRCTL: usize = 167;
    pub const EXIT_GROUP: usize = 94;
}

const ECHILD: isize = 10;
const SIGTERM: isize = 15;
const SIGCHLD: isize = 17;
const SIGTTIN: isize = 21;
const SIGTTOU: isize = 22;
const WNOHANG: usize = 1;
const PR_SET_NAME: usize = 15;
/// The auxiliary vector key of the path used to execute the program.
const AT_EXECFN: usize = 31;
/// The exit code when there is no main process.
const NO_PROGRAM: usize = 128;

#[cfg(target_arch = "x86_64")]
global_asm!(
    ".globl _start",
    "_start:",
    "xor ebp, ebp",
    "mov rdi, rsp",
    "and rsp, -16",
    "call {main}",
    main = sym main,
);
#[cfg(target_arch = "aarch64")]
global_asm!(".globl _start", "_start:", "mov x29, #0", "mov x0, sp", "bl {main}", main = sym main);

/// # Safety
/// The requirements of the system call apply.
#[cfg(target_arch = "x86_64")]
unsafe fn system(number: usize, args: [usize; 4]) -> isize {
    let result;
    // SAFETY: the kernel also clobbers these two registers, and modifies memory only as the call specifies.
    unsafe {
        asm!("syscall", inlateout("rax") number => result, in("rdi") args[0], in("rsi") args[1],
            in("rdx") args[2], in("r10") args[3], lateout("rcx") _, lateout("r11") _, options(nostack));
    }
    result
}
/// # Safety
/// The requirements of the system call apply.
#[cfg(target_arch = "aarch64")]
unsafe fn system(number: usize, args: [usize; 4]) -> isize {
    let result;
    // SAFETY: the kernel clobbers no other register, and modifies memory only as the call specifies.
    unsafe {
        asm!("svc 0", in("x8") number, inlateout("x0") args[0] => result, in("x1") args[1],
            in("x2") args[2], in("x3") args[3], options(nostack));
    }
    result
}

/// `stack` is the initial process stack: `argc`, the null-terminated `argv` and `envp` arrays, and the auxiliary
/// vector, whose last pair has a zero key.
unsafe extern "C" fn main(stack: *const usize) -> ! {
    // SAFETY: the loops stop at the terminators of the kernel's arrays, and the path is a C string.
    let program = unsafe {
        let mut at = stack.add(*stack + 2);
        while *at != 0 {
            at = at.add(1);
        }
        at = at.add(1);
        while *at != AT_EXECFN && *at != 0 {
            at = at.add(2);
        }
        match *at {
            0 => 0,
            _ => number_in(*at.add(1) as *const c_char),
        }
    };
    // SAFETY: the stack begins with `argc`.
    let is_reaper = unsafe { *stack } == 1;
    let name = match is_reaper {
        true => c"starling-reaper",
        false => c"docker-init",
    };
    // SAFETY: the name is a C string.
    unsafe {
        system(call::PRCTL, [PR_SET_NAME, name.as_ptr() as usize, 0, 0]);
    }
    if program <= 0 {
        exit(NO_PROGRAM);
    }
    let (all, mut code, mut awaits_all) = (u64::MAX, None, false);
    loop {
        // The main process may have exited already, and a SIGCHLD sent before it was blocked is lost.
        let has_children = reap(program, &mut code);
        if let Some(code) = code
            && !(awaits_all && has_children)
        {
            exit(code);
        }
        let all = &raw const all as usize;
        // SAFETY: the set is valid and has 8 bytes. The siginfo and timeout pointers are null.
        let signal = unsafe { system(call::RT_SIGTIMEDWAIT, [all, 0, 0, 8]) };
        match signal {
            _ if is_reaper => awaits_all |= signal == SIGTERM,
            SIGCHLD => {}
            // These are for background processes that use the terminal, which the init never does.
            SIGTTIN | SIGTTOU => {}
            signal if signal > 0 => {
                // SAFETY: takes no pointers. The main process is our child and has not been reaped yet.
                unsafe { system(call::KILL, [program as usize, signal as usize, 0, 0]) };
            }
            // Interrupted.
            _ => {}
        }
    }
}

/// The first decimal number in a string, or 0 if there is none.
///
/// # Safety
/// `text` is a C string.
unsafe fn number_in(mut text: *const c_char) -> i32 {
    let mut number: i32 = 0;
    // SAFETY: the loop stops at the end of the string.
    unsafe {
        while *text != 0 {
            let digit = (*text as u8).wrapping_sub(b'0');
            if digit < 10 {
                number = number.wrapping_mul(10).wrapping_add(digit.into());
            } else if number > 0 {
                break;
            }
            text = text.add(1);
        }
    }
    number
}

/// Reaps all exited children, since one signal may cover several. Sets `code` if the main process is among them, and
/// returns whether a child is left.
fn reap(program: i32, code: &mut Option<usize>) -> bool {
    loop {
        let mut status: i32 = 0;
        let to = &raw mut status as usize;
        // SAFETY: the pointer is valid for the call.
        let pid = unsafe { system(call::WAIT4, [usize::MAX, to, WNOHANG, 0]) };
        if pid <= 0 {
            return pid != -ECHILD;
        }
        if pid == program as isize {
            *code = Some(match status & 0x7f {
                0 => (status >> 8 & 0xff) as usize,
                signal => 128 + signal as usize,
            });
        }
    }
}

fn exit(code: usize) -> ! {
    loop {
        // SAFETY: exits this process.
        unsafe { system(call::EXIT_GROUP, [code, 0, 0, 0]) };
    }
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    exit(NO_PROGRAM)
}
