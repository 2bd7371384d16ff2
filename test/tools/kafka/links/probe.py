"""Runs tasks with new librdkafka clients. test/chaos/probe_process.go describes the protocol."""

import sys
from threading import Lock, Thread

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, ShareConsumer

POLL_SECONDS = 0.1
TOPIC, PARTITIONS = sys.argv[1], int(sys.argv[2])
SECURITY = {
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": sys.argv[3],
    "sasl.mechanism": "PLAIN",
    "sasl.username": sys.argv[4],
    "sasl.password": sys.argv[5],
}
output_lock = Lock()


class Probe:
    def __init__(self, name: str, seed: str) -> None:
        self.name = name
        self.config = SECURITY | {"bootstrap.servers": seed}

    def report(self, result: str) -> None:
        with output_lock:
            print(self.name, result, flush=True)

    def run(self, task: str, queue: str) -> None:
        try:
            match task:
                case "produce" | "transact":
                    self.produce(task == "transact")
                case "group":
                    self.consume_and_commit()
                case "queue":
                    self.accept_jobs(queue)
                case _:
                    self.report(f"unknown task {task}")
        except KafkaException as error:
            self.report(repr(error))

    def produce(self, is_transactional: bool) -> None:
        mode = {"transactional.id": self.name} if is_transactional else {"enable.idempotence": "true"}
        producer = Producer(self.config | mode)
        if is_transactional:
            producer.init_transactions()
            producer.begin_transaction()

        results: list[KafkaError | None] = []
        for i in range(PARTITIONS):
            value = f"{self.name}-{i}".encode()
            producer.produce(TOPIC, value, partition=i, on_delivery=lambda error, _: results.append(error))
        producer.flush()
        if results != [None] * PARTITIONS:
            raise KafkaException(results)

        if is_transactional:
            producer.commit_transaction()
        self.report("ok")

    def consume_and_commit(self) -> None:
        group = {"group.id": self.name, "auto.offset.reset": "earliest", "enable.auto.commit": "false"}
        consumer = Consumer(self.config | group)
        consumer.subscribe([TOPIC])

        seen: set[int | None] = set()
        while len(seen) < PARTITIONS:
            for message in consumer.consume(1000, POLL_SECONDS):
                if message.error():
                    raise KafkaException(message.error())
                seen.add(message.partition())

        consumer.commit(asynchronous=False)
        self.report("ok")
        consumer.close()

    def accept_jobs(self, queue: str) -> None:
        consumer = ShareConsumer(self.config | {"group.id": queue})
        consumer.subscribe([TOPIC])

        while not list(consumer.poll(POLL_SECONDS)) or None not in consumer.commit_sync().values():
            pass
        self.report("ok")
        consumer.close()


if __name__ == "__main__":
    for line in sys.stdin:
        name, task, seed, queue = line.split()
        Thread(target=Probe(name, seed).run, args=(task, queue), daemon=True).start()
