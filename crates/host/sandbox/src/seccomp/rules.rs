//! Compiles rules with argument conditions to a BPF program.

use std::collections::{BTreeMap, BTreeSet};

use libc::sock_filter;

use super::bpf::{
    AND, ARCH, ARGUMENTS, JUMP_EQ, JUMP_GE, JUMP_GT, LOAD, NR, RETURN, jump, search, skip,
    statement,
};
use super::names::{self, Numbers, Table};

/// The kernel's limit on the program length (`BPF_MAXINSNS`).
const MAX_PROGRAM: usize = 4096;
const ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32;
/// The bit that marks x32 system calls, which otherwise use the native numbers.
const X32_BIT: u32 = 0x4000_0000;

/// An unsigned 64-bit comparison of an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// The argument ANDed with this mask equals the value.
    Masked(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Condition {
    /// 0 to 5.
    pub(super) argument: u32,
    pub(super) comparison: Comparison,
    pub(super) value: u64,
}

/// What happens to a call when all conditions are met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Alternative {
    pub(super) conditions: Vec<Condition>,
    pub(super) action: u32,
}

/// The additional ABIs that the rules apply to. System calls of other ABIs return ENOSYS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Abis {
    /// 32-bit programs.
    pub(super) compat: bool,
    /// Programs with 32-bit pointers in 64-bit mode, which only x86 has.
    pub(super) x32: bool,
}

/// A complete profile. Actions are the filter's return values.
pub(super) struct Rules {
    /// One part per ABI, the native one first.
    parts: Vec<Part>,
    default: u32,
    x32: bool,
}

/// A profile's rules for one ABI.
struct Part {
    table: &'static Table,
    numbers: Numbers,
    /// The highest system call number that the profile mentions.
    newest_known: Option<u32>,
    calls: BTreeMap<u32, Call>,
}

/// The rules for one system call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Call {
    /// The unconditional action. It overrides the alternatives, as in libseccomp.
    always: Option<u32>,
    /// The first alternative whose conditions are met applies.
    alternatives: Vec<Alternative>,
}

impl Rules {
    pub(super) fn new(default: u32, abis: Abis) -> Rules {
        let part = |table: &'static Table| Part {
            table,
            numbers: table.numbers(),
            newest_known: None,
            calls: BTreeMap::new(),
        };
        let compat = abis.compat.then_some(&names::COMPAT);
        Rules {
            parts: [&names::NATIVE]
                .into_iter()
                .chain(compat)
                .map(part)
                .collect(),
            default,
            x32: abis.x32,
        }
    }

    /// Records that the profile mentions a call, even if no rule for it applies.
    pub(super) fn know(&mut self, name: &str) {
        for part in &mut self.parts {
            part.newest_known = part.newest_known.max(part.numbers.near(name));
        }
    }

    /// Adds rules for a call. As in Docker, an unknown name is skipped.
    pub(super) fn add(&mut self, name: &str, alternatives: &[Alternative]) {
        self.know(name);
        for part in &mut self.parts {
            for number in part.numbers.all(name) {
                let call = part.calls.entry(number).or_default();
                alternatives.iter().for_each(|a| call.add(a.clone()));
            }
            if let Some(multiplexed) = part.table.multiplexed(name)
                && let Some(number) = part.numbers.near(multiplexed.multiplexer)
            {
                let call = part.calls.entry(number).or_default();
                let through = alternatives
                    .iter()
                    .filter_map(|a| a.multiplexed(multiplexed));
                through.for_each(|a| call.add(a));
            }
        }
    }
}

impl Call {
    fn add(&mut self, alternative: Alternative) {
        if alternative.conditions.is_empty() {
            // If two rules conflict, the stricter one wins.
            let other = self.always.unwrap_or(alternative.action);
            self.always = Some(stricter(other, alternative.action));
        } else {
            self.alternatives.push(alternative);
        }
    }
}

impl Alternative {
    pub(super) fn always(action: u32) -> Alternative {
        Alternative {
            conditions: Vec::new(),
            action,
        }
    }

    /// Converts the rule for a call through a multiplexer, where the arguments are behind a pointer, hidden from the
    /// filter. A conditional allow is dropped, and a conditional deny becomes unconditional.
    fn multiplexed(&self, multiplexed: names::Multiplexed) -> Option<Alternative> {
        let allows = allows(self.action);
        (self.conditions.is_empty() || !allows).then(|| Alternative {
            conditions: vec![Condition {
                argument: 0,
                comparison: Comparison::Masked(multiplexed.mask),
                value: multiplexed.value,
            }],
            action: self.action,
        })
    }
}

/// Whether the action lets the call execute.
fn allows(action: u32) -> bool {
    matches!(
        action & libc::SECCOMP_RET_ACTION_FULL,
        libc::SECCOMP_RET_ALLOW | libc::SECCOMP_RET_LOG | libc::SECCOMP_RET_TRACE
    )
}

/// The kernel's order: as signed numbers, the lower action wins.
fn stricter(a: u32, b: u32) -> u32 {
    let rank = |action: u32| (action & libc::SECCOMP_RET_ACTION_FULL) as i32;
    if rank(a) <= rank(b) { a } else { b }
}

/// The outcome for a range of system call numbers.
#[derive(Clone, PartialEq, Eq)]
enum Leaf<'a> {
    Always(u32),
    Depends(&'a Call),
}

impl Part {
    fn leaf(&self, number: u32, default: u32) -> Leaf<'_> {
        match self.calls.get(&number) {
            Some(call) => call.always.map_or(Leaf::Depends(call), Leaf::Always),
            // A deny-by-default profile covers only the calls that its author knew. Newer ones return ENOSYS, so that
            // libraries fall back to older ones.
            None if self.newest_known.is_some_and(|newest| number > newest) && !allows(default) => {
                Leaf::Always(ENOSYS)
            }
            None => Leaf::Always(default),
        }
    }

    /// The start of each range in which all calls have the same leaf. The first starts at 0.
    fn ranges(&self, default: u32) -> Vec<(u32, Leaf<'_>)> {
        let own = self.calls.keys().flat_map(|number| [*number, number + 1]);
        let beyond = self.newest_known.map(|newest| newest + 1);
        let starts: BTreeSet<u32> = own.chain([0]).chain(beyond).collect();
        let mut ranges: Vec<(u32, Leaf<'_>)> = Vec::new();
        for start in starts {
            let leaf = self.leaf(start, default);
            if ranges.last().is_none_or(|(_, last)| *last != leaf) {
                ranges.push((start, leaf));
            }
        }
        ranges
    }
}

/// Compiles the rules. Fails with a message for the user if the program is too long.
pub(super) fn compile(rules: &Rules) -> Result<Vec<sock_filter>, String> {
    let mut program = vec![statement(LOAD, ARCH)];
    for part in &rules.parts {
        program.push(jump(JUMP_EQ, part.table.arch, 1, 0));
        skip(&mut program, |program| {
            program.push(statement(LOAD, NR));
            if part.table.arch == names::NATIVE.arch {
                program.push(jump(JUMP_GE, X32_BIT, 0, 1));
                program.push(match rules.x32 {
                    true => statement(AND, !X32_BIT),
                    false => statement(RETURN, ENOSYS),
                });
            }
            program.extend(search(&part.ranges(rules.default), &|leaf| {
                end(leaf, rules.default)
            }));
        });
    }
    program.push(statement(RETURN, ENOSYS));
    if program.len() > MAX_PROGRAM {
        return Err(format!(
            "it compiles to a filter of {} instructions, but the kernel's limit is {MAX_PROGRAM}",
            program.len()
        ));
    }
    Ok(program)
}

fn end(leaf: &Leaf<'_>, default: u32) -> Vec<sock_filter> {
    match leaf {
        Leaf::Always(action) => vec![statement(RETURN, *action)],
        Leaf::Depends(call) => {
            let blocks = call.alternatives.iter().flat_map(block);
            blocks.chain([statement(RETURN, default)]).collect()
        }
    }
}

/// Placeholders for jump targets whose distance is not known yet.
const TO_NEXT: u8 = 254;
const TO_END: u8 = 255;

/// Generates a block that returns the action if all conditions are met, and falls through otherwise.
fn block(alternative: &Alternative) -> Vec<sock_filter> {
    let mut block = Vec::new();
    for condition in &alternative.conditions {
        let start = block.len();
        block.extend(test(condition));
        resolve(&mut block[start..], TO_NEXT);
    }
    block.push(statement(RETURN, alternative.action));
    resolve(&mut block, TO_END);
    block
}

/// Points all jumps to `mark` past the last instruction.
fn resolve(instructions: &mut [sock_filter], mark: u8) {
    let length = instructions.len();
    for (i, instruction) in instructions.iter_mut().enumerate() {
        if matches!(instruction.code, JUMP_EQ | JUMP_GE | JUMP_GT) {
            let far = u8::try_from(length - i - 1).expect("six conditions make 40 instructions");
            for target in [&mut instruction.jt, &mut instruction.jf] {
                if *target == mark {
                    *target = far;
                }
            }
        }
    }
}

/// Generates a test that continues if the condition is met, and jumps to the end of the block otherwise. It compares
/// both halves of the argument; both architectures are little-endian.
fn test(condition: &Condition) -> Vec<sock_filter> {
    use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, Masked, NotEqual};
    let low = ARGUMENTS + 8 * condition.argument;
    let (load_low, load_high) = (statement(LOAD, low), statement(LOAD, low + 4));
    let (value_low, value_high) = (condition.value as u32, (condition.value >> 32) as u32);
    let (met, not_met) = (TO_NEXT, TO_END);
    match condition.comparison {
        Equal => vec![
            load_high,
            jump(JUMP_EQ, value_high, 0, not_met),
            load_low,
            jump(JUMP_EQ, value_low, met, not_met),
        ],
        // Only the lower half counts.
        Masked(mask) if mask >> 32 == 0 && value_high == 0 => vec![
            load_low,
            statement(AND, mask as u32),
            jump(JUMP_EQ, value_low, met, not_met),
        ],
        Masked(mask) => vec![
            load_high,
            statement(AND, (mask >> 32) as u32),
            jump(JUMP_EQ, value_high, 0, not_met),
            load_low,
            statement(AND, mask as u32),
            jump(JUMP_EQ, value_low, met, not_met),
        ],
        NotEqual => vec![
            load_high,
            jump(JUMP_EQ, value_high, 0, met),
            load_low,
            jump(JUMP_EQ, value_low, not_met, met),
        ],
        Greater | GreaterOrEqual | Less | LessOrEqual => {
            let inclusive = matches!(condition.comparison, GreaterOrEqual | Less);
            let upwards = matches!(condition.comparison, Greater | GreaterOrEqual);
            let (above, below) = match upwards {
                true => (met, not_met),
                false => (not_met, met),
            };
            vec![
                load_high,
                jump(JUMP_GT, value_high, above, 0),
                jump(JUMP_EQ, value_high, 0, below),
                load_low,
                jump(
                    if inclusive { JUMP_GE } else { JUMP_GT },
                    value_low,
                    above,
                    below,
                ),
            ]
        }
    }
}
