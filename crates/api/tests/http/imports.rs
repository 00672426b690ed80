//! Importing an archive into a claimed volume.

use crate::fake::NOW;
use model::volume::moves::{Move, Phase};
use model::{Claim, ClaimState, Timestamp};
use std::sync::Arc;

#[tokio::test]
async fn a_volume_gets_no_archive_until_its_move_has_ended() {
    let (server, fake) = crate::start();
    let mut claim = {
        let mut state = fake.state();
        state.node_answer = Some("{}".into());
        let beta = &state.nodes[1].node;
        Claim::with_mark("data".into(), "t1".into(), "db", beta, ClaimState::Marked)
    };
    for (phase, status, archives) in [(Phase::Finishing, 409, 0), (Phase::Failed, 200, 1)] {
        claim.moved = Some(Box::new(Move {
            id: "m1".into(),
            receiver: "n1".into(),
            from: "beta".into(),
            to: "alpha".into(),
            phase,
            progress: Default::default(),
            copied: false,
            since: Timestamp(NOW),
            stopped_at: None,
            error: String::new(),
            fault: None,
            undoes: None,
        }));
        fake.state().claims = vec![Arc::new(claim.clone())];
        let (path, empty_tar) = ("/volumes/data/import?force=1", "\0".repeat(1024));
        let response = server.send("POST", path, &[], Some(empty_tar)).await;
        response.expect(status);
        assert_eq!(fake.state().node_requests.len(), archives);
    }
}
