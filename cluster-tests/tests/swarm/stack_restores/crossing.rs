//! A sample of the simulator's histories of a stack (`sim::volumes::stack`), on real daemons.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Story, eventually};
use test_support::DEADLINE;

use super::shop::Shop;
use crate::backup::has;

#[test]
fn a_stack_keeps_its_rows_when_its_changes_cross() -> Result<()> {
    let (story, shop) = (Story::begin("changes that cross"), Shop::start()?);
    let reads = |rows: &[u32]| {
        let found = shop.rows("shop")?;
        ensure!(found == rows, "{found:?} instead of {rows:?}");
        Ok(())
    };
    shop.write(1)?;
    shop.back_up()?;

    story.step("the host is lost just after a volume was added", || {
        shop.await_protection()?;
        let primary = shop.host("current")?;
        shop.sh(
            r#"sed -i 's|"rows:/data"|&, "wal:/wal"|; s|^volumes: {|&wal: {}, |' ../compose.yaml"#,
        )?;
        shop.deploy()?;
        shop.write(2)?;
        primary.crash()?;
        eventually("the others fail over", DEADLINE, || {
            ensure!(shop.host("current")?.name() != primary.name());
            Ok(())
        })?;
        // If the new volume had no standby yet, its service waits for that, and the volume then follows.
        primary.start()?;
        shop.cluster.wait_all_ready()?;
        reads(&[1, 2])
    })?;
    story.step("a renamed service writes only after the old one", || {
        shop.sh("sed -i 's/^  db:/  store:/' ../compose.yaml")?;
        let deploy = "! RELEASE=1 starling stack deploy --resolve-image never -c ../compose.yaml";
        for how in ["--dry-run", ""] {
            has(&shop.sh(&format!("{deploy} {how} shop"))?, "--prune")?;
        }
        shop.sh("sed -i 's/^  store:/  db:/' ../compose.yaml")
            .map(drop)
    })?;
    story.step("a volume's restore keeps what it replaces", || {
        shop.await_protection()?;
        shop.back_up()?;
        let newest = "starling volume backup ls -q shop_rows | tail -n 1";
        let backup = shop.sh(newest)?;
        shop.write(3)?;
        let restore = "starling volume backup restore --force shop_rows --id";
        has(
            &shop.sh(&format!("{restore} {backup}"))?,
            "the former data is in",
        )?;
        eventually("the service reads the backup", DEADLINE, || {
            shop.sh(
                "starling service exec shop_db sh -c 'grep 1 /data/rows && ! grep 3 /data/rows'",
            )
        })?;
        let copies =
            shop.sh("starling volume copies --format '{{.Kind}} {{.Host}} {{.ID}}' shop_rows")?;
        let own = format!("old copy {} ", shop.host("current")?.name());
        let former = copies.lines().find_map(|it| it.strip_prefix(&own));
        shop.sh(&format!(
            "starling volume use --force shop_rows {}",
            former.with_context(|| copies.clone())?
        ))?;
        reads(&[1, 2, 3])
    })?;
    shop.cluster.take_down()
}
