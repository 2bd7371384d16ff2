package mirror

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// sourceBroker is a running Apache Kafka broker, with a producer.
type sourceBroker struct {
	addr           string
	propertiesFile string // for mrctl mirror --source
	process        *localcluster.Process
	client         *kgo.Client
}

// topic is a source topic.
type topic struct {
	name       string
	partitions int
	records    int64 // produced so far
}

// nextRecord returns an incompressible record for the next partition in turn.
func (t *topic) nextRecord() *kgo.Record {
	r := &kgo.Record{Topic: t.name, Partition: int32(t.records % int64(t.partitions)), Value: make([]byte, recordBytes)}
	rand.Read(r.Value) // never fails
	t.records++
	return r
}

// indexOf returns how many records nextRecord has returned before r.
func (t *topic) indexOf(r *kgo.Record) int64 {
	return r.Offset*int64(t.partitions) + int64(r.Partition)
}

func startSource(ctx context.Context, binDir, dir string) (*sourceBroker, error) {
	port, err := localcluster.FreePorts(2)
	if err != nil {
		return nil, err
	}

	s := &sourceBroker{addr: fmt.Sprint("127.0.0.1:", port), propertiesFile: filepath.Join(dir, "source.properties")}
	servers := apachekafka.Servers{
		JARDir:          harness.KafkaJARDir(binDir),
		Dir:             dir,
		DataDir:         dir,
		BrokerAddrs:     []string{s.addr},
		ControllerAddrs: []string{fmt.Sprint("127.0.0.1:", port+1)},
		Settings:        []string{"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1"},
	}
	err = errors.Join(servers.Format(ctx), os.WriteFile(s.propertiesFile, []byte("bootstrap.servers="+s.addr), 0o600))
	if err != nil {
		return nil, err
	}

	s.client, err = kgo.NewClient(
		kgo.SeedBrokers(s.addr),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(16<<10),
		kgo.ProducerLinger(5*time.Millisecond))
	if err != nil {
		return nil, err
	}

	logFile := filepath.Join(dir, "kafka.log")
	s.process, err = servers.Start(0, logFile)
	if err != nil {
		s.client.Close()
		return nil, err
	}

	err = harness.Retry(ctx, func() error { return s.client.Ping(ctx) })
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start Kafka: %w\n%s", err, localcluster.ReadLogTail(logFile)), s.close())
	}
	return s, nil
}

func (s *sourceBroker) close() error {
	s.client.Close()
	return localcluster.KillAll(s.process)
}

func (s *sourceBroker) createTopic(ctx context.Context, name string, partitions, records int) (*topic, error) {
	_, err := kadm.NewClient(s.client).CreateTopic(ctx, int32(partitions), 1, nil, name)
	if err != nil {
		return nil, fmt.Errorf("create source topic %s: %w", name, err)
	}

	// Kafka accepts any first sequence number, so pipelined batches can be reordered while a
	// partition is being created. One record per partition goes first.
	t := &topic{name: name, partitions: partitions}
	if err := s.fill(ctx, t, partitions); err != nil {
		return nil, err
	}
	return t, s.fill(ctx, t, records-partitions)
}

// fill produces records as fast as possible.
func (s *sourceBroker) fill(ctx context.Context, t *topic, records int) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()

	var result kgo.FirstErrPromise
	for range records {
		s.client.Produce(ctx, t.nextRecord(), result.Promise())
	}
	return result.Err()
}
