"""Tests multiraftd with Debian's python3-kafka. The output has the format of `go test -v`.

This client does not negotiate request versions, so it tests the oldest supported ones.

usage: clients.py SEEDS [PATTERN]
"""

import re
import sys
import threading
import time
import traceback
from typing import Callable

from kafka import KafkaConsumer, KafkaProducer, TopicPartition

SEEDS: list[str] = sys.argv[1].split(",")
PATTERN: str = sys.argv[2] if len(sys.argv) > 2 else ""
TIMEOUT_S = 30
CODECS: list[str | None] = [None, "gzip", "snappy", "lz4", "zstd"]


def produce(topic: str, codec: str | None, n: int) -> set[bytes]:
    """Writes n records, and returns their values when all are acknowledged."""
    producer = KafkaProducer(bootstrap_servers=SEEDS, compression_type=codec, acks="all", linger_ms=5)
    values = [f"a record like all the others, and this is number {i}".encode() for i in range(n)]
    sent = [producer.send(topic, value, key=str(i).encode(), headers=[("n", str(i).encode())]) for i, value in enumerate(values)]
    for one in sent:
        one.get(timeout=TIMEOUT_S)
    producer.close()
    return set(values)


def read_all(topic: str) -> list[bytes]:
    """Reads the current records of a topic, without a consumer group."""
    consumer = KafkaConsumer(bootstrap_servers=SEEDS)
    partitions = [TopicPartition(topic, p) for p in consumer.partitions_for_topic(topic) or ()]
    consumer.assign(partitions)
    ends = consumer.end_offsets(partitions)
    consumer.seek_to_beginning()
    values: list[bytes] = []
    deadline = time.monotonic() + TIMEOUT_S
    while any(consumer.position(p) < end for p, end in ends.items()):
        assert time.monotonic() < deadline, f"read {len(values)} records, and there are {sum(ends.values())}"
        for records in consumer.poll(timeout_ms=500).values():
            for record in records:
                assert record.headers == [("n", record.key)], record
                values.append(record.value)
    consumer.close()
    return values


def consumes_what_it_has_produced(codec: str | None) -> None:
    topic = f"python-{codec}"
    written = produce(topic, codec, 1000)
    read = read_all(topic)
    assert len(read) == len(written) and set(read) == written, f"wrote {len(written)}, read {len(read)}"


class Member(threading.Thread):
    """A consumer group member that reads until it is stopped."""

    def __init__(self, topic: str, group: str) -> None:
        super().__init__(daemon=True)
        self.consumer = KafkaConsumer(topic, bootstrap_servers=SEEDS, group_id=group, auto_offset_reset="earliest")
        self.values: list[bytes] = []
        self.partitions = 0
        self.stop = False

    def run(self) -> None:
        while not self.stop:
            for records in self.consumer.poll(timeout_ms=100).values():
                self.values.extend(record.value for record in records)
            self.partitions = len(self.consumer.assignment())
        self.consumer.close()


def wait(holds: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not holds():
        assert time.monotonic() < deadline, what
        time.sleep(0.05)


def two_members_of_a_group_share_a_topic() -> None:
    before = produce("python-shared", None, 10)  # creates the topic, with 4 partitions
    members = [Member("python-shared", "python-readers") for _ in range(2)]
    for member in members:
        member.start()
    wait(lambda: all(m.partitions == 2 for m in members), "the partitions are not shared")
    written = before | produce("python-shared", "gzip", 2000)
    wait(lambda: set(members[0].values) | set(members[1].values) == written, "not all was read")
    for member in members:
        member.stop = True
        member.join(TIMEOUT_S)
        assert member.values, "one member has read everything"
    again = Member("python-shared", "python-readers")
    again.start()
    wait(lambda: again.partitions == 4, "who has left still has partitions")
    again.stop = True
    again.join(TIMEOUT_S)
    assert not again.values, f"{len(again.values)} records are read again, though they were committed"


def tests() -> dict[str, Callable[[], None]]:
    by_codec = {f"ConsumesWhatItHasProducedWith/{codec or 'none'}": lambda codec=codec: consumes_what_it_has_produced(codec) for codec in CODECS}
    return by_codec | {"TwoMembersOfAGroupShareATopic": two_members_of_a_group_share_a_topic}


def main() -> int:
    failed = False
    for name, test in tests().items():
        if not re.search(PATTERN, name):
            continue
        print("=== RUN  ", name, flush=True)
        begun, outcome = time.monotonic(), "PASS"
        try:
            test()
        except Exception:  # a failure must not stop the remaining tests
            failed, outcome = True, "FAIL"
            traceback.print_exc(file=sys.stdout)
        print(f"--- {outcome}: {name} ({time.monotonic() - begun:.2f}s)", flush=True)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
