//! The record checker finds each way in which a copy can differ from its input.

use milena_nemesis::history::numbers::check;

#[test]
fn only_an_exact_copy_passes() {
    let input = vec![(0, 1), (0, 2), (1, 3)];
    assert!(check(&input, &vec![(1, 3), (0, 1), (0, 2)]).is_good());
    for (bug, copy) in [
        ("lost", vec![(0, 2), (1, 3)]),
        ("lost at the end", vec![(0, 1), (1, 3)]),
        ("repeated", vec![(0, 1), (0, 2), (0, 2), (1, 3)]),
        ("never written", vec![(0, 1), (0, 2), (0, 9), (1, 3)]),
        ("reordered", vec![(0, 2), (0, 1), (1, 3)]),
        ("in another partition", vec![(0, 1), (1, 3), (1, 2)]),
    ] {
        assert!(!check(&input, &copy).is_good(), "{bug}");
    }
}
