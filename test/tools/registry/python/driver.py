"""Drives Confluent's Python client. test/registry/clients/driver_test.go defines the protocol."""

import base64
import importlib
import json
import os
import sys
import traceback
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.common.protobuf import protobuf_to_decimal
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.message import Message

import validation

Object = dict[str, Any]


def connect(request: Object) -> SchemaRegistryClient:
    config = {"url": request["url"]}
    if request["user"]:
        config["basic.auth.user.info"] = f"{request['user']}:{request['password']}"
        config["ssl.ca.location"] = os.environ["SSL_CERT_FILE"]

    return SchemaRegistryClient(config)


def message_class(request: Object) -> type[Message]:
    return message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName(request["message"]))


def serialize(request: Object) -> Object:
    client = connect(request)
    config = {"auto.register.schemas": request["autoRegister"]}
    schema = Schema.from_dict(request["schema"])
    context = SerializationContext(request["topic"], MessageField.VALUE)
    value = request["value"]

    if schema.schema_type == "AVRO":
        data = AvroSerializer(client, schema, conf=config)(value, context)
    elif schema.schema_type == "JSON":
        data = JSONSerializer(schema, client, conf=config)(value, context)
    else:
        message = json_format.ParseDict(value, message_class(request)())
        data = ProtobufSerializer(type(message), client, config)(message, context)

    assert data is not None
    return {"data": base64.b64encode(data).decode()}


def deserialize(request: Object) -> Object:
    client = connect(request)
    context = SerializationContext(request["topic"], MessageField.VALUE)
    data = base64.b64decode(request["data"])

    if request["schema"]["schemaType"] == "AVRO":
        return {"value": AvroDeserializer(client)(data, context)}
    if request["schema"]["schemaType"] == "JSON":
        return {"value": JSONDeserializer(None, schema_registry_client=client)(data, context)}

    message = ProtobufDeserializer(message_class(request), schema_registry_client=client)(data, context)
    assert isinstance(message, Message)
    if request["message"] == "shop.Price":
        return {"value": protobuf_to_decimal(message.ListFields()[0][1])}

    return {"value": json_format.MessageToDict(message)}


def exchange_with_header(request: Object) -> Object:
    """Writes and reads an Avro record whose schema GUID is in a header."""
    context = SerializationContext(request["topic"], MessageField.VALUE, [])
    config = {"auto.register.schemas": request["autoRegister"], "schema.id.serializer": header_schema_id_serializer}
    data = AvroSerializer(connect(request), Schema.from_dict(request["schema"]), conf=config)(request["value"], context)
    return {"value": AvroDeserializer(connect(request))(data, context)}


def consume(request: Object) -> Object:
    """Decodes the first Avro records of a topic."""
    decode = AvroDeserializer(connect(request))
    context = SerializationContext(request["topic"], MessageField.VALUE)
    consumer = Consumer({"bootstrap.servers": request["broker"], "group.id": "test", "auto.offset.reset": "earliest"})
    consumer.subscribe([request["topic"]])
    records = consumer.consume(request["count"], timeout=30)
    consumer.close()

    for record in records:
        if record.error():
            raise KafkaException(record.error())

    return {"value": [decode(record.value(), context) for record in records]}


ACTIONS: dict[str, Callable[[Object], Object]] = {
    "serialize": serialize,
    "deserialize": deserialize,
    "consume": consume,
    "exchangeWithHeader": exchange_with_header,
    "produceMixed": validation.produce_mixed,
    "produceWithNewSchemas": validation.produce_with_new_schemas,
}


def declare_price() -> None:
    """Declares shop.Price without protoc, because the client has no source file for its Decimal."""
    file = FileDescriptorProto(name="price.proto", package="shop", dependency=["confluent/type/decimal.proto"])
    file.message_type.add(name="Price").field.add(name="amount", number=1, type_name=".confluent.type.Decimal")
    descriptor_pool.Default().Add(file)


def main() -> None:
    sys.path.append("schemas")
    for generated in ["order_pb2", "event_pb2", "alert_pb2"]:
        importlib.import_module(generated)
    declare_price()

    for line in sys.stdin:
        request = json.loads(line)
        try:
            response = ACTIONS[request["action"]](request)
        except Exception:
            response = {"error": traceback.format_exc(limit=-2)}

        print(json.dumps(response, default=str), flush=True)


if __name__ == "__main__":
    main()
