"""Writes a FileDescriptorSet of the files that Confluent's serializer imports without a reference."""

import importlib
import pkgutil
import sys

from google.protobuf.descriptor_pb2 import FileDescriptorSet


def main() -> None:
    files = FileDescriptorSet()
    for package in ["google.type", "confluent_kafka.schema_registry.confluent"]:
        for module in pkgutil.walk_packages(importlib.import_module(package).__path__, package + "."):
            if module.name.endswith("_pb2"):
                importlib.import_module(module.name).DESCRIPTOR.CopyToProto(files.file.add())

    sys.stdout.buffer.write(files.SerializeToString())


if __name__ == "__main__":
    main()
