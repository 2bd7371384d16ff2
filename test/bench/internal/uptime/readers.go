package uptime

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	readTopic      = "followed"
	readPartitions = 6
	readersTimeout = 10 * time.Minute
	// slowReadPause follows each read from the socket of a slow reader, while the producer runs.
	slowReadPause = 50 * time.Millisecond
)

// readRecordBytes are the sizes of the records, which each partition gets in turn.
var readRecordBytes = []int{100, 1000, 1000, 1000, 16 << 10, 16 << 10, 100, 200 << 10}

// readerRun has many readers that each check every record of a topic.
type readerRun struct {
	*harness.Cluster
	records     int // per partition
	isProducing atomic.Bool
}

// RunReaders runs the benchmark of many readers on the smallest nodes.
func RunReaders(ctx context.Context, args []string) (err error) {
	config := harness.Config{Name: "multiraftd", Flags: []string{"--memory", "256MiB"}}
	f := harness.NewFlags("readers", &config.BinDir)
	readers := f.Int("readers", 150, "number of readers: Kafka, gRPC and slow Kafka consumers, and late ones, in turn")
	records := f.Int("records", 600, "records per partition, of 30 kB on average")
	f.BoolVar(&config.TLS, "tls", true, "use TLS")
	usesCgroups := f.Bool("cgroups", true, "let the kernel enforce the memory limit; needs root")
	if err := f.Parse(args); err != nil {
		return err
	}

	if *usesCgroups {
		hosts := new(cgroups)
		defer func() { err = errors.Join(err, hosts.remove()) }()
		if err := hosts.create(smallestNodeBytes); err != nil {
			return err
		}
		config.Hosts = hosts
	}

	c, err := harness.Start(ctx, config)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	began := time.Now()
	r := &readerRun{Cluster: c, records: *records}
	if err := r.run(ctx, *readers); err != nil {
		return err
	}
	return r.report(ctx, *readers, time.Since(began))
}

func (r *readerRun) run(ctx context.Context, readers int) error {
	ctx, cancel := context.WithTimeout(ctx, readersTimeout)
	defer cancel()

	producer, err := r.Connect(kgo.DefaultProduceTopic(readTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer producer.Close()

	if _, err := harness.CreateTopic(ctx, producer, readTopic, readPartitions); err != nil {
		return err
	}

	r.isProducing.Store(true)
	halfProduced := make(chan struct{})
	group, ctx := errgroup.WithContext(ctx)
	for i := range readers {
		group.Go(func() error {
			switch i % 4 {
			case 1:
				return r.readWithGRPC(ctx, uint32(i/4%readPartitions))
			case 2:
				return r.readWithKafka(ctx, slowReadPause)
			case 3:
				select {
				case <-halfProduced:
				case <-ctx.Done():
				}
			}
			return r.readWithKafka(ctx, 0)
		})
	}

	group.Go(func() error { return r.produce(ctx, producer, halfProduced) })
	return group.Wait()
}

// produce writes records that start with their offset.
func (r *readerRun) produce(ctx context.Context, producer *kgo.Client, halfProduced chan<- struct{}) error {
	defer r.isProducing.Store(false)

	random := rand.NewChaCha8([32]byte{})
	for offset := range r.records {
		if offset == r.records/2 {
			close(halfProduced)
		}

		var records []*kgo.Record
		for p := range int32(readPartitions) {
			value := make([]byte, readRecordBytes[(offset+int(p))%len(readRecordBytes)])
			if _, err := random.Read(value); err != nil {
				return err
			}
			binary.BigEndian.PutUint64(value, uint64(offset))
			records = append(records, &kgo.Record{Partition: p, Value: value})
		}

		if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return fmt.Errorf("producing: %w", err)
		}
	}
	return nil
}

func checkReadRecord(offset, want int64, value []byte) error {
	if written := int64(binary.BigEndian.Uint64(value)); offset != want || written != want {
		return fmt.Errorf("read record %d at offset %d, want record %d", written, offset, want)
	}
	return nil
}

func (r *readerRun) readWithKafka(ctx context.Context, pause time.Duration) error {
	// The clients' own memory would otherwise be far larger than that of the nodes.
	consumer, err := r.ConnectThrough(func(c net.Conn) net.Conn { return slowConn{c, pause, &r.isProducing} },
		kgo.ConsumeTopics(readTopic), kgo.FetchMaxBytes(4*mebibyte))
	if err != nil {
		return err
	}
	defer consumer.Close()

	var next, highWatermarks [readPartitions]int64
	for read := 0; read < readPartitions*r.records && err == nil; {
		fetches := consumer.PollFetches(ctx)
		err = fetches.Err()
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if p.Err != nil || len(p.Records) == 0 {
				return
			}
			if p.HighWatermark < highWatermarks[p.Partition] {
				err = fmt.Errorf("the high watermark went from %d to %d", highWatermarks[p.Partition], p.HighWatermark)
			}

			highWatermarks[p.Partition] = p.HighWatermark
			for _, record := range p.Records {
				err = errors.Join(err, checkReadRecord(record.Offset, next[p.Partition], record.Value))
				next[p.Partition]++
				read++
			}
		})
	}
	return err
}

func (r *readerRun) readWithGRPC(ctx context.Context, partition uint32) (err error) {
	cl, err := client.Open(client.Config{Addrs: strings.Split(r.Nodes.ClientAddrsFlagValue(), ","), TLS: r.TLSConfig})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()

	reader, err := cl.NewReader(ctx, readTopic, client.ReadConfig{Partition: partition, Follow: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, reader.Close()) }()

	for want := range int64(r.records) {
		record, err := reader.Next(ctx)
		if err != nil {
			return err
		}
		if err := checkReadRecord(record.Offset, want, record.Value); err != nil {
			return err
		}
	}
	return nil
}

// slowConn pauses before each read while isSlow is set.
type slowConn struct {
	net.Conn
	pause  time.Duration
	isSlow *atomic.Bool
}

func (c slowConn) Read(b []byte) (int, error) {
	if c.pause > 0 && c.isSlow.Load() {
		time.Sleep(c.pause)
		b = b[:min(len(b), 16<<10)]
	}
	return c.Conn.Read(b)
}

func (r *readerRun) report(ctx context.Context, readers int, elapsed time.Duration) error {
	metrics, err := r.Metrics(ctx)
	if err != nil {
		return err
	}
	usage, err := harness.ReadResourceUsage(r.PIDs)
	if err != nil {
		return err
	}

	var table harness.Table
	table.Add("Seconds", harness.FormatNumber(elapsed.Seconds()))
	table.Add("MB read", harness.FormatNumber(metrics["multiraft_log_read_bytes_total"]/1e6))
	table.Add("MB read from memory", harness.FormatNumber(metrics["multiraft_log_memory_read_bytes_total"]/1e6))
	table.Add("Peak resident MiB of the largest node", harness.FormatNumber(usage.PeakResidentBytes/mebibyte))
	fmt.Print("\n", table.Markdown(fmt.Sprintf("%d readers on three nodes of 256 MiB:", readers), "Figure", "Value"))

	if usage.PeakResidentBytes > smallestNodeBytes {
		return errors.New("a node has exceeded its memory")
	}
	return nil
}
