package main

import (
	"encoding/json"
	"log"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
)

type request struct {
	Action, URL, User, Password, Topic, Message string
	AutoRegister, UseLatest                     bool
	Schema                                      schemaregistry.SchemaInfo
	Value                                       json.RawMessage
	Data                                        []byte
}

type response struct {
	Data  []byte
	Value json.RawMessage
	Error string
}

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for input.More() {
		var r request
		err := input.Decode(&r)
		if err != nil {
			log.Fatal(err)
		}

		result, err := handle(r)
		if err != nil {
			result.Error = err.Error()
		}

		err = output.Encode(result)
		if err != nil {
			log.Fatal(err)
		}
	}
}

func handle(r request) (result response, err error) {
	config := schemaregistry.NewConfig(r.URL)
	if r.User != "" {
		config = schemaregistry.NewConfigWithBasicAuthentication(r.URL, r.User, r.Password)
	}

	client, err := schemaregistry.NewClient(config)
	if err != nil {
		return result, err
	}

	serialize, deserialize := serializeMap, deserializeMap
	if r.Schema.SchemaType == "PROTOBUF" {
		serialize, deserialize = serializeProtobuf, deserializeProtobuf
	}

	if r.Action == "serialize" {
		result.Data, err = serialize(client, r)
	} else {
		result.Value, err = deserialize(client, r)
	}
	return result, err
}
