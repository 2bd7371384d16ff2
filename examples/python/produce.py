"""Produces one order. The arguments are the customer and the item."""

import sys

from confluent_kafka import KafkaError, Producer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

import settings

SCHEMA = '{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}'

customer, item = sys.argv[1:]
serialize = AvroSerializer(settings.registry, SCHEMA)
value = serialize({"item": item}, SerializationContext("orders", MessageField.VALUE))

# With this partitioner, a key goes to the same partition as with the Java client and mrctl.
producer = Producer({**settings.kafka, "enable.idempotence": True, "partitioner": "murmur2_random"})
results: list[KafkaError | None] = []
producer.produce("orders", key=customer, value=value, on_delivery=lambda error, _: results.append(error))
producer.flush(timeout=30)
if results != [None]:
    sys.exit(f"producing the order: {results[0] if results else 'timed out'}")
print("stored the order of", customer)
