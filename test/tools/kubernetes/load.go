package kubernetes

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/history"
)

const (
	produceInterval = 50 * time.Millisecond
	// loadTimeout limits each wait for the producer or a consumer.
	loadTimeout = 90 * time.Second
)

// LoadOptions configures a Load. The zero value uses the topic "load" without TLS.
type LoadOptions struct {
	// Topic must exist, and no other producer may write to it.
	Topic string
	// Bootstrap defaults to the Kafka port of the Service "multiraftd".
	Bootstrap string
	// TLS enables TLS; see Cluster.CreateTLSSecret.
	TLS *tls.Config
	// User and Password enable SCRAM-SHA-256. The user must be allowed to read and write Topic.
	User, Password string
}

// Record identifies a record of a Load by its partition, its offset and its number.
type Record = history.Record

// Load is an idempotent Kafka producer that sends 20 numbered records per second to all partitions
// in turn, and a consumer that reads them. Both retry as docs/kubernetes.md recommends.
type Load struct {
	cluster  *Cluster
	options  LoadOptions
	producer *kgo.Client
	consumer *kgo.Client

	stopSending func()
	stop        func()

	mu          sync.Mutex
	sent        int
	acked, read progress
	produceErr  error // the first one
	fetchErr    error // the last one
}

// progress holds the records that one client has handled, and its longest pause between two.
type progress struct {
	records      []Record
	last         time.Time
	longestPause time.Duration
}

func (p *progress) add(record *kgo.Record) {
	p.endPause()
	p.records = append(p.records, recordOf(record))
}

func (p *progress) endPause() {
	if !p.last.IsZero() {
		p.longestPause = max(p.longestPause, time.Since(p.last).Round(time.Millisecond))
	}
	p.last = time.Now()
}

func recordOf(record *kgo.Record) Record {
	number, err := strconv.Atoi(string(record.Value))
	if err != nil {
		number = -1
	}
	return Record{Partition: record.Partition, Offset: record.Offset, Number: number}
}

// StartLoad starts a producer and a consumer, and returns when the first record has been read. End
// the load with Verify, or with Stop if records may be lost.
func (c *Cluster) StartLoad(options LoadOptions) *Load {
	c.t.Helper()

	options.Topic = cmp.Or(options.Topic, "load")
	options.Bootstrap = cmp.Or(options.Bootstrap, "multiraftd."+c.Namespace+".svc:9092")
	l := &Load{cluster: c, options: options}
	l.producer = l.newClient(kgo.DefaultProduceTopic(options.Topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	l.consumer = l.newClient(kgo.ConsumeTopics(options.Topic))

	var sender, reader sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	sender.Go(func() { l.produce(ctx) })
	reader.Go(l.consume)
	l.stopSending = func() {
		cancel()
		sender.Wait()
	}
	l.stop = sync.OnceFunc(func() {
		l.stopSending()
		l.producer.Close()
		l.consumer.Close()
		reader.Wait()

		// A client that never recovered has been pausing until now.
		l.mu.Lock()
		l.acked.endPause()
		l.read.endPause()
		l.mu.Unlock()
		c.logf("load: %s", l)
	})
	c.t.Cleanup(l.stop)

	l.WaitForProgress()
	return l
}

func (l *Load) newClient(options ...kgo.Opt) *kgo.Client {
	// By default, franz-go fails a record if a stopping node closes a connection during its handshake.
	options = append(options, kgo.SeedBrokers(l.options.Bootstrap), kgo.AlwaysRetryEOF())
	if l.options.TLS != nil {
		options = append(options, kgo.DialTLSConfig(l.options.TLS))
	}
	if l.options.User != "" {
		credentials := scram.Auth{User: l.options.User, Pass: l.options.Password}
		options = append(options, kgo.SASL(credentials.AsSha256Mechanism()))
	}

	client, err := kgo.NewClient(options...)
	l.cluster.check(err)
	return client
}

func (l *Load) produce(ctx context.Context) {
	for ctx.Err() == nil {
		l.mu.Lock()
		record := kgo.StringRecord(strconv.Itoa(l.sent))
		l.sent++
		l.mu.Unlock()

		l.producer.TryProduce(context.Background(), record, func(record *kgo.Record, err error) {
			l.mu.Lock()
			defer l.mu.Unlock()

			if err == nil {
				l.acked.add(record)
			} else if !errors.Is(err, kgo.ErrClientClosed) {
				l.produceErr = cmp.Or(l.produceErr, err)
			}
		})
		time.Sleep(produceInterval)
	}
}

func (l *Load) consume() {
	for {
		fetches := l.consumer.PollFetches(context.Background())
		if fetches.IsClientClosed() {
			return
		}

		l.mu.Lock()
		l.fetchErr = cmp.Or(fetches.Err(), l.fetchErr)
		fetches.EachRecord(l.read.add)
		l.mu.Unlock()
	}
}

// String returns the counts, the longest pauses and any errors.
func (l *Load) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()

	text := fmt.Sprintf("%d sent, %d acknowledged (longest pause %v), %d read (longest pause %v)",
		l.sent, len(l.acked.records), l.acked.longestPause, len(l.read.records), l.read.longestPause)
	if l.produceErr != nil {
		text += fmt.Sprintf("; producer error: %v", l.produceErr)
	}
	if l.fetchErr != nil {
		text += fmt.Sprintf("; consumer error: %v", l.fetchErr)
	}
	return text
}

// WaitForProgress waits until all records that were sent so far are acknowledged and read.
func (l *Load) WaitForProgress() {
	l.cluster.t.Helper()

	l.mu.Lock()
	want := max(l.sent, 1)
	l.mu.Unlock()

	deadline := time.Now().Add(loadTimeout)
	for {
		l.mu.Lock()
		done := history.Covers(l.acked.records, want) && history.Covers(l.read.records, want)
		failed := l.produceErr != nil
		l.mu.Unlock()

		if done {
			return
		}
		if failed || time.Now().After(deadline) {
			l.cluster.t.Fatalf("load: %s; want the first %d records acknowledged and read", l, want)
		}
		time.Sleep(produceInterval)
	}
}

// Verify stops the load. It checks that every record was acknowledged, and that the running
// consumer and a new one read each record once, in order and at its acknowledged offset.
func (l *Load) Verify() {
	t := l.cluster.t
	t.Helper()

	l.stopSending()
	l.WaitForProgress()
	acked := l.Stop()

	if err := history.Check(acked, l.read.records); err != nil {
		t.Errorf("the running consumer: %v", err)
	}
	if err := history.Check(acked, l.ReadAll()); err != nil {
		t.Errorf("a new consumer: %v", err)
	}
}

// Stop ends the load without waiting or checking, and returns the acknowledged records.
func (l *Load) Stop() []Record {
	l.stop()

	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked.records
}

// Lost stops the load, and returns the acknowledged records that a new consumer does not find at
// their offsets.
func (l *Load) Lost() []Record {
	l.cluster.t.Helper()
	return history.Missing(l.Stop(), l.ReadAll())
}

// ReadAll reads the topic from its start to its current end with a new consumer.
func (l *Load) ReadAll() []Record {
	t := l.cluster.t
	t.Helper()

	client := l.newClient(kgo.ConsumeTopics(l.options.Topic))
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
	defer cancel()

	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, l.options.Topic)
	if err := errors.Join(err, ends.Error()); err != nil {
		t.Fatalf("listing the end offsets of %s: %v", l.options.Topic, err)
	}
	unread := map[int32]int64{}
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			unread[end.Partition] = end.Offset
		}
	})

	var records []Record
	for len(unread) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("reading %s to the end offsets %v: %v", l.options.Topic, unread, err)
		}

		fetches.EachRecord(func(record *kgo.Record) {
			records = append(records, recordOf(record))
			if record.Offset+1 >= unread[record.Partition] {
				delete(unread, record.Partition)
			}
		})
	}
	return records
}
