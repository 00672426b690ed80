//! Input that is compressed, damaged, or not a tar at all.

use crate::support::{Member, TestStore, gzip, listing, tar};

#[tokio::test]
async fn all_of_dockers_compressions_are_read() {
    let store = TestStore::new();
    let plain = tar(&[Member::file("a", &[7; 50_000]), Member::file("b", b"x")]);
    let file = store.path("plain.tar");
    std::fs::write(&file, &plain).unwrap();
    let want = store.import(plain.clone()).await.unwrap();
    let want = listing(&store.layer(&want));
    let mut command = std::process::Command::new("busybox");
    let bzip2 = crate::support::run(command.args(["bzip2", "-c"]).arg(&file)).stdout;
    let options = lzma_rust2::XzOptions::with_preset(9);
    let mut xz = lzma_rust2::XzWriter::new(Vec::new(), options).unwrap();
    std::io::Write::write_all(&mut xz, &plain).unwrap();
    let mut xz = xz.finish().unwrap();
    // Parallel compressors write one stream after another.
    let half = plain.len() / 2;
    let [one, two] = [&plain[..half], &plain[half..]].map(|part| {
        let mut writer = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        std::io::Write::write_all(&mut writer, part).unwrap();
        writer.finish().unwrap()
    });
    let parallel = [one, two].concat();
    for cut in [bzip2.len() / 2, bzip2.len() - 1] {
        let error = store.import(bzip2[..cut].to_vec()).await.unwrap_err();
        let damaged = "the tar is damaged or cut short: ";
        assert!(error.to_string().starts_with(damaged), "{error}");
    }
    for packed in [gzip(&plain), bzip2, parallel, xz.clone()] {
        let id = store.import(packed).await.unwrap();
        assert_eq!(listing(&store.layer(&id)), want);
    }
    // The first block's header requests the largest dictionary, and has a valid checksum.
    assert_eq!(xz[13..16], [0, 0x21, 1], "no sizes, one filter");
    xz[16] = 40;
    let end = 12 + usize::from(xz[12]) * 4;
    let mut sum = flate2::Crc::new();
    sum.update(&xz[12..end]);
    xz[end..end + 4].copy_from_slice(&sum.sum().to_le_bytes());
    let error = store.import(xz).await.unwrap_err().to_string();
    assert!(error.contains("xz: needed memory too big"), "{error}");
}

#[tokio::test]
async fn damaged_tars_are_refused_with_a_reason() {
    let store = TestStore::new();
    let good = tar(&[Member::file("a", &[7; 5000]), Member::file("b", b"x")]);
    let before = store.contents();
    for cut in [100, 512, 600, 5000, 6000] {
        let error = store.import(good[..cut].to_vec()).await.err();
        // At 512 the header of `a` is complete, but its data is not.
        let text = error.unwrap_or_else(|| panic!("cut at {cut}")).to_string();
        assert!(
            text.starts_with("the tar is damaged or cut short: "),
            "{cut}: {text}"
        );
    }
    let packed = gzip(&good);
    for cut in [5, packed.len() / 2, packed.len() - 4] {
        let text = store
            .import(packed[..cut].to_vec())
            .await
            .expect_err("a truncated gzip stream")
            .to_string();
        assert!(
            text.starts_with("the tar is damaged or cut short: "),
            "{cut}: {text}"
        );
    }
    let mut wrong = packed.clone();
    let sum = wrong.len() - 6;
    wrong[sum] ^= 1;
    let text = store
        .import(wrong)
        .await
        .expect_err("a wrong gzip checksum")
        .to_string();
    assert!(
        text.starts_with("the tar is damaged or cut short: "),
        "{text}"
    );
    let noise: Vec<u8> = (0..5000_u32)
        .map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8)
        .collect();
    for (bytes, want) in [
        (
            noise,
            "the tar is damaged or cut short: a member's header has a wrong checksum",
        ),
        (
            b"BZh91AY&SY".to_vec(),
            "the tar is damaged or cut short: decompression not finished but EOF reached",
        ),
        (
            b"\x04\x22\x4d\x18lz4".to_vec(),
            "lz4 compression is not supported: compress with gzip, bzip2, xz or zstd, or not at all",
        ),
        (
            b"PK\x03\x04".to_vec(),
            "it is a zip archive, not a tar: unpack it and create a tar of its files",
        ),
        (
            b"070701".to_vec(),
            "it is a cpio archive, not a tar: unpack it and create a tar of its files",
        ),
        (Vec::new(), "cannot read the tar: nothing was sent"),
    ] {
        assert_eq!(store.import(bytes).await.unwrap_err().to_string(), want);
    }
    assert_eq!(store.contents(), before);
}
