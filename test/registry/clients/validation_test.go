package clients

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func (c *cluster) createValidated(t testing.TB, topic string, partitions int, settings ...string) {
	args := []string{"topic", "create", topic, "--partitions", fmt.Sprint(partitions),
		"--config", "confluent.value.schema.validation=true"}
	for _, s := range settings {
		args = append(args, "--config", s)
	}
	c.mrctl(t, args...)
}

func TestValidationWithPython(t *testing.T) {
	c := startCluster(t, false)
	python := c.startDrivers(t, "python")[0]

	for _, format := range []string{"AVRO", "JSON", "PROTOBUF"} {
		for _, strategy := range []string{"TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy"} {
			// The records: valid and truncated with an ID, both with a GUID in a header, plain text, one
			// of another subject, and a tombstone. The producer is idempotent.
			for checksPayload, want := range map[bool]string{
				false: "0 1 2 3 INVALID_RECORD INVALID_RECORD 4",
				true:  "0 INVALID_RECORD 1 INVALID_RECORD INVALID_RECORD INVALID_RECORD 2",
			} {
				topic := fmt.Sprint(format, "-", strategy, "-", checksPayload)
				c.createValidated(t, topic, 1, "confluent.value.subject.name.strategy="+strategy,
					fmt.Sprint("schema.validation.payload=", checksPayload))

				python.checkValue(t, "produceMixed", c.url(0),
					request{Topic: topic, Broker: c.broker, Strategy: strategy, Schema: schema{Type: format},
						Value: want})
			}
		}
	}
}

// startNewSchemaTest returns a request for a partition whose leader is not that of _schemas.
func startNewSchemaTest(t *testing.T) (c *cluster, r request, schemasLeader, partitionLeader int) {
	c = startCluster(t, false)
	c.register(t, "first", schema{Text: `"int"`})
	r = request{Topic: "events", Broker: strings.Join(c.brokers, ","), Count: 1000}
	c.createValidated(t, r.Topic, nodeCount, "confluent.value.subject.name.strategy=RecordNameStrategy")

	offsets := make([]string, r.Count)
	for i := range offsets {
		offsets[i] = fmt.Sprint(i)
	}
	r.Value = strings.Join(offsets, " ")

	testkit.Eventually(t, "a partition has another leader than _schemas", func() bool {
		var schemasErr, err error
		r.Partition = (r.Partition + 1) % nodeCount
		schemasLeader, _, schemasErr = c.Leader(t.Context(), "_schemas", 0)
		partitionLeader, _, err = c.Leader(t.Context(), r.Topic, r.Partition)
		return schemasErr == nil && err == nil && schemasLeader != partitionLeader
	})
	return c, r, schemasLeader, partitionLeader
}

func TestValidationAcceptsSchemaFromOtherNode(t *testing.T) {
	c, r, schemasLeader, _ := startNewSchemaTest(t)
	r.Flushes = true
	c.startDrivers(t, "python")[0].checkValue(t, "produceWithNewSchemas", c.url(schemasLeader-1), r)
}

func TestValidationSurvivesKillOfSchemasLeader(t *testing.T) {
	c, r, schemasLeader, partitionLeader := startNewSchemaTest(t)
	thirdNode := 1 + 2 + 3 - schemasLeader - partitionLeader
	python, want := c.startDrivers(t, "python")[0], r.Value

	r.Action, r.URL, r.Value = "produceWithNewSchemas", c.url(thirdNode-1), nil
	testkit.Must(t, python.input.Encode(r))

	isRegistered := func(i int) bool {
		_, err := c.MrctlCommand(t.Context(), "schema", "show", fmt.Sprint(r.Topic, i),
			"--registry", c.url(thirdNode-1)).Output()
		return err == nil
	}
	testkit.Eventually(t, "the producer is running", func() bool { return isRegistered(50) })
	_, err := c.Kill(schemasLeader)
	testkit.Must(t, err)

	testkit.Eventually(t, "the registry has a leader again", func() bool { return isRegistered(0) })
	if isRegistered(r.Count - 1) {
		t.Error("the producer finished before the kill")
	}

	var got response
	testkit.Must(t, python.output.Decode(&got))
	if got.Value != want {
		t.Errorf("offsets = %v, want 0 to %d in order; error: %s", got.Value, r.Count-1, got.Error)
	}
}

func TestJavaProducerContinuesAfterRejection(t *testing.T) {
	c := startCluster(t, false)
	c.createValidated(t, "notes", 1)
	prefix := "\x00\x00\x00\x00" + string(rune(c.register(t, "notes-value", schema{Text: `"bytes"`})))

	// The padding gives each record its own batch. The tool's default is 3 retries, unlike the library's.
	padding := strings.Repeat(" ", 200)
	producer := exec.CommandContext(testkit.Context(t), "java", "-XX:TieredStopAtLevel=1",
		"-cp", filepath.Join(binDir(t), "kafka/server/*"), "org.apache.kafka.tools.ConsoleProducer",
		"--bootstrap-server", c.broker, "--topic", "notes",
		"--command-property", "enable.idempotence=true", "--command-property", "batch.size=0",
		"--command-property", "retries=2147483647")
	lines := strings.NewReplacer("$", prefix, ",", padding+"\n").Replace("x,$a,$b,y,$c,z,$d,")
	producer.Stdin = strings.NewReader(lines)
	output, err := producer.CombinedOutput()
	testkit.Must(t, err)

	stored, err := c.MrctlCommand(testkit.Context(t), "consume", "notes").Output()
	testkit.Must(t, err)
	if got := strings.NewReplacer(prefix, "", padding, "").Replace(string(stored)); got != "a\nb\nc\nd\n" {
		t.Errorf("stored values = %q, want the four valid ones in order; output:\n%s", got, output)
	}
}
