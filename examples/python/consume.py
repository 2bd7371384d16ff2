"""Prints each order, as a member of the consumer group "billing"."""

from contextlib import closing, suppress

from confluent_kafka import Consumer, KafkaException
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

import settings

deserialize = AvroDeserializer(settings.registry)
consumer = Consumer(
    {**settings.kafka, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
)

with closing(consumer), suppress(KeyboardInterrupt):
    consumer.subscribe(["orders"])
    while True:
        message = consumer.poll(timeout=1)
        if message is None:
            continue
        if message.error():
            raise KafkaException(message.error())

        order = deserialize(message.value(), SerializationContext("orders", MessageField.VALUE))
        if not isinstance(order, dict):
            raise TypeError(f"the record at offset {message.offset()} is not an order")
        print((message.key() or b"").decode(), "ordered", order["item"], flush=True)
        consumer.commit(message=message, asynchronous=False)
