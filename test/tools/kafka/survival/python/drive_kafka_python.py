"""Drives kafka-python."""

import time

import kafka
from kafka.errors import KafkaError
from kafka.protocol.api_message import ApiMessage
from kafka.structs import OffsetAndMetadata, TopicPartition

from protocol import ERROR_PAUSE_SECONDS, INPUT_TOPIC, PARTITIONS, SEEDS, SEND_GAP_SECONDS, report, serve


class Producer:
    def __init__(self, name: str, timeout_ms: int | None) -> None:
        config = {"transactional_id": name, "transaction_timeout_ms": timeout_ms} if timeout_ms else {}
        self.name = name
        self.client = kafka.KafkaProducer(
            bootstrap_servers=SEEDS.split(","), client_id=name, enable_idempotence=True, **config
        )
        if timeout_ms:
            self.client.init_transactions()

    def begin(self) -> None:
        self.client.begin_transaction()

    def send(self, numbers: list[str]) -> None:
        results = []
        for number in numbers:
            result = self.client.send(self.name, number.encode(), partition=int(number) % PARTITIONS)
            result.add_callback(self.on_acknowledged, number)
            results.append(result)
            time.sleep(SEND_GAP_SECONDS)

        for result in results:
            result.get()

    def on_acknowledged(self, number: str, _metadata: object) -> None:
        report(self.name, "record", number)

    def send_offset(self, offset: int) -> None:
        offsets = {TopicPartition(INPUT_TOPIC, 0): OffsetAndMetadata(offset, "", -1)}
        self.client.send_offsets_to_transaction(offsets, self.name)

    def commit(self) -> None:
        self.client.commit_transaction()

    def abort(self) -> None:
        self.client.abort_transaction()


def consume(name: str, rack: str) -> None:
    consumer = kafka.KafkaConsumer(
        INPUT_TOPIC, bootstrap_servers=SEEDS.split(","), group_id=name, auto_offset_reset="earliest", client_rack=rack
    )

    while True:
        try:
            # The iterator has no timeout. The consumer can miss its assignment if a poll() times
            # out during a rebalance.
            for record in consumer:
                report(name, "record", record.value.decode())
        except KafkaError as error:
            report(name, "warning", repr(error))
            time.sleep(ERROR_PAUSE_SECONDS)


def create_message_classes() -> None:
    """Create the class of each message version before any thread starts.

    kafka-python 3.0.13 creates them on first use. If two clients do that at once, it can keep a weak
    reference to the discarded class, and then fails every such response with a ReferenceError.
    """
    for message in ApiMessage.__subclasses__():
        if message.valid_versions is not None:
            for version in range(message.max_version + 1):
                _ = message[version]


if __name__ == "__main__":
    create_message_classes()
    serve(kafka.__version__, Producer, consume)
