//! Feeds randomly mutated input to the tar and JSON readers. They may reject it but must not panic, and what they
//! accept must be consistent.

use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;

use serde_json::{Value, json};
use tar::{EntryType, Header};

use crate::digest::Digest;
use crate::document::{ConfigDocument, MANIFEST_TYPES, Manifest, OCI_CONFIG, OCI_LAYER};
use crate::layers::{self, MAX_LAYERS};
use crate::pull::platform::Wanted;
use crate::store::Store;
use crate::tarball::TarReader;

/// The number of cases per target in the gate. They take a few seconds.
const CASES: u64 = 500;
const NUMBERS: [&str; 12] = [
    "0",
    "1",
    "3",
    "-1",
    "512",
    "1.5",
    "0,3",
    "4294967296",
    "9223372036854775807",
    "-9223372036854775808.9",
    "18446744073709551615",
    "18446744073709551615,2",
];
const PAX_KEYS: [&str; 14] = [
    "size",
    "uid",
    "mtime",
    "path",
    "linkpath",
    "SCHILY.xattr.user.a",
    "GNU.sparse.size",
    "GNU.sparse.realsize",
    "GNU.sparse.map",
    "GNU.sparse.major",
    "GNU.sparse.minor",
    "GNU.sparse.numblocks",
    "GNU.sparse.offset",
    "GNU.sparse.numbytes",
];

/// SplitMix64.
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % end as u64) as usize
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    fn scribble(&mut self, bytes: &mut [u8]) {
        let (at, any) = (self.below(bytes.len()), self.below(256) as u8);
        let byte = self.pick(&[0, 0x7f, 0x80, 0xff, b'7', b' ', b'\n', any]);
        bytes[at..]
            .iter_mut()
            .take(self.pick(&[1, 1, 8, 12]))
            .for_each(|place| *place = byte);
    }

    fn damage(&mut self, bytes: &mut Vec<u8>) {
        match self.below(6) {
            0 => bytes.truncate(self.below(bytes.len())),
            1 => self.scribble(bytes),
            _ => {}
        }
    }
}

/// `case` returns whether its input was accepted.
fn fuzz(case: impl Fn(&mut Rng) -> bool) {
    test_support::fuzz(CASES, |seed| case(&mut Rng(seed)));
}

/// Mutates headers before computing their checksums, because the reader stops at a bad checksum.
fn odd_tar(rng: &mut Rng) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for _ in 0..=rng.below(3) {
        let mut records: Vec<_> = (0..rng.below(5))
            .map(|_| (rng.pick(&PAX_KEYS), rng.pick(&NUMBERS).as_bytes()))
            .collect();
        if rng.below(8) == 0 {
            records.extend([
                ("GNU.sparse.major", &b"1"[..]),
                ("GNU.sparse.minor", b"0"),
                ("GNU.sparse.realsize", b"600"),
            ]);
        }
        tar.append_pax_extensions(records).unwrap();
        let mut data = [(); 3]
            .map(|()| format!("{}\n", rng.pick(&NUMBERS)))
            .concat()
            .into_bytes();
        let kind = rng.pick(b"000000123456SLKxgV");
        data.resize(
            if b"123456".contains(&kind) {
                0
            } else {
                rng.pick(&[0, 3, 515])
            },
            0,
        );
        let mut header = rng.pick(&[Header::new_gnu(), Header::new_ustar(), Header::new_old()]);
        header.set_path("a/b").unwrap();
        header.set_entry_type(EntryType::new(kind));
        header.set_size(data.len() as u64);
        for _ in 0..rng.below(3) {
            rng.scribble(header.as_mut_bytes());
        }
        header.set_cksum();
        tar.append(&header, &data[..]).unwrap();
    }
    tar.into_inner().unwrap()
}

fn read_tar(bytes: &[u8]) -> io::Result<()> {
    let tar = crate::compression::decompress(bytes)?.map_err(|other| io::Error::other(other.0))?;
    let mut reader = TarReader::new(tar);
    while let Some(entry) = reader.next_entry()? {
        let stored = io::copy(&mut reader, &mut io::sink())?;
        match &entry.sparse {
            None => assert_eq!(stored, entry.size),
            Some(chunks) => assert!(
                chunks
                    .iter()
                    .all(|chunk| chunk.offset + chunk.length <= entry.size)
            ),
        }
    }
    Ok(())
}

#[test]
fn tars_are_read_or_refused() {
    fuzz(|rng| {
        let mut bytes = odd_tar(rng);
        if rng.below(50) == 0 {
            let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            gzip.write_all(&bytes).unwrap();
            bytes = gzip.finish().unwrap();
        }
        rng.damage(&mut bytes);
        read_tar(&bytes).is_ok()
    });
}

/// Uses few names, so that entries pass through each other's links, which point to the test's own directory `outside`.
fn tar_of_links(rng: &mut Rng, outside: &str) -> Vec<u8> {
    let names = [
        "a",
        "b",
        "a",
        "b",
        "a/b",
        "a/file",
        "b/file",
        "a/b/file",
        "a/.wh.file",
        ".wh.a",
        "a/.wh..wh..opq",
        "a/../b",
    ];
    let file = format!("{outside}/file");
    let targets = [
        outside,
        &file,
        "../../../../outside",
        "../../../../outside/file",
        "a",
        "b/file",
        "a/file",
        "..",
    ];
    let mut tar = tar::Builder::new(Vec::new());
    for _ in 0..=rng.below(4) {
        let records = [
            ("path", rng.pick(&names).as_bytes()),
            ("linkpath", rng.pick(&targets).as_bytes()),
        ];
        tar.append_pax_extensions(records).unwrap();
        let mut header = Header::new_ustar();
        header.set_entry_type(EntryType::new(rng.pick(b"0012225")));
        header.set_mode(0o4777);
        header.set_uid(7);
        header.set_size(0);
        header.set_cksum();
        tar.append(&header, io::empty()).unwrap();
    }
    tar.into_inner().unwrap()
}

#[test]
fn links_cannot_escape_layers() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(&directory.path().join("store")).unwrap();
    let outside = directory.path().join("outside");
    std::fs::create_dir(&outside).unwrap();
    std::fs::write(outside.join("file"), "the host's").unwrap();
    let look = || {
        [outside.clone(), outside.join("file")].map(|path| {
            let seen = path.symlink_metadata().unwrap();
            (
                seen.mode(),
                seen.uid(),
                seen.nlink(),
                seen.len(),
                seen.ctime(),
                seen.ctime_nsec(),
            )
        })
    };
    let before = look();
    fuzz(|rng| {
        let mut staged: Vec<layers::StagedLayer> = Vec::new();
        for _ in 0..2 {
            let tar = tar_of_links(rng, outside.to_str().unwrap());
            let below = staged.last().map(|below| below.layer.chain_id.clone());
            let unpacked = layers::unpack_blob(&store, &tar[..]);
            staged.extend(
                unpacked.and_then(|unpacked| {
                    layers::stage_above(unpacked, (Digest::of(b""), 0), below)
                }),
            );
        }
        let is_whole = layers::complete(&store, &staged).is_ok();
        assert_eq!(look(), before);
        is_whole && staged.len() == 2
    });
}

fn good_documents() -> [Value; 3] {
    let digest = Digest::of(b"");
    let platform = json!({"os": "linux", "architecture": "arm", "variant": "v7"});
    let blob = |kind| json!({"mediaType": kind, "digest": digest, "size": 1, "platform": platform, "annotations": {"a": "b"}});
    [
        json!({"schemaVersion": 2, "mediaType": "", "config": blob(OCI_CONFIG), "layers": [blob(OCI_LAYER)], "manifests": null}),
        json!({"schemaVersion": 2, "mediaType": "", "manifests": [blob(""), blob("")], "layers": null}),
        json!({
            "os": "linux", "rootfs": {"diff_ids": [digest]}, "history": [{"created": "2024-01-02T03:04:05.6+01:00"}],
            "config": {"Cmd": ["sh"], "Env": ["A=b"], "Labels": {"a": "b"}, "Volumes": {"/v": {}}, "StopTimeout": 1},
        }),
    ]
}

fn mutate(rng: &mut Rng, value: &mut Value) {
    let goes_deeper = rng.below(8) > 0;
    match value {
        Value::Object(fields) if goes_deeper && !fields.is_empty() => {
            let at = rng.below(fields.len());
            mutate(rng, fields.values_mut().nth(at).unwrap());
        }
        Value::Array(items) if goes_deeper && !items.is_empty() => mutate(rng, &mut items[0]),
        Value::Array(items) => {
            items.resize(MAX_LAYERS + 1, items.first().cloned().unwrap_or_default())
        }
        Value::String(text) if rng.below(2) == 0 => {
            let at = rng.below(text.len() + 1);
            let odd = [rng.pick(&NUMBERS), "é", "/../", ":"];
            *text = text
                .chars()
                .take(at)
                .chain(rng.pick(&odd).chars())
                .chain(text.chars().skip(at + 1))
                .collect();
        }
        _ => {
            let others = json!([
                null,
                -1,
                u64::MAX,
                1e300,
                "",
                [],
                {},
                [null],
                format!("sha512:{:0128}", 0),
                rng.pick(&MANIFEST_TYPES)
            ]);
            *value = rng.pick(others.as_array().unwrap());
        }
    }
}

#[test]
fn manifests_and_configurations_are_read_or_refused() {
    let good = good_documents();
    // Digests become file names.
    let is_sound = |digest: &Digest| {
        digest.is_sha256() && digest.hex().bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    fuzz(|rng| {
        let mut document = rng.pick(&good);
        (0..=rng.below(3)).for_each(|_| mutate(rng, &mut document));
        let mut bytes = document.to_string().into_bytes();
        rng.damage(&mut bytes);
        if let Ok(config) = ConfigDocument::parse(&bytes) {
            assert!(
                config.diff_ids().len() <= MAX_LAYERS && config.diff_ids().iter().all(is_sound)
            );
            for step in config.history.iter().flatten() {
                step.created_unix_nanos();
            }
        }
        match Manifest::parse(&bytes) {
            Ok((Manifest::Image { config, layers }, kind)) => {
                assert!(
                    layers
                        .iter()
                        .chain([&config])
                        .all(|blob| is_sound(&blob.digest))
                );
                assert!(!MANIFEST_TYPES[..2].contains(&kind.as_str()));
                true
            }
            Ok((Manifest::List(list), _)) => {
                Wanted::parse("arm64").unwrap().choose(&list).is_some()
            }
            Err(_) => false,
        }
    });
}
