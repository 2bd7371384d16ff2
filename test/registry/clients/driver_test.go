package clients

import (
	"encoding/binary"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

type object = map[string]any

// request is one line of a driver's input. A driver creates a client for each request, so that no
// schema comes from a cache.
type request struct {
	Action       string `json:"action"` // serialize, deserialize, or another action of driver.py
	URL          string `json:"url"`
	User         string `json:"user"`
	Password     string `json:"password"`
	Topic        string `json:"topic"`
	AutoRegister bool   `json:"autoRegister"`
	Schema       schema `json:"schema"`  // deserialize uses only the type
	Message      string `json:"message"` // full name of the Protobuf message
	Value        any    `json:"value"`
	Data         []byte `json:"data"`
	Broker       string `json:"broker"`
	Count        int    `json:"count"`               // number of records to consume
	UseLatest    bool   `json:"useLatest,omitempty"` // only for Go and Protobuf

	// These fields are only for validation.py.
	Strategy  string `json:"strategy,omitempty"`
	Partition int    `json:"partition,omitempty"`
	Flushes   bool   `json:"flushes,omitempty"` // wait for each record's response
}

// response is one line of a driver's output. One of its fields is set.
type response struct {
	Data  []byte
	Value any
	Error string
}

var driverCommands = map[string][]string{
	"python":     {"python/bin/python", "python/driver.py"},
	"go":         {"./go"},
	"javascript": {"node", "node/confluent.mjs"},
	"kafkajs":    {"node", "node/kafkajs.mjs"},
	"java":       {"java", "-XX:TieredStopAtLevel=1", "-cp", "java:java/*", "Driver"},
}

type driver struct {
	name   string
	input  *json.Encoder
	output *json.Decoder
}

func (c *cluster) startDrivers(t *testing.T, names ...string) (drivers []*driver) {
	for _, name := range names {
		command := exec.Command(driverCommands[name][0], driverCommands[name][1:]...)
		command.Dir = filepath.Join(binDir(t), "registry")
		command.Stderr = os.Stderr
		if c.caFile != "" {
			command.Env = append(command.Environ(), "SSL_CERT_FILE="+c.caFile, "NODE_EXTRA_CA_CERTS="+c.caFile)
		}

		input, err := command.StdinPipe()
		testkit.Must(t, err)
		output, err := command.StdoutPipe()
		testkit.Must(t, err)

		testkit.Must(t, command.Start())
		t.Cleanup(func() {
			testkit.Must(t, input.Close())
			testkit.Must(t, command.Wait())
		})
		drivers = append(drivers, &driver{name, json.NewEncoder(input), json.NewDecoder(output)})
	}
	return drivers
}

func (d *driver) call(t *testing.T, action, url string, r request) (result response) {
	t.Helper()

	r.Action, r.URL = action, url
	testkit.Must(t, d.input.Encode(r))
	testkit.Must(t, d.output.Decode(&result))
	return result
}

func (d *driver) serialize(t *testing.T, url string, r request) []byte {
	t.Helper()

	result := d.call(t, "serialize", url, r)
	if result.Error != "" {
		t.Fatalf("%s: serialize failed: %s", d.name, result.Error)
	}
	return result.Data
}

// checkValue requires the action to return r.Value, which the driver does not receive.
func (d *driver) checkValue(t *testing.T, action, url string, r request) {
	t.Helper()

	want := r.Value
	r.Value = nil
	got := d.call(t, action, url, r)
	if !reflect.DeepEqual(got.Value, want) {
		t.Errorf("%s: %s(%x) = %v, want %v; error: %s", d.name, action, r.Data, got.Value, want, got.Error)
	}
}

func schemaID(record []byte) int { return int(binary.BigEndian.Uint32(record[1:])) }
