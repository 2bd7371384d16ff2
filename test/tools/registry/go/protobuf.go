package main

import (
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

func newMessage(name string) (proto.Message, error) {
	data, err := os.ReadFile("schemas/descriptors.binpb")
	if err != nil {
		return nil, err
	}

	var set descriptorpb.FileDescriptorSet
	err = proto.Unmarshal(data, &set)
	if err != nil {
		return nil, err
	}

	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, err
	}

	messageType, err := dynamicpb.NewTypes(files).FindMessageByName(protoreflect.FullName(name))
	if err != nil {
		return nil, err
	}

	return messageType.New().Interface(), nil
}

func serializeProtobuf(client schemaregistry.Client, r request) ([]byte, error) {
	message, err := newMessage(r.Message)
	if err != nil {
		return nil, err
	}

	err = protojson.Unmarshal(r.Value, message)
	if err != nil {
		return nil, err
	}

	config := protobuf.NewSerializerConfig()
	config.AutoRegisterSchemas = r.AutoRegister
	config.UseLatestVersion = r.UseLatest
	s, err := protobuf.NewSerializer(client, serde.ValueSerde, config)
	if err != nil {
		return nil, err
	}

	return s.Serialize(r.Topic, message)
}

func deserializeProtobuf(client schemaregistry.Client, r request) ([]byte, error) {
	d, err := protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig())
	if err != nil {
		return nil, err
	}

	d.MessageFactory = func(_, name string) (any, error) { return newMessage(name) }
	message, err := d.Deserialize(r.Topic, r.Data)
	if err != nil {
		return nil, err
	}

	return protojson.Marshal(message.(proto.Message))
}
