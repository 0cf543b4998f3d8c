"""Shows that the soak's checks can fail, with one planted violation each. `run` starts with it."""

import unittest
from collections.abc import Callable

from .ledger import ABORTED, Cursor, Ledger, ViolationError, check_table
from .verdict import Sample, judge_counts, judge_growth


class Records(unittest.TestCase):
    def setUp(self) -> None:
        self.ledger = Ledger("topic", 0)
        self.cursor = self.new_cursor(may_rewind=False)

    def new_cursor(self, *, may_rewind: bool) -> Cursor:
        return Cursor("a reader", {("topic", 0): self.ledger}, may_rewind=may_rewind)

    def read(self, *numbers: int, first_offset: int = 0) -> None:
        for offset, number in enumerate(numbers, first_offset):
            self.cursor.read("topic", 0, offset, self.ledger.value(number))

    def test_a_dropped_record_fails(self) -> None:
        self.assertRaisesRegex(ViolationError, "1 is lost", self.read, 0, 2)

    def test_a_dropped_last_record_stays_unread(self) -> None:
        self.ledger.acknowledge(self.ledger.value(2), 2)
        self.read(0, 1)
        self.assertEqual(self.cursor.unread(), {"topic-0": 1})

    def test_reordered_records_fail(self) -> None:
        self.assertRaisesRegex(ViolationError, "reordered", self.read, 0, 2, 1)

    def test_a_duplicate_fails_even_in_a_group(self) -> None:
        self.cursor = self.new_cursor(may_rewind=True)
        self.assertRaisesRegex(ViolationError, "1 instead of 2", self.read, 0, 1, 1)

    def test_only_a_group_may_read_an_offset_again(self) -> None:
        self.read(0, 1)
        self.assertRaisesRegex(ViolationError, "had passed", self.read, 0)
        self.cursor = self.new_cursor(may_rewind=True)
        self.read(0, 1)
        self.read(0, 1, 2)

    def test_an_aborted_record_fails(self) -> None:
        self.assertRaisesRegex(ViolationError, "aborted", self.cursor.read, "topic", 0, 0, ABORTED)

    def test_a_corrupt_record_fails(self) -> None:
        self.assertRaisesRegex(ViolationError, "corrupt", self.cursor.read, "topic", 0, 0, b"0:x")

    def test_a_mirror_with_other_offsets_fails(self) -> None:
        self.ledger.acknowledge(self.ledger.value(0), 0)
        self.assertRaisesRegex(ViolationError, "also seen at 0", self.read, 0, first_offset=1)

    def test_a_key_that_compaction_has_set_back_fails(self) -> None:
        check_table("table", [(1, 0), (2, 1), (1, 2)], {1: 2, 2: 1})
        with self.assertRaisesRegex(ViolationError, "key 1 has lost version 2"):
            check_table("table", [(1, 0), (2, 1), (2, 3)], {1: 2, 2: 1})


def samples(memory: Callable[[int], float], uploads: Callable[[int], int] = int) -> list[Sample]:
    """Returns two hours of one process, given its measures as functions of the time."""
    return [
        Sample(
            seconds=seconds,
            retention_seconds=600,
            is_under_load=True,
            cpu_seconds=0,
            usage={"node": {"pid": 7, "anonymous MiB": memory(seconds)}},
            counts={"uploads": uploads(seconds)},
            outcome=None,
        )
        for seconds in range(15, 7200, 15)
    ]


class Samples(unittest.TestCase):
    def test_growth_during_the_warm_up_passes(self) -> None:
        self.assertEqual(judge_growth(samples(lambda seconds: min(seconds, 900) / 30))[1], [])

    def test_a_leak_of_4_kib_per_second_fails(self) -> None:
        [failure] = judge_growth(samples(lambda seconds: 30 + seconds / 256))[1]
        self.assertIn("anonymous MiB grew", failure)

    def test_a_run_that_is_too_short_fails(self) -> None:
        [failure] = judge_growth(samples(float)[:100])[1]
        self.assertIn("cannot be judged", failure)

    def test_a_feature_that_is_unused_or_stops_fails(self) -> None:
        self.assertEqual(judge_counts(samples(float)), [])
        self.assertEqual(judge_counts(samples(float, lambda _: 0)), ["no uploads"])
        stopped = samples(float, lambda seconds: min(seconds, 900))
        self.assertEqual(judge_counts(stopped), ["no uploads in the second half"])

    def test_a_fault_that_never_occurs_fails(self) -> None:
        run = samples(float)
        for sample in run:
            sample["counts"] |= {"faults: kill": 1, "faults: power cut": 0}
        self.assertEqual(judge_counts(run), ["no faults: power cut"])
