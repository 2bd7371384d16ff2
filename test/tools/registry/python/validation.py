"""Produces to topics that validate schemas. test/registry/clients/validation_test.go checks the results."""

import json
from collections.abc import Callable
from typing import Any

from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka import schema_registry as registry
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, json_format, message_factory

Object = dict[str, Any]
Headers = dict[str, str | bytes | None] | list[tuple[str, str | bytes | None]]

STRATEGIES: dict[str, Callable[..., str | None]] = {
    "TopicNameStrategy": registry.topic_subject_name_strategy,
    "RecordNameStrategy": registry.record_subject_name_strategy,
    "TopicRecordNameStrategy": registry.topic_record_subject_name_strategy,
}


class Sender:
    """Keeps the offset or the error name of each record, in the order of sending."""

    def __init__(self, request: Object, is_idempotent: bool) -> None:
        self.topic: str = request["topic"]
        self.producer = Producer(
            {"bootstrap.servers": request["broker"], "enable.idempotence": is_idempotent, "batch.num.messages": 1}
        )
        self.results: list[int | str] = []

    def send(self, value: bytes | None, headers: Headers | None = None, partition: int = 0) -> None:
        index = len(self.results)
        self.results.append("no response")

        def report(error: KafkaError | None, record: Message) -> None:
            self.results[index] = error.name() if error else record.offset() or 0

        self.producer.produce(self.topic, value, headers=headers, partition=partition, on_delivery=report)
        self.producer.poll(0)

    def finish(self) -> Object:
        self.producer.flush(60)
        return {"value": " ".join(map(str, self.results))}


def avro_schema(name: str) -> str:
    return json.dumps({"type": "record", "name": name, "fields": [{"name": "text", "type": "string"}]})


def serializer_of(schema_type: str, client: registry.SchemaRegistryClient, config: Object) -> tuple[Any, Any]:
    """Returns a serializer, and a value for it."""
    if schema_type == "AVRO":
        return AvroSerializer(client, avro_schema("shop.Note"), conf=config), {"text": "a"}
    if schema_type == "JSON":
        schema = json.dumps({"title": "Memo", "type": "object", "properties": {"text": {"type": "string"}}})
        return JSONSerializer(schema, client, conf=config), {"text": "a"}

    # A map precedes this nested message, so clients disagree on its indexes.
    detail = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName("shop.Event.Detail"))
    return ProtobufSerializer(detail, client, config), json_format.ParseDict({"text": "a"}, detail())


def produce_mixed(request: Object) -> Object:
    """Sends valid and invalid records in turn, without waiting for the responses."""
    client = registry.SchemaRegistryClient({"url": request["url"]})
    sender = Sender(request, is_idempotent=True)
    foreign_id = client.register_schema("foreign", registry.Schema(avro_schema("Foreign"), "AVRO"))

    for write_id in [registry.prefix_schema_id_serializer, registry.header_schema_id_serializer]:
        config = {"subject.name.strategy": STRATEGIES[request["strategy"]], "schema.id.serializer": write_id}
        serialize, value = serializer_of(request["schema"]["schemaType"], client, config)
        context = SerializationContext(request["topic"], MessageField.VALUE, [])
        data = serialize(value, context)

        sender.send(data, context.headers)
        sender.send(data[:-1], context.headers)

    sender.send(b"plain text")
    sender.send(b"\0" + foreign_id.to_bytes(4, "big") + b"\2a")
    sender.send(None)
    return sender.finish()


def produce_with_new_schemas(request: Object) -> Object:
    """Registers a schema, and at once sends a record with its ID, many times.

    The producer is not idempotent, so nothing but the broker keeps its records in order.
    """
    client = registry.SchemaRegistryClient({"url": request["url"], "max.retries": 10})
    sender = Sender(request, is_idempotent=False)
    sender.producer.list_topics(request["topic"])

    for i in range(request["count"]):
        name = f"{request['topic']}{i}"
        schema_id = client.register_schema(name, registry.Schema(avro_schema(name), "AVRO"))
        sender.send(b"\0" + schema_id.to_bytes(4, "big") + b"\2a", partition=request.get("partition", 0))
        if request.get("flushes"):
            sender.producer.flush(60)
    return sender.finish()
