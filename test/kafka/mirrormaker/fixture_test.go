package mirrormaker

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// mirrorMakerConfigOverrides is appended to the documented MirrorMaker configuration, and overrides
// its values. The two %s verbs are the addresses of Kafka and of multiraftd.
const mirrorMakerConfigOverrides = `
kafka.bootstrap.servers = %s
multiraftd.bootstrap.servers = %s
offset-syncs.topic.replication.factor = 1
multiraftd->kafka.emit.heartbeats.enabled = false
refresh.topics.interval.seconds = 1
refresh.groups.interval.seconds = 1
sync.topic.configs.interval.seconds = 1
sync.group.offsets.interval.seconds = 1
emit.checkpoints.interval.seconds = 1
multiraftd.offset.flush.interval.ms = 1000
kafka.plugin.discovery = service_load
multiraftd.plugin.discovery = service_load
`

// fixture is a Kafka broker, a multiraftd cluster, and the MirrorMaker process between them.
type fixture struct {
	dir               string // holds the data and logs of all processes
	mirrorMakerJARDir string // holds MirrorMaker's JAR files
	mirrorMaker       *harness.JVM
	source, target    kafkaClient
	cluster           *localcluster.Cluster
}

// newFixture starts Kafka and multiraftd, but not MirrorMaker. brokerLib and mirrorMakerLib name
// directories of JAR files in bin/kafka.
func newFixture(t *testing.T, brokerLib, mirrorMakerLib string) *fixture {
	bin := harness.BinDir(t)
	f := &fixture{dir: t.ArtifactDir(), mirrorMakerJARDir: filepath.Join(bin, "kafka", mirrorMakerLib)}
	broker := f.startKafka(t, filepath.Join(bin, "kafka", brokerLib))
	// multiraftd auto-creates topics by default, so MirrorMaker's producer can create a topic just
	// by writing to it.
	f.cluster, f.target.Client = harness.StartCluster(t, f.dir)
	broker.WaitUntil(t, "Kafka accepts requests", func() error { return f.source.Ping(t.Context()) })
	return f
}

func (f *fixture) startKafka(t *testing.T, lib string) *harness.JVM {
	port, err := localcluster.FreePorts(2)
	testkit.Must(t, err)
	servers := &apachekafka.Servers{
		JARDir: lib, Dir: f.dir, DataDir: t.TempDir(), JVMOptions: harness.JVMOptions,
		BrokerAddrs:     []string{fmt.Sprintf("127.0.0.1:%d", port)},
		ControllerAddrs: []string{fmt.Sprintf("127.0.0.1:%d", port+1)},
		Settings: []string{"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1",
			"log.cleaner.dedupe.buffer.size=2097152",
			// This broker-wide default must not appear on the copied topics. MirrorMaker does not
			// copy such defaults, as docs/mirror.md warns.
			"log.retention.hours=720"},
	}
	testkit.Must(t, servers.Format(testkit.Context(t)))

	process, err := servers.Start(0, f.logFile("kafka"))
	testkit.Must(t, err)
	broker := harness.AdoptJVM(t, process, f.logFile("kafka"))
	f.source.Client = harness.NewClient(t, servers.BrokerAddrs)
	return broker
}

func (f *fixture) startMirrorMaker(t *testing.T) {
	documented, err := os.ReadFile("mm2.properties")
	testkit.Must(t, err)

	// The documented configuration excludes rejectedSetting, a topic setting that multiraftd
	// rejects. Remove that exclusion, because one test needs MirrorMaker to copy the setting.
	properties := bytes.Replace(documented, []byte(", "+rejectedSetting), nil, 1)
	properties = fmt.Appendf(properties, mirrorMakerConfigOverrides, strings.Join(f.source.Addrs, ","),
		strings.Join(f.target.Addrs, ","))

	file := filepath.Join(f.dir, "mirrormaker.properties")
	testkit.Must(t, os.WriteFile(file, properties, 0o644))
	f.mirrorMaker = harness.StartJVM(t, f.logFile("mirrormaker"), f.mirrorMakerJARDir,
		"org.apache.kafka.connect.mirror.MirrorMaker", file)
}

func (f *fixture) logFile(name string) string { return filepath.Join(f.dir, name+".log") }

// findInLog returns the first match of pattern in the log of a process, or "" if there is none.
func (f *fixture) findInLog(t *testing.T, name, pattern string) string {
	t.Helper()
	log, err := os.ReadFile(f.logFile(name))
	testkit.Must(t, err)
	return string(regexp.MustCompile(pattern).Find(log))
}

func (f *fixture) topicsBlockedFromAutoCreate(t *testing.T) string {
	t.Helper()
	out, err := f.cluster.MrctlCommand(testkit.Context(t), "topic", "list", "--blocked").CombinedOutput()
	if err != nil {
		t.Fatalf("mrctl topic list --blocked: %v\n%s", err, out)
	}
	return string(out)
}
