package clients

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	oldID     = 41
	oldSchema = `{"type":"record","name":"Order","fields":[{"name":"item","type":"string"}]}`
	oldRecord = "\x00\x00\x00\x00\x29\x06tea"
	newSchema = `{"type":"record","name":"Order","fields":[{"name":"item","type":"string"},
		{"name":"note","type":"string","default":""}]}`
)

// Python's consumer decodes records from before and after a migration from Apache Kafka.
func TestMirrorKeepsSchemas(t *testing.T) {
	c := startCluster(t, false)
	python := c.startDrivers(t, "python")[0]
	source := writeFile(t, "bootstrap.servers="+startSource(t))

	copier, err := localcluster.StartProcess(c.MrctlCommand(t.Context(), "mirror", "run", "--source", source),
		filepath.Join(t.ArtifactDir(), "copier.log"))
	testkit.Must(t, err)

	client := restClient{transport: c.transport}
	testkit.Eventually(t, "the mirror serves the old schema", func() error {
		return client.checkID(t.Context(), c.url(0), schema{ID: oldID, Text: oldSchema})
	})

	// A producer whose schema is already registered can start before the promotion.
	r := request{Topic: "orders", AutoRegister: true, Schema: schema{Type: "AVRO", Text: oldSchema}}
	oldValue := object{"item": "tea"}
	r.Value = oldValue
	data := python.serialize(t, c.url(1), r)
	if string(data) != oldRecord {
		t.Errorf("serialize with the old schema = %x, want %x", data, oldRecord)
	}

	c.mrctl(t, "mirror", "promote", "--source", source, "--all", "--quiet", "1s")
	testkit.Must(t, copier.Stop())

	r.Schema.Text, r.Value = newSchema, object{"item": "rice", "note": "new"}
	data = python.serialize(t, c.url(1), r)
	if schemaID(data) <= oldID+1000 {
		t.Errorf("first ID after the promotion = %d, want more than %d", schemaID(data), oldID+1000)
	}
	produce(t, connect(t, c.broker), "orders", "", data)

	python.checkValue(t, "consume", c.url(2), request{
		Broker: c.broker,
		Topic:  "orders",
		Count:  2,
		Value:  []any{oldValue, r.Value},
	})
}

// startSource starts Apache Kafka with an Avro record, and its schema in Confluent's format.
func startSource(t *testing.T) (addr string) {
	addr = testkit.ReserveAddr(t)
	servers := &apachekafka.Servers{
		JARDir:          filepath.Join(binDir(t), "kafka/server"),
		Dir:             t.ArtifactDir(),
		DataDir:         t.TempDir(),
		JVMOptions:      harness.JVMOptions,
		BrokerAddrs:     []string{addr},
		ControllerAddrs: []string{testkit.ReserveAddr(t)},
		Settings:        []string{"offsets.topic.replication.factor=1", "log.cleaner.dedupe.buffer.size=2097152"},
	}
	testkit.Must(t, servers.Format(testkit.Context(t)))

	log := filepath.Join(servers.Dir, "kafka.log")
	process, err := servers.Start(0, log)
	testkit.Must(t, err)
	harness.AdoptJVM(t, process, log)

	client := connect(t, addr)
	testkit.Eventually(t, "Kafka has started", func() error { return client.Ping(t.Context()) })
	for topic, policy := range map[string]string{"_schemas": "compact", "orders": "delete"} {
		settings := map[string]*string{"cleanup.policy": &policy}
		_, err := kadm.NewClient(client).CreateTopic(testkit.Context(t), 1, 1, settings, topic)
		testkit.Must(t, err)
	}

	produce(t, client, "_schemas", `{"keytype":"NOOP","magic":0}`, nil)
	produce(t, client, "_schemas", `{"keytype":"CONFIG","subject":null,"magic":0}`,
		[]byte(`{"compatibilityLevel":"FULL"}`))
	produce(t, client, "_schemas", `{"keytype":"SCHEMA","subject":"orders-value","version":1,"magic":1}`,
		fmt.Appendf(nil, `{"subject":"orders-value","version":1,"id":%d,"schema":%q,"deleted":false}`,
			oldID, oldSchema))
	produce(t, client, "orders", "", []byte(oldRecord))
	return addr
}

func connect(t *testing.T, addr string) *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	testkit.Must(t, err)
	t.Cleanup(client.Close)
	return client
}

func produce(t *testing.T, client *kgo.Client, topic, key string, value []byte) {
	record := &kgo.Record{Topic: topic, Key: []byte(key), Value: value}
	testkit.Must(t, client.ProduceSync(testkit.Context(t), record).FirstErr())
}
