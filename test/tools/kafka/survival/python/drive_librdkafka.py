"""Drives librdkafka through confluent-kafka."""

import time

import confluent_kafka
from confluent_kafka import KafkaError, KafkaException, Message, TopicPartition

from protocol import ERROR_PAUSE_SECONDS, INPUT_TOPIC, PARTITIONS, SEEDS, SEND_GAP_SECONDS, report, serve


def report_record(name: str, message: Message) -> None:
    report(name, "record", (message.value() or b"").decode())


class Producer:
    def __init__(self, name: str, timeout_ms: int | None) -> None:
        config = {"bootstrap.servers": SEEDS, "client.id": name, "enable.idempotence": True}
        if timeout_ms:
            config |= {"transactional.id": name, "transaction.timeout.ms": timeout_ms}

        self.name = name
        self.client = confluent_kafka.Producer(config)
        if timeout_ms:
            self.client.init_transactions()
            consumer = confluent_kafka.Consumer({"group.id": name})
            self.group = consumer.consumer_group_metadata()
            consumer.close()

    def begin(self) -> None:
        self.client.begin_transaction()

    def send(self, numbers: list[str]) -> None:
        errors: list[KafkaError] = []

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if error is None:
                report_record(self.name, message)
            else:
                errors.append(error)

        for number in numbers:
            self.client.produce(self.name, number.encode(), partition=int(number) % PARTITIONS, on_delivery=on_delivery)
            time.sleep(SEND_GAP_SECONDS)

        self.client.flush()
        if errors:
            raise KafkaException(errors[0])

    def send_offset(self, offset: int) -> None:
        self.client.send_offsets_to_transaction([TopicPartition(INPUT_TOPIC, 0, offset)], self.group)

    def commit(self) -> None:
        self.client.commit_transaction()

    def abort(self) -> None:
        self.client.abort_transaction()


def consume(name: str, rack: str) -> None:
    config = {"bootstrap.servers": SEEDS, "client.id": name, "group.id": name, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(config | {"client.rack": rack})
    consumer.subscribe([INPUT_TOPIC])

    while True:
        message = consumer.poll(1)
        if message is not None:
            report_message(name, message)


def share_consume(name: str) -> None:
    consumer = confluent_kafka.ShareConsumer({"bootstrap.servers": SEEDS, "client.id": name, "group.id": name})
    consumer.subscribe([INPUT_TOPIC])

    while True:
        try:
            for message in consumer.poll(1):
                report_message(name, message)
        except KafkaException as error:
            report(name, "warning", repr(error))
            time.sleep(ERROR_PAUSE_SECONDS)


def report_message(name: str, message: Message) -> None:
    if message.error():
        report(name, "warning", str(message.error()))
    else:
        report_record(name, message)


def is_retriable(error: Exception) -> bool:
    return isinstance(error, KafkaException) and bool(error.args[0].retriable())


if __name__ == "__main__":
    serve(confluent_kafka.libversion()[0], Producer, consume, is_retriable, share_consume)
