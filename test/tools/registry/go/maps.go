package main

import (
	"encoding/json"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
)

// serializeMap writes Avro or JSON. It passes the serializer an ID, because a schema that the
// serializer derives from a Go type has no references.
func serializeMap(client schemaregistry.Client, r request) ([]byte, error) {
	var value map[string]any
	err := json.Unmarshal(r.Value, &value)
	if err != nil {
		return nil, err
	}

	resolve := client.GetID
	if r.AutoRegister {
		resolve = client.Register
	}

	config := *serde.NewSerializerConfig()
	config.AutoRegisterSchemas = false
	config.UseSchemaID, err = resolve(r.Topic+"-value", r.Schema, false)
	if err != nil {
		return nil, err
	}

	var s serde.Serializer
	if r.Schema.SchemaType == "AVRO" {
		s, err = avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config})
	} else {
		s, err = jsonschema.NewSerializer(client, serde.ValueSerde, &jsonschema.SerializerConfig{
			SerializerConfig: config,
		})
	}
	if err != nil {
		return nil, err
	}

	return s.Serialize(r.Topic, &value)
}

func deserializeMap(client schemaregistry.Client, r request) (_ []byte, err error) {
	var d serde.Deserializer
	if r.Schema.SchemaType == "AVRO" {
		d, err = avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig())
	} else {
		config := jsonschema.NewDeserializerConfig()
		config.EnableValidation = true
		d, err = jsonschema.NewDeserializer(client, serde.ValueSerde, config)
	}
	if err != nil {
		return nil, err
	}

	var value map[string]any
	err = d.DeserializeInto(r.Topic, r.Data, &value)
	if err != nil {
		return nil, err
	}

	return json.Marshal(value)
}
