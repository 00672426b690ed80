//! Hosts that the swarm does not reboot, although it should.

use crate::{Kind, on_host, since};
use leader::reboots::survey::{Survey, Trouble};
use model::problem::Problem;
use model::{Node, Timestamp};
use store::Store;

const SET_COMMAND: &str = "set reboot-command in its /etc/starling/daemon.json and reload the daemon, or reboot it yourself";

pub(crate) fn of_swarm(view: &Store, survey: &Survey, now: Timestamp) -> Vec<Problem> {
    let all = survey.troubles(view, now).into_iter();
    all.map(|(node, trouble)| of_node(node, trouble)).collect()
}

fn of_node(node: &Node, trouble: Trouble) -> Problem {
    let (id, name, skipped) = (node.id.as_str(), node.hostname(), Kind::RebootSkipped);
    let problem = match trouble {
        Trouble::NotRebooted => Kind::RebootIncomplete.warning(
            id,
            format!("the reboot-command of {name} has not rebooted it, and no other host is rebooted meanwhile"),
            "reboot it yourself, or correct that command and restart its daemon",
        ),
        Trouble::Unfit { why, since: None } => {
            let text = format!("the window cannot reboot {name}, because {why}");
            skipped.note(id, text, SET_COMMAND)
        }
        Trouble::Unfit { why, since: at } => {
            let text = format!("{name} asks for a reboot, and the window skips it, because {why}");
            since(at, skipped.warning(id, text, SET_COMMAND))
        }
        Trouble::PassedOver(at) => {
            let text = format!("{name} still asks for a reboot after a whole window");
            let remedy = format!(
                "see 'starling node reboot --status'; run 'starling node reboot {name}', or raise --window-length"
            );
            since(at, skipped.warning(id, text, remedy))
        }
    };
    Problem {
        node: id.into(),
        ..on_host(name, problem)
    }
}
