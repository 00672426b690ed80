//! Trees are written as text: `dir/`, `file=content`, `link>target`, each optionally with `:MODE` or `:MODE:USER`.

use std::io::Read;

use dockerfile::Chmod;
use proptest::prelude::*;

use super::spool::Scratch;
use super::*;

const CONTEXT: &str = "a.txt=a b.txt=b .hidden=h src/:700 src/m.rs=m:755 src/in/:750:7 src/in/x.md=x src/in/y.rs=y \
    to-a>/a.txt to-src>../../src broken>nowhere loop>loop fs/bin/tool=t fs/tmp/ odd/.wh.x=w";
const IMAGE: &str =
    "usr/bin/ bin>usr/bin tmp/:1777 home/:700:5 team/:2770 file=f away>../../new/place";

fn default_mode(kind: EntryKind) -> u32 {
    match kind {
        EntryKind::Directory => 0o755,
        EntryKind::Symlink => 0o777,
        _ => 0o644,
    }
}

fn file(path: &str, bytes: &[u8]) -> Node {
    let mut node = Node::new(path.as_bytes(), EntryKind::File, 0o644);
    node.entry.size = bytes.len() as u64;
    node.content = Content::Text(bytes.to_vec().into());
    node
}

fn tree(text: &str) -> Index {
    let nothing = Index::default();
    let mut layer = Layer::above(&nothing);
    for word in text.split(' ').filter(|word| !word.is_empty()) {
        let mut fields = word.split(':');
        let what = fields.next().unwrap();
        let mut node = if let Some((path, text)) = what.split_once('=') {
            file(path, text.as_bytes())
        } else if let Some((path, target)) = what.split_once('>') {
            let mut node = Node::new(path.as_bytes(), EntryKind::Symlink, 0o777);
            node.entry.link = target.into();
            node
        } else {
            Node::directory(what.trim_end_matches('/').as_bytes())
        };
        node.entry.mode = fields.next().map_or(node.entry.mode, |mode| {
            u32::from_str_radix(mode, 8).unwrap()
        });
        node.entry.uid = fields.next().map_or(0, |uid| uid.parse().unwrap());
        layer.put(&node.entry.name.clone(), node).unwrap();
    }
    layer.changes
}

fn tar_of(tree: &dyn Listed) -> Vec<u8> {
    let mut tar = Vec::new();
    archive::write(tree, &mut tar, &Cancel::default()).unwrap();
    tar
}

/// Formats a tree by reading its tar. `name&first` is a hard link.
fn text_of(tree: &dyn Listed) -> String {
    let tar = tar_of(tree);
    let mut tar = images::tarball::open(&tar[..]).unwrap();
    let mut words = Vec::new();
    while let Some(entry) = tar.next_entry().unwrap() {
        let mut word = entry.display_name();
        word += match entry.kind {
            EntryKind::File => "=",
            EntryKind::Symlink => ">",
            EntryKind::HardLink => "&",
            _ => "",
        };
        word += str::from_utf8(&entry.link).unwrap();
        tar.read_to_string(&mut word).unwrap();
        if entry.uid != 0 {
            word += &format!(":{:o}:{}", entry.mode, entry.uid);
        } else if entry.mode != default_mode(entry.kind) {
            word += &format!(":{:o}", entry.mode);
        }
        words.push(word);
    }
    words.join(" ")
}

fn with_step<T>(line: &str, work: impl FnOnce(&CopyJob) -> T) -> T {
    let (words, dest) = line.rsplit_once(' ').unwrap();
    let (mut step, mut parts) = (
        CopyFiles {
            dest: dest.into(),
            ..CopyFiles::default()
        },
        Vec::new(),
    );
    for word in words.split(' ') {
        match word.split_once('=').unwrap_or((word, "")) {
            ("--chown", user) => step.chown = Some(user.into()),
            ("--chmod", mode) => step.chmod = Some(Chmod::parse(mode).unwrap()),
            ("--exclude", pattern) => step.exclude.push(pattern.into()),
            ("--parents", _) => step.parents = true,
            _ => parts.push(Part::Path {
                path: format!("/{word}"),
                unpack: true,
            }),
        }
    }
    let directory = tempfile::tempdir().unwrap();
    work(&CopyJob {
        exclude: Patterns::new(&step.exclude).unwrap(),
        step,
        parts,
        scratch: Scratch::open(directory.path()).unwrap(),
    })
}

/// The layer that `ADD line` creates on [`IMAGE`], or its error.
fn add(context: &dyn Listed, line: &str) -> String {
    let made = with_step(line, |copying| {
        let image = tree(IMAGE);
        let mut layer = Layer::above(&image);
        let owner = copying
            .step
            .chown
            .as_ref()
            .map(|user| (user.parse().unwrap(), 0));
        copying.run(context, &mut layer, owner, &Cancel::default())?;
        layer.check()?;
        Ok(text_of(&layer.changes))
    });
    made.unwrap_or_else(|error: Error| error.message)
}

fn hashed(context: &dyn Listed, line: &str) -> Hashed {
    with_step(line, |copying| {
        copying.hash(context, &Cancel::default()).unwrap()
    })
}

#[test]
fn files_go_where_docker_puts_them() {
    let cases = r#"
        a.txt /x                        | x=a
        a.txt /x/y/                     | x/ x/y/ x/y/a.txt=a
        a.txt /tmp                      | tmp/:1777 tmp/a.txt=a
        a.txt /bin/x                    | usr/ usr/bin/ usr/bin/x=a
        a.txt /away                     | new/ new/place=a
        a.txt /file                     | file=a
        a.txt /file/                    | mkdir /file: not a directory
        *.txt *den /                    | .hidden=h a.txt=a b.txt=b
        src/*/y.rs /                    | y.rs=y
        src/* /                         | m.rs=m:755 x.md=x y.rs=y
        none* none/* /x/                |
        none /                          | "/none": not found
        a.txt/x /                       | "/a.txt/x": not found
        to-a /                          | to-a=a
        to-src/in /x                    | x/ x/x.md=x x/y.rs=y
        broken /                        | "/broken": not found
        brok* /                         | broken>nowhere
        loop /                          | /loop: too many links
        src /home                       | home/:700:5 home/in/:750:7 home/in/x.md=x home/in/y.rs=y home/m.rs=m:755
        src /file                       | cannot copy to non-directory: /file
        fs /                            | tmp/ usr/ usr/bin/ usr/bin/tool=t
        --chown=9 a.txt home/x/        | home/:700:5 home/x/:755:9 home/x/a.txt=a:644:9
        --chmod=600 a.txt /x/           | x/ x/a.txt=a:600
        --chmod=go= fs/bin /x/y         | x/ x/y/:700 x/y/tool=t:600
        --chmod=640 fs/bin /x           | x/:750 x/tool=t:640
        fs/bin /team/x/y                | team/:2770 team/x/:2755 team/x/y/:2755 team/x/y/tool=t
        --exclude=**/*.rs src /         | in/:750:7 in/x.md=x
        --exclude=a.* *.txt /           | b.txt=b
        --exclude=* --exclude=!in/y.rs src /  | in/:750:7 in/y.rs=y
        --parents src/m.rs a.txt /x/    | x/ x/a.txt=a x/src/:700 x/src/m.rs=m:755
        --parents **/*.md /             | src/:700 src/in/:750:7 src/in/x.md=x
        --parents src/./in /            | in/:750:7 in/x.md=x in/y.rs=y
        --parents to-a to-src/m.rs /    | to-a>/a.txt to-src/:700 to-src/m.rs=m:755
        --parents src/none /            | "/src/none": not found"#;
    for case in cases.trim().lines() {
        let (line, want) = case.split_once('|').unwrap();
        assert_eq!(add(&tree(CONTEXT), line.trim()), want.trim(), "{line}");
    }
    assert!(add(&tree(CONTEXT), "odd /").starts_with("cannot create /.wh.x:"));
    assert_eq!(
        add(&tree("tmp=x"), ". /"),
        "cannot replace to directory /tmp with file"
    );
}

#[test]
fn archives_are_unpacked_inside_the_image() {
    let unpacked = |tar: &[u8], line| {
        let mut context = Index::default();
        context.insert(Arc::new(file("it", tar))).unwrap();
        add(&context, line)
    };
    let tar = tar_of(&tree("bin/x=x:4755:3 file/ home=h"));
    assert_eq!(
        unpacked(&tar, "it /"),
        "file/ home=h usr/ usr/bin/ usr/bin/x=x:4755:3"
    );
    assert_eq!(
        unpacked(&tar_of(&tree("x=x")), "--chown=2 it /n"),
        "n/:755:2 n/x=x:644:2"
    );
    assert!(unpacked(&tar[..700], "it /").starts_with("cannot unpack it: "));

    let mut through_link = tar_of(&tree("up>../../.."));
    through_link.truncate(archive::BLOCK);
    through_link.extend(tar_of(&tree("up/x=x")));
    assert_eq!(unpacked(&through_link, "it /n/"), "n/ n/up>../../.. x=x");

    let mut header = tar::Header::from_byte_slice(&tar[..archive::BLOCK]).clone();
    header.as_old_mut().name[..4].copy_from_slice(b"../x");
    header.set_cksum();
    assert_eq!(
        unpacked(header.as_bytes(), "it /n/"),
        "cannot unpack it: \"../x\" is outside of the archive"
    );
}

#[test]
fn a_copy_from_disk_keeps_hard_links_and_symlinks_cannot_escape() {
    let temp = tempfile::tempdir().unwrap();
    let root = temp.path().join("root");
    std::fs::create_dir_all(root.join("d")).unwrap();
    std::fs::write(temp.path().join("outside"), "o").unwrap();
    std::fs::write(root.join("d/a"), "a").unwrap();
    std::fs::hard_link(root.join("d/a"), root.join("d/b")).unwrap();
    std::os::unix::fs::symlink("../outside", root.join("out")).unwrap();
    let disk = Disk::new(std::fs::File::open(root).unwrap());
    assert_eq!(add(&disk, "--chown=0 --chmod=644 d /"), "a=a b&a");
    assert_eq!(add(&disk, "--chown=0 --chmod=644 --exclude=a d /"), "b=a");
    assert_eq!(add(&disk, "out /"), "\"/out\": not found");
}

#[test]
fn long_names_and_unnormalized_link_targets_are_preserved() {
    let text = format!("{0}/ {0}/l>./{0}//x/", "n".repeat(200));
    assert_eq!(text_of(&tree(&text)), text);
}

#[test]
fn scripts_with_crlf_cause_a_warning() {
    let context = tree("bad=#!/bin/sh\r\nx good=#!/bin/sh\nx\r\n text=a\r\n lib.rs=#![no_std]\r\n");
    let warning = hashed(&context, ". /").warning.unwrap();
    assert!(
        warning.starts_with("the #! line of \"bad\" has"),
        "{warning}"
    );
    assert_eq!(hashed(&context, "good /").warning, None);
}

#[test]
fn the_hash_covers_portable_attributes_but_not_times() {
    let with = |change: &dyn Fn(&mut images::tarball::Entry)| {
        let (mut context, mut node) = (Index::default(), file("f", b"f"));
        change(&mut node.entry);
        context.insert(Arc::new(node)).unwrap();
        hashed(&context, "f /").hash
    };
    let plain = with(&|_| ());
    assert_eq!(with(&|entry| entry.mtime = (1, 2)), plain);
    assert_ne!(with(&|entry| entry.gid = 1), plain);
    for (name, counts) in [
        ("security.capability", true),
        ("user.x", true),
        ("security.selinux", false),
    ] {
        assert_eq!(
            with(&|entry| entry.xattrs.push((name.into(), vec![1]))) != plain,
            counts,
            "{name}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_hash_changes_when_and_only_when_the_layer_does(
        kinds in prop::collection::vec("(/|=x?|>x{1,2})(:700(:1)?)?", 5),
        changed in 0..4usize,
        line in "(--exclude=a )?(--parents )?[.d] /n/",
    ) {
        let context = |kinds: &[String]| {
            let words = ["a", "b", "d/a", "d/b"].iter().zip(kinds);
            tree(&words.map(|(path, kind)| format!("{path}{kind} ")).collect::<String>())
        };
        let mut others = kinds.clone();
        others.swap_remove(changed);
        let (before, after) = (context(&kinds), context(&others));
        prop_assert_eq!(
            hashed(&before, &line).hash == hashed(&after, &line).hash,
            add(&before, &line) == add(&after, &line)
        );
    }
}
