package clients

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// BenchmarkValidationThroughput produces uncompressed Avro records of 1 KiB in batches of 16 KiB. Each
// iteration writes to every kind of topic, so a change of the machine's speed affects all of them. It
// reports the medians of their throughput over that of a topic without validation.
func BenchmarkValidationThroughput(b *testing.B) {
	const recordCount, fieldCount = 30_000, 20
	c := startCluster(b, false)
	topics := []string{"plain", "control", "id", "payload"}
	c.mrctl(b, "topic", "create", "plain", "--partitions", "3")
	c.mrctl(b, "topic", "create", "control", "--partitions", "3")
	c.createValidated(b, "id", 3)
	c.createValidated(b, "payload", 3, "schema.validation.payload=true")

	var fields []string
	for i := range fieldCount {
		fields = append(fields, fmt.Sprintf(`{"name":"f%d","type":"string"}`, i))
	}
	s := schema{Text: `{"type":"record","name":"R","fields":[` + strings.Join(fields, ",") + "]}"}
	c.register(b, "id-value", s)
	value := append([]byte{0, 0, 0, 0, byte(c.register(b, "payload-value", s))},
		strings.Repeat("\x64"+strings.Repeat("x", 50), fieldCount)...)

	producer, err := kgo.NewClient(kgo.SeedBrokers(c.brokers...), kgo.ProducerBatchMaxBytes(16<<10),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	testkit.Must(b, err)
	defer producer.Close()

	ratios := map[string][]float64{}
	for b.Loop() {
		seconds := map[string]float64{}
		for _, topic := range topics {
			records := make([]*kgo.Record, recordCount)
			for i := range records {
				records[i] = &kgo.Record{Topic: topic, Value: value}
			}

			began := time.Now()
			testkit.Must(b, producer.ProduceSync(b.Context(), records...).FirstErr())
			seconds[topic] = time.Since(began).Seconds()
		}

		for topic := range seconds {
			ratios[topic] = append(ratios[topic], seconds["plain"]/seconds[topic])
		}
		ratios["rate"] = append(ratios["rate"], recordCount/seconds["plain"])
		topics = append(topics[1:], topics[0])
	}

	median := func(name string) float64 { return slices.Sorted(slices.Values(ratios[name]))[len(ratios[name])/2] }
	b.ReportMetric(median("rate"), "plain-records/s")
	for _, topic := range []string{"control", "id", "payload"} {
		b.ReportMetric(median(topic), topic+"/plain")
	}
}
