"""Prints the records of partition 0 from each start offset up to the end offset, with kafka-python.

usage: read_offsets.py SEEDS TOPIC END START...
"""

import sys

from kafka import KafkaConsumer, TopicPartition


def main(seeds: str, topic: str, end: str, *starts: str) -> None:
    consumer = KafkaConsumer(bootstrap_servers=seeds.split(","), auto_offset_reset="none", fetch_max_wait_ms=10)
    partition = TopicPartition(topic, 0)
    consumer.assign([partition])
    for start in starts:
        consumer.seek(partition, int(start))
        while consumer.position(partition) < int(end):
            for record in consumer.poll(timeout_ms=500).get(partition, []):
                print(record.offset, record.key.decode(), record.value.decode())
    consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
