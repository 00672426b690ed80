//! Deploys, promotions, rollbacks and returns of whole stacks.

use super::*;
use crate::{may_lend, may_return, rollback_steps};
use model::route::Route;
use model::stack::{
    DeployedService, RollbackStep, StackAction, StackCause, StackChange, StackDeploy, StackMember,
    StackRevision, StackStep, StackWrite,
};

fn act(world: &World, stack: &str, action: StackAction) -> Result<Write, ControlError> {
    let (name, after) = (stack.into(), 0);
    world.write(Write::Stack(StackWrite {
        name,
        after,
        action,
    }))
}

#[test]
fn a_deployer_forgets_only_its_own_stacks() {
    let forget = |stack| act(&World::new(), stack, StackAction::Forget);
    forget("shop").unwrap();
    refused(forget("blog"), "not one of your stacks");
}

#[test]
fn a_promotion_needs_the_rights_only_for_services_with_canaries() {
    let promote = |update_canary| {
        let mut next = privileged();
        Arc::make_mut(&mut next).update_canary = update_canary;
        act(
            &World::with([web(|_| {}), next]),
            "shop",
            StackAction::Promote,
        )
    };
    promote(0).unwrap();
    refused(promote(1), "--privileged");
}

#[test]
fn an_atomic_deploy_removes_no_service_that_its_return_could_not_create() {
    let prune = |spec, timeout| {
        let plan = StackDeploy {
            remove: vec!["shop_web".into()],
            timeout,
            ..StackDeploy::default()
        };
        act(&World::with([spec]), "shop", StackAction::Deploy(plan))
    };
    let atomic = Some(model::stack::DEFAULT_TIMEOUT);
    prune(web(|_| {}), atomic).unwrap();
    prune(privileged(), None).unwrap();
    refused(prune(privileged(), atomic), "--privileged");
}

#[test]
fn a_service_that_a_deploy_creates_again_inherits_no_volume_from_an_admin() {
    let spec = web(|s| volume(s, "shop_eu_data"));
    let deploy = |version| {
        let services = vec![DeployedService {
            version,
            spec: spec.clone(),
        }];
        let plan = StackDeploy {
            services,
            ..StackDeploy::default()
        };
        act(
            &World::with([spec.clone()]),
            "shop",
            StackAction::Deploy(plan),
        )
    };
    deploy(1).unwrap();
    refused(deploy(0), "reserved for stack shop_eu");
}

#[test]
fn a_rollback_needs_the_rights_for_the_current_and_the_earlier_spec() {
    let roll_back = |then, now| {
        let mut world = World::with([then]);
        let step = StackStep::Record {
            may_return: false,
            cause: StackCause::Deploy,
            restores: 0,
            timeout: None,
            source: Default::default(),
        };
        let (name, after) = ("shop".into(), 0);
        world.apply(Change::Stack(Box::new(StackChange { name, after, step })));
        world.put(now);
        act(&world, "shop", StackAction::Rollback(1))
    };
    roll_back(web(|_| {}), web(|s| container(s).image = "other".into())).unwrap();
    refused(roll_back(web(|_| {}), privileged()), "in its current spec");
    refused(roll_back(privileged(), web(|_| {})), "to roll back to");
}

#[test]
fn a_deployers_rollback_marks_the_volumes_that_may_have_been_dropped_since() {
    let mark = |world: &World, actor: Actor, spec: &Arc<ServiceSpec>| {
        let member = StackMember {
            spec: spec.clone(),
            revision: 1,
            is_written: true,
        };
        let target = StackRevision {
            services: vec![member],
            ..StackRevision::default()
        };
        let steps = rollback_steps(&world.0, &actor.grant, "shop", &target);
        steps[0].spec().task.volumes_of.clone()
    };
    let (removed, then) = (World::new(), web(|s| volume(s, "shop_data")));
    assert_eq!(mark(&removed, deployer(), &then).as_deref(), Some("shop"));
    assert_eq!(mark(&removed, Actor::root(), &then), None);
    assert_eq!(mark(&removed, deployer(), &web(|_| {})), None);
    let updated = World::with([then.clone(), web(checked)]);
    assert_eq!(mark(&updated, deployer(), &then), None);
}

fn routed(spec: &mut ServiceSpec) {
    spec.routes = vec![Route::parse("r", "https://bank.test,port=80").unwrap()];
}

#[test]
fn a_return_has_the_rights_that_its_user_has_now() {
    let world = World::new().in_cluster();
    let create = |user, stack, spec| may_return(&world.0, user, stack, &RollbackStep::Create(spec));
    for user in ["root", "ann"] {
        create(user, "shop", privileged()).unwrap();
    }
    create("ci", "shop", web(|_| {})).unwrap();
    for (user, stack, spec, reason) in [
        ("removed", "shop", web(|_| {}), "may no longer deploy"),
        (
            "ci",
            "bank",
            service("bank", "web", |_| {}),
            "may no longer deploy",
        ),
        ("ci", "shop", privileged(), "--privileged"),
        ("ci", "shop", web(routed), "a route for bank.test"),
        (
            "ci",
            "shop",
            web(|s| join(s, "proxy", &["bank_db"])),
            "service of another stack",
        ),
    ] {
        let why = create(user, stack, spec).unwrap_err();
        assert!(why.contains(reason), "{why}");
    }
}

#[test]
fn a_removed_service_keeps_its_routes_only_for_a_user_who_may_change_it() {
    let mut both = privileged();
    routed(Arc::make_mut(&mut both));
    for (actor, spec, may_stay) in [
        (admin(), both.clone(), true),
        (deployer(), both, false),
        (deployer(), privileged(), true),
        (deployer(), web(routed), true),
    ] {
        let world = World::with([spec]);
        assert_eq!(may_lend(&world.0, &actor.grant, world.web()), may_stay);
    }
}
