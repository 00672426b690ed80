//! Decides whether one tree has all the data of another.

use super::chunk::CHUNK;
use super::metadata::Metadata;
use super::seal::open_uncached;
use super::send::{Found, read, walk};
use super::stack;
use std::fs::File;
use std::io;

/// Whether `later` has each entry of `old`, with its owner, mode, attributes and bytes. Times may differ, and `later` may
/// have further entries, and further bytes at the end of a file.
pub fn is_contained(old: &File, later: &File) -> io::Result<bool> {
    let (mut directories, mut differs) = (Vec::<File>::new(), false);
    let walked = walk(old, &|| true, |found| {
        let Some(found) = found else {
            directories.pop();
            return Ok(());
        };
        let other = match directories.last() {
            Some(directory) => stack::open(directory, found.name)?,
            None => Some(later.try_clone()?),
        };
        match other {
            Some(other) if is_start_of(&found, &other)? => {
                directories.extend(found.stat.is_dir().then_some(other));
                Ok(())
            }
            _ => {
                differs = true;
                Err(io::Error::other("the walk can end"))
            }
        }
    });
    if differs {
        Ok(false)
    } else {
        walked.map(|()| true)
    }
}

fn is_start_of(old: &Found<'_>, later: &File) -> io::Result<bool> {
    let (own, other) = (
        Metadata::of(old.file, old.stat)?,
        Metadata::of(later, &later.metadata()?)?,
    );
    let is_long_enough = own.size <= other.size;
    let comparable = Metadata {
        size: own.size,
        modified: own.modified,
        accessed: own.accessed,
        ..other
    };
    if own != comparable || !is_long_enough {
        return Ok(false);
    }
    if own.size > 0 {
        let (old, later) = (open_uncached(old.file)?, open_uncached(later)?);
        for offset in (0..own.size).step_by(CHUNK as usize) {
            let length = CHUNK.min(own.size - offset);
            if read(&old, offset, length)? != read(&later, offset, length)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn only_additions_leave_the_old_tree_contained() {
        for (change, expected) in [
            ("touch -d 2001-01-01 a/rows", true),
            ("echo more >>a/rows; mkdir new", true),
            (
                "printf X | dd of=a/rows bs=1 seek=1500000 conv=notrunc",
                false,
            ),
            ("truncate -s -1 zeros", false),
            ("rm zeros", false),
            ("rm -r a", false),
            ("chmod 600 a/rows", false),
            ("ln -sfn zeros link", false),
            ("mv a b; ln -s b a", false),
        ] {
            let scratch = tempfile::tempdir().unwrap();
            let script = format!(
                "umask 22; mkdir -p old/a; yes | head -c 2000000 >old/a/rows; truncate -s 9 old/zeros; ln -s a old/link
                 cp -a old later; cd later; {change}"
            );
            let mut shell = Command::new("sh");
            let output = shell.args(["-ec", &script]).current_dir(&scratch).output();
            assert!(output.unwrap().status.success(), "{change}");
            let [old, later] =
                ["old", "later"].map(|it| File::open(scratch.path().join(it)).unwrap());
            assert_eq!(is_contained(&old, &later).unwrap(), expected, "{change}");
        }
    }
}
