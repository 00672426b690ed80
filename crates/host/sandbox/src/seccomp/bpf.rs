//! Classic BPF instructions, and a binary search tree built from them.

use std::collections::BTreeMap;

use libc::sock_filter;

/// Offsets in `struct seccomp_data`.
pub(super) const NR: u32 = 0;
pub(super) const ARCH: u32 = 4;
/// Low half of the first argument (both architectures are little-endian); the others follow.
pub(super) const ARGUMENTS: u32 = 16;

pub(super) const LOAD: u16 = (libc::BPF_LD | libc::BPF_W | libc::BPF_ABS) as u16;
pub(super) const JUMP: u16 = (libc::BPF_JMP | libc::BPF_JA) as u16;
pub(super) const JUMP_EQ: u16 = (libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K) as u16;
pub(super) const JUMP_GE: u16 = (libc::BPF_JMP | libc::BPF_JGE | libc::BPF_K) as u16;
pub(super) const JUMP_GT: u16 = (libc::BPF_JMP | libc::BPF_JGT | libc::BPF_K) as u16;
pub(super) const AND: u16 = (libc::BPF_ALU | libc::BPF_AND | libc::BPF_K) as u16;
pub(super) const RETURN: u16 = (libc::BPF_RET | libc::BPF_K) as u16;

pub(super) fn statement(code: u16, k: u32) -> sock_filter {
    jump(code, k, 0, 0)
}

pub(super) fn jump(code: u16, k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code, jt, jf, k }
}

/// The range of a conditional jump, minus one trampoline jump for each of its two targets.
const NEAR: usize = u8::MAX as usize - 2;

/// Generates a binary search over contiguous ranges of numbers (a linear list of 300 comparisons would add a
/// microsecond to each first system call). `leaf` returns the final instructions for a range. The output is kept short,
/// because the kernel compiles it for each container.
pub(super) fn search<L>(
    ranges: &[(u32, L)],
    leaf: &dyn Fn(&L) -> Vec<sock_filter>,
) -> Vec<sock_filter> {
    let mut tree = Tree::default();
    let first = tree.search(ranges, leaf);
    if first + 1 < tree.backwards.len() {
        tree.jump_to(first);
    }
    tree.backwards.reverse();
    tree.backwards
}

/// Instructions in reverse order. Jumps only go forward, so their targets are emitted first.
#[derive(Default)]
struct Tree {
    backwards: Vec<sock_filter>,
    /// The position of the most recently emitted return for each value.
    returns: BTreeMap<u32, usize>,
}

impl Tree {
    /// Emits the search over these ranges and returns its start position.
    fn search<L>(&mut self, ranges: &[(u32, L)], leaf: &dyn Fn(&L) -> Vec<sock_filter>) -> usize {
        if let [(_, last)] = ranges {
            return self.end(leaf(last));
        }
        let (left, right) = ranges.split_at(ranges.len() / 2);
        let start = right[0].0;
        let (right, left) = (self.search(right, leaf), self.search(left, leaf));
        let (right, left) = (self.near(right), self.near(left));
        let [right, left] = [right, left].map(|target| {
            u8::try_from(self.distance(target)).expect("the target is within jump range")
        });
        self.push(jump(JUMP_GE, start, right, left))
    }

    /// Emits a leaf's instructions, or reuses a nearby return of the same value.
    fn end(&mut self, block: Vec<sock_filter>) -> usize {
        let [only] = block[..] else {
            let last = block
                .into_iter()
                .rev()
                .map(|instruction| self.push(instruction))
                .last();
            return last.expect("a leaf has at least one instruction");
        };
        match self.returns.get(&only.k) {
            Some(there) if self.distance(*there) <= NEAR => *there,
            _ => {
                let here = self.push(only);
                self.returns.insert(only.k, here);
                here
            }
        }
    }

    fn near(&mut self, target: usize) -> usize {
        match self.distance(target) <= NEAR {
            true => target,
            false => self.jump_to(target),
        }
    }

    fn jump_to(&mut self, target: usize) -> usize {
        let far = self.distance(target);
        self.push(statement(JUMP, far as u32))
    }

    /// The jump offset from the next emitted instruction to `target`.
    fn distance(&self, target: usize) -> usize {
        self.backwards.len() - target - 1
    }

    fn push(&mut self, instruction: sock_filter) -> usize {
        self.backwards.push(instruction);
        self.backwards.len() - 1
    }
}

/// Emits a jump over the instructions that `block` emits, whatever their number.
pub(super) fn skip(program: &mut Vec<sock_filter>, block: impl FnOnce(&mut Vec<sock_filter>)) {
    let over = program.len();
    program.push(statement(JUMP, 0));
    block(program);
    program[over].k = (program.len() - over - 1) as u32;
}
