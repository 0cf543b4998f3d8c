//! DescribeGroups, ListGroups and DeleteGroups.

use milena_coordinators::group::{GroupRequest, GroupRequestContext, Reply};
use milena_protocol::api::describe_groups::DescribeGroupsGroup;
use milena_protocol::error_code::ErrorCode;

use super::world::{CoordinatorFixture, GROUP, reads};

fn describe(world: &mut CoordinatorFixture, version: i16) -> DescribeGroupsGroup {
    let caller = GroupRequestContext { version, ..Default::default() };
    match world.ask(GroupRequest::Describe(caller, GROUP.into())) {
        Reply::Describe(group) => group,
        other => panic!("{other:?}"),
    }
}

fn list(world: &mut CoordinatorFixture, states: &[&str], types: &[&str]) -> Vec<String> {
    let texts = |names: &[&str]| names.iter().map(|name| (*name).into()).collect();
    match world.ask(GroupRequest::List { states: texts(states), types: texts(types) }) {
        Reply::List(groups) => {
            let displayed = |group: &milena_protocol::api::list_groups::ListGroupsGroup| {
                format!("{} {} {}", group.group_id, group.group_state, group.group_type)
            };
            groups.iter().map(displayed).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn delete(world: &mut CoordinatorFixture) -> ErrorCode {
    match world.ask(GroupRequest::Delete(GROUP.into())) {
        Reply::Delete(result) => result.error_code,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_group_is_described() {
    let mut world = CoordinatorFixture::new();
    let absent = describe(&mut world, 5);
    assert_eq!((absent.error_code, absent.group_state.as_str()), (ErrorCode::NONE, "Dead"));
    let absent = describe(&mut world, 6);
    assert_eq!(absent.error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    let (members, _) = world.stable(2);
    let group = describe(&mut world, 6);
    assert_eq!((group.group_state.as_str(), group.protocol_data.as_str()), ("Stable", "range"));
    for member in &group.members {
        assert_eq!(member.member_metadata, reads(&["topic"]));
        assert_eq!(member.member_assignment, format!("of {}", member.member_id).as_bytes());
    }
    world.send_join(&members[0]);
    let group = describe(&mut world, 6);
    assert_eq!(group.group_state.as_str(), "PreparingRebalance");
    assert!(group.members.iter().all(|member| member.member_assignment.is_empty()));
}

#[test]
fn lists_are_filtered_by_state_and_type() {
    let mut world = CoordinatorFixture::new();
    world.stable(1);
    let displayed = [format!("{GROUP} Stable classic")];
    assert_eq!(list(&mut world, &[], &[]), displayed);
    assert_eq!(list(&mut world, &["stable"], &["Classic"]), displayed);
    assert!(list(&mut world, &["Empty"], &[]).is_empty());
    assert!(list(&mut world, &[], &["consumer"]).is_empty());
}

/// A group with members keeps its offsets, and a deleted group does not come back.
#[test]
fn only_groups_without_members_are_deleted() {
    let mut world = CoordinatorFixture::new();
    assert_eq!(delete(&mut world), ErrorCode::GROUP_ID_NOT_FOUND);
    let (members, _) = world.stable(1);
    assert_eq!(delete(&mut world), ErrorCode::NON_EMPTY_GROUP);
    world.leave(&members[0].id);
    assert_eq!(list(&mut world, &[], &[]), [format!("{GROUP} Empty classic")]);
    assert_eq!(delete(&mut world), ErrorCode::NONE);
    world.crash();
    assert!(list(&mut world, &[], &[]).is_empty());
    // A group id may be empty, as for clients that do not set one.
    match world.ask(GroupRequest::Delete("".into())) {
        Reply::Delete(result) => assert_eq!(result.error_code, ErrorCode::GROUP_ID_NOT_FOUND),
        other => panic!("{other:?}"),
    }
}
