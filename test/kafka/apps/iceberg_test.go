package apps

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// TestIcebergSinkWritesEachRecordOnce runs the connector of docs/connect.md, and kills each node in turn.
func TestIcebergSinkWritesEachRecordOnce(t *testing.T) {
	dir := t.ArtifactDir()
	cluster, client := harness.StartCluster(t, dir)
	client.CreateTopic(t, "orders", partitionCount, nil)
	client.CreateTopic(t, "control-iceberg", 1, nil)

	lib := filepath.Join(harness.BinDir(t), "apps", "iceberg")
	warehouse, rowsFile := filepath.Join(dir, "warehouse"), filepath.Join(dir, "rows")
	worker := startIcebergSink(t, lib, warehouse, client.Addrs)
	harness.StartJVM(t, filepath.Join(dir, "reader.log"), lib, "Main", warehouse, rowsFile)

	var ids []string
	produce := func() {
		var records []*kgo.Record
		for range 500 {
			id := len(ids)
			ids = append(ids, strconv.Itoa(id))
			records = append(records, &kgo.Record{
				Topic: "orders", Partition: int32(id % partitionCount), Value: fmt.Appendf(nil, `{"id":%d}`, id),
			})
		}
		testkit.Must(t, client.ProduceSync(testkit.Context(t), records...).FirstErr())
	}

	awaitTable := func() {
		worker.WaitUntil(t, "the table has each record once", func() error {
			text, err := os.ReadFile(rowsFile)
			rows := slices.Sorted(strings.FieldsSeq(string(text)))
			if err == nil && !slices.Equal(rows, slices.Sorted(slices.Values(ids))) {
				err = fmt.Errorf("the table has %d rows, want the %d records", len(rows), len(ids))
			}
			return err
		})
	}

	produce()
	awaitTable()
	for id := 1; id <= harness.NodeCount; id++ {
		produce()
		_, err := cluster.Kill(id)
		testkit.Must(t, err)
		produce()
		awaitTable()

		testkit.Must(t, cluster.Start(id))
		testkit.Must(t, cluster.WaitHealthy(testkit.Context(t)))
	}
	t.Logf("the table has %d rows", len(ids))
}

// startConnectWorker starts a Connect worker with the connectors in lib. Once the worker is
// healthy, it returns the worker and the URL of its REST API.
func startConnectWorker(t *testing.T, dir, lib string, brokers []string) (*harness.JVM, string) {
	t.Helper()
	port, err := localcluster.FreePorts(1)
	testkit.Must(t, err)
	url := fmt.Sprintf("http://127.0.0.1:%d", port)

	properties := filepath.Join(dir, "worker.properties")
	text := fmt.Sprintf(workerProperties, strings.Join(brokers, ","), url) + "offset.flush.interval.ms = 1000\n"
	testkit.Must(t, os.WriteFile(properties, []byte(text), 0o644))
	worker := harness.StartJVM(t, filepath.Join(dir, "worker.log"), lib,
		"org.apache.kafka.connect.cli.ConnectDistributed", properties)
	worker.WaitUntil(t, "the worker is healthy", func() error {
		return harness.CallWorker(t, http.MethodGet, url+"/health", nil)
	})
	return worker, url
}

func startIcebergSink(t *testing.T, lib, warehouse string, brokers []string) *harness.JVM {
	t.Helper()
	worker, url := startConnectWorker(t, filepath.Dir(warehouse), lib, brokers)

	page, err := os.ReadFile("../../../docs/connect.md")
	testkit.Must(t, err)
	settings := regexp.MustCompile(`(?s)\{\n\s*"connector.class": "org.apache.iceberg.*?\}`).Find(page)
	local := strings.NewReplacer("/var/lib/warehouse", warehouse, `"60000"`, `"2000"`).Replace(string(settings))
	testkit.Must(t, harness.CallWorker(t, http.MethodPut, url+"/connectors/orders/config", []byte(local)))
	return worker
}
