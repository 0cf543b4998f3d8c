//! The paged list of all committed offsets.

use milena_coordinators::group::{
    GroupProgress, GroupProgressPage, GroupRequest, GroupRequestContext, Reply,
};

use super::requests::commit_request;
use super::world::{CoordinatorFixture, GROUP};

fn commit(world: &mut CoordinatorFixture, group: &str, topic: &str, partitions: i32) {
    let offsets = Vec::from_iter((0..partitions).map(|index| (index, 10 + i64::from(index))));
    let mut request = commit_request("", -1, topic, &offsets);
    request.group_id = group.into();
    world.ask(GroupRequest::Commit(GroupRequestContext::default(), request));
}

fn page(
    world: &mut CoordinatorFixture,
    behind: Option<GroupProgress>,
    max_rows: usize,
) -> GroupProgressPage {
    match world.ask(GroupRequest::Progress { behind, max_rows }) {
        Reply::Progress(page) => page,
        other => panic!("{other:?}"),
    }
}

fn display(row: &GroupProgress) -> String {
    let committed = row.committed.as_ref().map(|position| {
        format!(" {}-{} at {}", position.topic, position.partition, position.offset)
    });
    format!("{} {}{}", row.group, row.members, committed.unwrap_or_default())
}

/// No page size may omit a group or list an offset twice.
#[test]
fn all_pages_together_are_complete() {
    let mut world = CoordinatorFixture::new();
    assert_eq!(page(&mut world, None, 5), GroupProgressPage::default());
    // Its name sorts between the others; it has members and no offsets.
    world.stable(2);
    commit(&mut world, "a", "t", 2);
    commit(&mut world, "a", "u", 1);
    commit(&mut world, "z", "t", 1);
    let group = format!("{GROUP} 2");
    let expected = ["a 0 t-0 at 10", "a 0 t-1 at 11", "a 0 u-0 at 10", &group, "z 0 t-0 at 10"];
    for max_rows in 1..=6 {
        let mut rows: Vec<String> = Vec::new();
        let mut behind = None;
        loop {
            let page = page(&mut world, behind, max_rows);
            assert!(page.rows.len() <= max_rows);
            rows.extend(page.rows.iter().map(display));
            assert_eq!(rows.len() + page.left, expected.len(), "{max_rows}");
            if page.left == 0 {
                break;
            }
            behind = page.rows.last().cloned();
        }
        assert_eq!(rows, expected, "{max_rows}");
    }
    assert_eq!(page(&mut world, None, 0).left, expected.len());
}
