"""Registers a schema, produces a record and consumes it with OAuth, and prints the record's value.

The only argument is a JSON object with the fields of Settings.
"""

import json
import sys
import time
from typing import Any, TypedDict

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

Config = dict[str, Any]

SCHEMA = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]})
TIMEOUT_SECONDS = 30


class Settings(TypedDict):
    brokers: str
    registry: str
    ca: str
    topic: str
    token: str  # if empty, the libraries request their own tokens with the next three fields
    tokenURL: str
    client: str
    secret: str


def credentials(settings: Settings) -> tuple[Config, Config]:
    """Returns the settings for Kafka and for the schema registry."""
    if token := settings["token"]:
        return (
            {"oauth_cb": lambda _: (token, time.time() + 300)},
            {"bearer.auth.credentials.source": "STATIC_TOKEN", "bearer.auth.token": token},
        )

    return (
        {
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.token.endpoint.url": settings["tokenURL"],
            "sasl.oauthbearer.client.id": settings["client"],
            "sasl.oauthbearer.client.secret": settings["secret"],
        },
        {
            "bearer.auth.credentials.source": "OAUTHBEARER",
            "bearer.auth.issuer.endpoint.url": settings["tokenURL"],
            "bearer.auth.client.id": settings["client"],
            "bearer.auth.client.secret": settings["secret"],
            "bearer.auth.scope": "kafka",
        },
    )


def produce(config: Config, topic: str, value: bytes | None) -> None:
    errors: list[object] = []
    producer = Producer(config)
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_SECONDS)
    if errors != [None]:
        raise KafkaException(f"the delivery reports are {errors}")


def consume(config: Config, topic: str) -> bytes | None:
    consumer = Consumer(config | {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe([topic])
    message = consumer.poll(TIMEOUT_SECONDS)
    if message is None or message.error():
        raise KafkaException(message.error() if message else "no record has arrived")

    consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
    consumer.close()
    return message.value()


def main(settings: Settings) -> None:
    kafka, registry = credentials(settings)
    kafka |= {
        "bootstrap.servers": settings["brokers"],
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "OAUTHBEARER",
        "ssl.ca.location": settings["ca"],
    }
    registry |= {
        "url": settings["registry"],
        "ssl.ca.location": settings["ca"],
        "bearer.auth.logical.cluster": "unused",
        "bearer.auth.identity.pool.id": "unused",
    }

    topic = settings["topic"]
    context = SerializationContext(topic, MessageField.VALUE)
    produce(kafka, topic, AvroSerializer(SchemaRegistryClient(registry), SCHEMA)({"item": "lamp"}, context))

    # A second client has no cached schema.
    print(json.dumps(AvroDeserializer(SchemaRegistryClient(registry))(consume(kafka, topic), context)))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]))
