package clients

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

type format struct{ name, extension, referenceName string }

var formats = []format{
	{"AVRO", ".avsc", "shop.Customer"},
	{"PROTOBUF", ".proto", "customer.proto"},
	{"JSON", ".json", "customer.json"},
}

func readSchema(t *testing.T, schemaType, file string) schema {
	return schema{Type: schemaType, Text: readFile(t, "../../tools/registry/schemas/"+file)}
}

// Each client writes a record through one node, and every client reads it through another.
func TestClientsReadEachOther(t *testing.T) {
	for _, requireLogin := range []bool{false, true} {
		t.Run(fmt.Sprint("login=", requireLogin), func(t *testing.T) {
			c := startCluster(t, requireLogin)
			drivers := c.startDrivers(t, "python", "go", "javascript", "kafkajs", "java")

			for _, f := range formats {
				t.Run(f.name, func(t *testing.T) { c.checkFormat(t, f, drivers) })
			}
		})
	}
}

func (c *cluster) checkFormat(t *testing.T, f format, all []*driver) {
	drivers := slices.DeleteFunc(slices.Clone(all), func(d *driver) bool {
		return d.name == "java" && f.name != "AVRO"
	})

	customer := "customer" + f.extension
	r := request{
		User:     c.user,
		Password: password,
		Topic:    "shop.orders",
		Schema:   readSchema(t, f.name, "order"+f.extension),
		Message:  "shop.Order",
		Value:    object{"item": "tea", "customer": object{"name": "Ada"}},
	}
	r.Schema.References = []reference{{f.referenceName, customer, 1}}

	for i, writer := range drivers {
		for _, r.AutoRegister = range []bool{true, false} {
			t.Run(fmt.Sprint(writer.name, "/auto=", r.AutoRegister), func(t *testing.T) {
				// Otherwise later writers would share the ID, and the spelling, of the first.
				defer c.deleteSubjects(t, r.Topic+"-value", customer)

				registersImports := r.AutoRegister && f.name == "PROTOBUF" && writer.name != "kafkajs"
				if !registersImports {
					c.register(t, customer, readSchema(t, f.name, customer))
				}

				r.Data = c.write(t, writer, c.url(i), r)
				for j, reader := range drivers {
					if f.name == "PROTOBUF" && writer.name == "kafkajs" && reader != writer {
						continue // KafkaJS omits the message indexes, which the other clients require.
					}

					reader.checkValue(t, "deserialize", c.url(i+1+j%2), r)
				}
			})
		}
	}
}

// write serializes a record, and checks that it has the same schema ID as the schema's source text.
func (c *cluster) write(t *testing.T, writer *driver, url string, r request) []byte {
	if !r.AutoRegister {
		failure := writer.call(t, "serialize", url, r).Error
		if !strings.Contains(failure, "not found") {
			t.Fatalf("serialize before the registration returned error %q, want not found", failure)
		}

		c.register(t, r.Topic+"-value", r.Schema)
	}

	data := writer.serialize(t, url, r)
	want := c.register(t, r.Topic+"-value", r.Schema)
	if schemaID(data) != want {
		t.Errorf("the record has schema %d, want %d as for the source text", schemaID(data), want)
	}
	return data
}

// In event.proto, a map lies between the nested messages Source and Detail. Python and JavaScript send
// a descriptor, and Go sends text that it prints from a descriptor.
func TestProtobufReadersFindNestedMessages(t *testing.T) {
	c := startCluster(t, false)
	drivers := c.startDrivers(t, "python", "go", "javascript")
	r := request{Topic: "events", Schema: readSchema(t, "PROTOBUF", "event.proto"), AutoRegister: true}
	values := map[string]object{
		"shop.Event": {"sources": object{"a": object{"hostName": "h"}}, "extraData": object{"n": 1.5},
			"level": "LOW"},
		"shop.Event.Source": {"hostName": "h"},
		"shop.Event.Detail": {"text": "late"},
	}

	// These writers and readers disagree on the index of Detail, as the manual says.
	disagree := []string{"python>javascript", "javascript>go", "go>python", "go>javascript"}
	for _, writer := range drivers {
		for r.Message, r.Value = range values {
			t.Run(fmt.Sprint(writer.name, "/", r.Message), func(t *testing.T) {
				defer c.deleteSubjects(t, r.Topic+"-value")

				fileID := c.register(t, r.Topic+"-value", r.Schema)
				r.Data = writer.serialize(t, c.url(1), r)
				if got, want := schemaID(r.Data) == fileID, writer.name != "python"; got != want {
					t.Errorf("the record has the file's ID = %v, want %v", got, want)
				}

				for _, reader := range drivers {
					if r.Message != "shop.Event.Detail" || !slices.Contains(disagree, writer.name+">"+reader.name) {
						reader.checkValue(t, "deserialize", c.url(2), r)
					}
				}
			})
		}
	}
}

// With the map after the nested messages, all clients find the file and agree.
func TestProtobufSpellingsShareID(t *testing.T) {
	c := startCluster(t, false)
	drivers := c.startDrivers(t, "python", "go", "javascript")
	r := request{Topic: "alerts", Schema: readSchema(t, "PROTOBUF", "alert.proto"), Message: "shop.Alert.Detail"}
	r.Value = object{"text": "late"}

	for _, writer := range drivers {
		t.Run(writer.name, func(t *testing.T) {
			defer c.deleteSubjects(t, r.Topic+"-value")

			r.Data = c.write(t, writer, c.url(1), r)
			for _, reader := range drivers {
				reader.checkValue(t, "deserialize", c.url(2), r)
			}
		})
	}
}

func TestPythonUsesGUIDInHeader(t *testing.T) {
	c := startCluster(t, false)
	python := c.startDrivers(t, "python")[0]
	r := request{Topic: "customers", Schema: readSchema(t, "AVRO", "customer.avsc")}
	r.Value = object{"name": "Ada Lovelace"} // the client rejects a value of less than 6 bytes
	for _, r.AutoRegister = range []bool{true, false} {
		if got := python.call(t, "exchangeWithHeader", c.url(0), r); !reflect.DeepEqual(got.Value, r.Value) {
			t.Errorf("value with auto-registration %v = %+v, want %v", r.AutoRegister, got, r.Value)
		}
	}
}
