package mirror

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// These directories in bin/kafka hold the JAR files of a broker.
const (
	kafka44 = "server"
	kafka39 = "mirror3.9"
)

var singleBrokerSettings = []string{
	"auto.create.topics.enable=false",
	"group.initial.rebalance.delay.ms=0",
	"offsets.topic.replication.factor=1",
	"offsets.topic.num.partitions=1",
	"transaction.state.log.replication.factor=1",
	"transaction.state.log.min.isr=1",
	"transaction.state.log.num.partitions=1",
	"share.coordinator.state.topic.replication.factor=1",
	"share.coordinator.state.topic.min.isr=1",
	"share.coordinator.state.topic.num.partitions=1",
	"log.cleaner.dedupe.buffer.size=2097152",
	"log.cleaner.backoff.ms=1000",
	"log.flush.start.offset.checkpoint.interval.ms=1000",
	"log.initial.task.delay.ms=0",
}

// broker is an Apache Kafka cluster of one process.
type broker struct {
	servers apachekafka.Servers
	jvm     *harness.JVM
	// properties is the content of the file that mrctl gets with --source.
	properties string
}

func reserveAddr(t *testing.T) string {
	port, err := localcluster.FreePorts(1)
	testkit.Must(t, err)
	return fmt.Sprintf("127.0.0.1:%d", port)
}

func newBroker(t *testing.T, release string) *broker {
	addr := reserveAddr(t)
	return &broker{
		properties: "bootstrap.servers=" + addr + "\n",
		servers: apachekafka.Servers{
			JARDir:          filepath.Join(harness.BinDir(t), "kafka", release),
			Dir:             t.ArtifactDir(),
			JVMOptions:      harness.JVMOptions,
			BrokerAddrs:     []string{addr},
			ControllerAddrs: []string{reserveAddr(t)},
			Settings:        slices.Clone(singleBrokerSettings),
		},
	}
}

func startBroker(t *testing.T) *broker {
	b := newBroker(t, kafka44)
	b.startEmpty(t)
	return b
}

// startSecureBroker starts a broker that mrctl reaches with SCRAM over TLS. The test's own clients
// use a second listener without either.
func startSecureBroker(t *testing.T, release, password string) *broker {
	const loginModule = "org.apache.kafka.common.security.scram.ScramLoginModule required"

	b := newBroker(t, release)
	caFile, keyStore := writeCertificates(t)
	addr := reserveAddr(t)
	listeners := "PLAINTEXT://" + b.servers.BrokerAddrs[0] + ",SASL_SSL://" + addr
	b.servers.Settings = append(b.servers.Settings,
		"listeners="+listeners+",CONTROLLER://"+b.servers.ControllerAddrs[0],
		"advertised.listeners="+listeners,
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL",
		"ssl.keystore.type=PEM",
		"ssl.keystore.location="+keyStore,
		"sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config="+loginModule+";",
	)
	b.startEmpty(t)

	user := kadm.UpsertSCRAM{User: "mirror", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}
	altered, err := b.newClient(t).admin.AlterUserSCRAMs(testkit.Context(t), nil, []kadm.UpsertSCRAM{user})
	testkit.Must(t, errors.Join(err, altered.Error()))

	b.properties = strings.NewReplacer(
		"kafka1:9093,kafka2:9093", addr,
		"secret", password,
		"/etc/kafka/ca.pem", caFile,
	).Replace(findCodeBlock(t, "mirror.md", "properties"))
	return b
}

func writeCertificates(t *testing.T) (caFile, keyStore string) {
	dir := t.TempDir()
	for _, args := range [][]string{{"cert", "ca", dir}, {"cert", "node", dir, "1", "127.0.0.1"}} {
		output, err := exec.Command(filepath.Join(harness.BinDir(t), "mrctl"), args...).CombinedOutput()
		if err != nil {
			t.Fatalf("mrctl %v: %v\n%s", args, err, output)
		}
	}

	keyStore = filepath.Join(dir, "keystore.pem")
	writeFile(t, keyStore, readFile(t, filepath.Join(dir, "node-1.key"))+readFile(t, filepath.Join(dir, "node-1.crt")))
	return filepath.Join(dir, "ca.crt"), keyStore
}

// startEmpty starts the broker with a new data directory.
func (b *broker) startEmpty(t *testing.T) {
	b.servers.DataDir = t.TempDir()
	testkit.Must(t, b.servers.Format(t.Context()))
	b.start(t)
}

func (b *broker) start(t *testing.T) {
	logFile := filepath.Join(b.servers.Dir, "kafka.log")
	process, err := b.servers.Start(0, logFile)
	testkit.Must(t, err)
	b.jvm = harness.AdoptJVM(t, process, logFile)

	client := b.newClient(t)
	b.jvm.WaitUntil(t, "Kafka accepts requests", func() error { return client.Ping(t.Context()) })
}

func (b *broker) newClient(t *testing.T) *kafkaClient {
	return newKafkaClient(harness.NewClient(t, b.servers.BrokerAddrs))
}

// waitForDurableLogStart waits for the checkpoint of partition 0's log start offset. If Kafka is
// killed before that, deleted records return.
func (b *broker) waitForDurableLogStart(t *testing.T, topic string, offset int64) {
	file := filepath.Join(b.servers.DataDir, "kafka1", "log-start-offset-checkpoint")
	testkit.Eventually(t, "Kafka has stored the log start offset", func() bool {
		return strings.Contains(readFile(t, file), fmt.Sprintln(topic, 0, offset))
	})
}

// firstSegment returns the path of the oldest log file of a topic's partition 0.
func (b *broker) firstSegment(topic string) string {
	return filepath.Join(b.servers.DataDir, "kafka1", topic+"-0", "00000000000000000000.log")
}
