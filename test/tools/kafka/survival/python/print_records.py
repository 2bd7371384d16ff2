"""Prints the records of a topic, as a group consumer with the library's default settings.

Usage: print_records.py aiokafka|classic|consumer SEEDS GROUP TOPIC [SETTING=VALUE...]
The last two kinds are librdkafka with that group protocol. Only they take settings.
"""

import asyncio
import sys

import aiokafka
import confluent_kafka


def print_line(value: object) -> None:
    """Uses one write, because librdkafka's threads log to the same file."""
    sys.stdout.write(f"{value}\n")
    sys.stdout.flush()


async def print_with_aiokafka(seeds: str, group: str, topic: str) -> None:
    async with aiokafka.AIOKafkaConsumer(topic, bootstrap_servers=seeds, group_id=group) as consumer:
        async for record in consumer:
            print_line(record.value.decode())


def print_with_librdkafka(protocol: str, seeds: str, group: str, topic: str, settings: list[str]) -> None:
    config = {"bootstrap.servers": seeds, "group.id": group, "group.protocol": protocol}
    consumer = confluent_kafka.Consumer(config | dict(s.split("=", 1) for s in settings))
    consumer.subscribe([topic])
    while True:
        record = consumer.poll(1)
        if record is not None:
            print_line(record.error() or (record.value() or b"").decode())


if __name__ == "__main__":
    kind, seeds, group, topic, *settings = sys.argv[1:]
    if kind == "aiokafka":
        asyncio.run(print_with_aiokafka(seeds, group, topic))
    else:
        print_with_librdkafka(kind, seeds, group, topic, settings)
