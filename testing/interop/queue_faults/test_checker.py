"""The checker reports each planted fault, and accepts what at-least-once delivery allows."""

import unittest

from .checker import check_group, check_log, check_target
from .history import DELIVERY_LIMIT, NO_KEY, Delivery, Job, Record

FIRST, SECOND = (0, 0), (0, 1)


def record(serial: int, key: str = "a", due_at: int = 0, releases: int = 0) -> Record:
    return Record(key, Job(serial, due_at, releases, "accept"))


class Groups(unittest.TestCase):
    def setUp(self) -> None:
        self.log = {FIRST: record(0), SECOND: record(1)}
        self.deliveries: list[Delivery] = []

    def deliver(self, place: tuple[int, int], at: int, action: str = "accept") -> Delivery:
        delivery = Delivery("worker", place, self.log[place], action, at - 1, at, at + 2, at + 4)
        self.deliveries.append(delivery)
        return delivery

    def expect(self, *kinds: str, is_ordered: bool = True) -> None:
        found = check_group(self.log, self.deliveries, is_ordered)
        self.assertEqual(list(kinds), [violation.kind for violation in found])

    def test_a_successor_may_arrive_before_the_confirmation(self) -> None:
        self.deliver(FIRST, 10, "reject")
        self.deliver(SECOND, 13)
        self.expect()

    def test_two_records_of_a_key_may_not_be_held_at_once(self) -> None:
        self.deliver(FIRST, 10)
        self.deliver(SECOND, 11)
        self.expect("order")
        self.expect(is_ordered=False)

    def test_a_release_finishes_nothing(self) -> None:
        self.deliver(FIRST, 10, "release")
        self.deliver(SECOND, 20)
        self.expect("lost", "order")

    def test_other_keys_null_keys_and_other_partitions_may_overtake(self) -> None:
        keys = ["a", "b", NO_KEY, NO_KEY]
        self.log = {(0, offset): record(offset, key) for offset, key in enumerate(keys)}
        self.log[1, 9] = record(9)
        for place in self.log:
            self.deliver(place, 100 - 10 * place[1])
        self.expect()

    def test_an_empty_key_is_a_key(self) -> None:
        self.log = {FIRST: record(0, ""), SECOND: record(1, "")}
        self.deliver(FIRST, 10)
        self.deliver(SECOND, 10)
        self.expect("order")

    def test_a_record_may_return_only_if_its_acceptance_is_unconfirmed(self) -> None:
        first = self.deliver(FIRST, 10)
        self.deliver(FIRST, 20)
        self.deliver(SECOND, 30)
        self.expect("repeated")
        self.expect("repeated", is_ordered=False)
        first.confirmed_at = None
        self.expect()

    def test_only_a_deposed_leader_may_deliver_a_record_after_its_successor(self) -> None:
        self.deliver(FIRST, 10).confirmed_at = None
        self.deliver(SECOND, 20)
        again = self.deliver(FIRST, 30)
        self.expect("repeated")
        again.confirmed_at = None
        self.expect()

    def test_a_slow_response_is_no_repeat(self) -> None:
        self.deliver(FIRST, 10)
        self.deliver(SECOND, 20)
        self.deliver(FIRST, 30).requested_at = 5
        self.expect()

    def test_an_exhausted_record_unblocks_its_key_and_may_not_return(self) -> None:
        self.log[FIRST] = record(0, releases=DELIVERY_LIMIT)
        self.deliver(FIRST, 10, "release")
        self.deliver(SECOND, 20)
        self.expect()
        self.deliver(FIRST, 30, "release")
        self.expect("repeated")

    def test_a_record_may_not_be_early(self) -> None:
        self.log = {FIRST: record(0, due_at=10), SECOND: record(1, due_at=21)}
        self.deliver(FIRST, 10)
        self.deliver(SECOND, 20)
        self.expect("early")

    def test_a_delivery_must_match_the_log(self) -> None:
        self.deliver(FIRST, 10)
        self.deliver(SECOND, 20).record = record(7)
        self.expect("misread")


class Topics(unittest.TestCase):
    def test_an_acknowledged_record_must_be_in_the_log(self) -> None:
        found = check_log({FIRST: record(0)}, [(FIRST, record(0)), (FIRST, record(1))])
        self.assertEqual(["lost write"], [violation.kind for violation in found])

    def test_each_record_is_copied_unchanged_and_on_time_at_least_once(self) -> None:
        due = record(0, due_at=10)
        for copies, kinds in [
            ([(due, 10), (due, 20)], []),
            ([(due, 9)], ["early copy"]),
            ([(record(0, "b"), 10)], ["lost copy", "altered copy"]),
        ]:
            found = check_target({FIRST: due}, copies)
            self.assertEqual(kinds, [violation.kind for violation in found])
