//! The dashboard in Chromium. Needs root, Node and Chromium.

use anyhow::Result;
use test_support::not_checked;

#[test]
fn the_dashboard_shows_and_changes_a_cluster() -> Result<()> {
    let Some(web) = std::env::var_os("STARLING_WEB") else {
        not_checked(
            "dashboard-tools",
            "STARLING_WEB does not name crates/client/dashboard/web with its packages installed",
        );
        return Ok(());
    };
    cluster_tests::dashboard::browse(web.as_ref())
}
