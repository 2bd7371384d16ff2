package kafka_test

import (
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// transactionalTopic is a topic with one partition, which franz-go writes in transactions.
type transactionalTopic struct {
	*cluster
	name     string
	producer *kgo.Client
}

// TestNonKafkaClientsReadTransactions writes transactions with a Kafka client, and reads them
// through gRPC, HTTP, the web console and backups.
func TestNonKafkaClientsReadTransactions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		shared := startCluster(t, 3)
		for name, test := range map[string]func(*transactionalTopic){ // the order does not matter
			"reader":   testReadCommittedWithGoClient,
			"replicas": testReadCommittedOnReplicas,
			"http":     testReadCommittedOverHTTP,
			"console":  testReadCommittedInConsole,
			"consumer": testConsumerReachesEnd,
			"unstable": testConsumerAwaitsStableOffsets,
			"lag":      testLagOfTransactions,
			"backup":   testBackupOfTransactions,
			"wait":     testBackupAwaitsTransaction,
			"expired":  testBackupAfterMarkerExpired,
		} {
			testkit.Step(t, name, func(t *testing.T) {
				c := &cluster{Cluster: shared.Cluster, t: t, ctx: testkit.Context(t), goClient: shared.goClient}
				c.createTopic(name, 1)
				p := &transactionalTopic{
					c,
					name,
					c.kafkaClient(kgo.TransactionalID(name), kgo.DefaultProduceTopic(name), kgo.ProducerLinger(0)),
				}

				// Every subtest starts with the same log: a plain record (offset 0), a committed record
				// and its marker (1, 2), and an aborted record and its marker (3, 4).
				p.appendWithoutTransaction("plain")
				p.runTransaction(kgo.TryCommit, committedValue)
				p.runTransaction(kgo.TryAbort, "aborted")
				test(p)
			})
		}
	})
}

// committedValue is long enough for franz-go to compress its batch.
var committedValue = strings.Repeat("committed", 20)

var initialRecords = []string{"0:plain", "1:" + committedValue}

func (p *transactionalTopic) appendWithoutTransaction(value string) {
	_, err := p.goClient.AppendOnce(p.ctx, p.name, 0, client.Record{Value: []byte(value)})
	must(p.t, err)
}

// beginTransaction opens a transaction and writes one batch for each value.
func (p *transactionalTopic) beginTransaction(values ...string) {
	must(p.t, p.producer.BeginTransaction())
	for _, v := range values {
		must(p.t, p.producer.ProduceSync(p.ctx, kgo.StringRecord(v)).FirstErr())
	}
}

// endTransaction commits or aborts the open transaction, and waits until the transaction marker is
// in the partition.
func (p *transactionalTopic) endTransaction(result kgo.TransactionEndTry) {
	must(p.t, p.producer.EndTransaction(p.ctx, result))
	testkit.Eventually(p.t, "the transaction has ended in the partition", func() bool {
		info := p.describe().GetPartitions()[0]
		return info.GetLastStableOffset() == info.GetHighWatermark()
	})
}

func (p *transactionalTopic) runTransaction(result kgo.TransactionEndTry, values ...string) {
	p.beginTransaction(values...)
	p.endTransaction(result)
}

func (p *transactionalTopic) describe() *multiraftv1.DescribeResponse {
	desc, err := p.goClient.Describe(p.ctx, p.name, true)
	must(p.t, err)
	return desc
}

// checkReadRecords reads a topic to its end, and checks its records and the reader's final offset.
func (p *transactionalTopic) checkReadRecords(topic string, cfg client.ReadConfig, wantEnd int64, want ...string) {
	p.t.Helper()
	r, err := p.goClient.NewReader(p.ctx, topic, cfg)
	must(p.t, err)
	defer r.Close()

	var got []string
	for record, err := range r.All(p.ctx) {
		must(p.t, err)
		got = append(got, fmt.Sprintf("%d:%s", record.Offset, record.Value))
	}

	if !slices.Equal(got, want) || r.Offset() != wantEnd {
		p.t.Errorf("reading %s with %+v returned %q up to offset %d, want %q up to offset %d",
			topic, cfg, got, r.Offset(), want, wantEnd)
	}
}

func testReadCommittedWithGoClient(p *transactionalTopic) {
	p.beginTransaction("open")
	p.appendWithoutTransaction("blocked")
	p.checkReadRecords(p.name, client.ReadConfig{}, 5, initialRecords...)
	p.checkReadRecords(p.name, client.ReadConfig{To: client.Offset(7), ResponseBytes: 1}, 5, initialRecords...)
	p.checkReadRecords(p.name, client.ReadConfig{From: client.Offset(2)}, 5)
	p.checkReadRecords(p.name, client.ReadConfig{From: client.Offset(6)}, 6)
	p.checkReadRecords(p.name, client.ReadConfig{From: client.End()}, 5)
	p.checkReadRecords(p.name, client.ReadConfig{From: client.Time(time.Now().Add(time.Hour))}, 5)
	p.checkReadRecords(p.name, client.ReadConfig{From: client.Offset(2), Uncommitted: true}, 7, "3:aborted",
		"5:open", "6:blocked")
	p.checkReadRecords(p.name, client.ReadConfig{From: client.End(), Uncommitted: true}, 7)

	r, err := p.goClient.NewReader(p.ctx, p.name, client.ReadConfig{From: client.Offset(1)})
	must(p.t, err)
	defer r.Close()

	batch, err := r.NextBatch(p.ctx)
	must(p.t, err)

	// Readers must clear the batch's transactional flag. Check fails if the flag is still set.
	_, err = recordbatch.Check(batch)
	must(p.t, err)
}

// readStream is the response stream of a gRPC Read call.
type readStream = grpc.ServerStreamingClient[multiraftv1.ReadResponse]

func (p *transactionalTopic) openStream(
	addr string, req *multiraftv1.ReadRequest,
) (readStream, *multiraftv1.ReadResponse) {
	conn, err := dialGRPC(p.t, addr, insecure.NewCredentials())
	must(p.t, err)
	p.t.Cleanup(func() { must(p.t, conn.Close()) })
	req.TopicId = p.describe().GetTopicId()

	stream, err := multiraftv1.NewLogServiceClient(conn).Read(p.ctx, req)
	must(p.t, err)
	first, err := stream.Recv()
	must(p.t, err)
	return stream, first
}

// receiveBatches reads from a stream until it reaches the given end offset or fails, and returns
// the base offset of each batch.
func (p *transactionalTopic) receiveBatches(stream readStream, end int64) (offsets []int64, err error) {
	for {
		resp, err := stream.Recv()
		for _, b := range resp.GetBatches() {
			info, err := recordbatch.CheckStored(b)
			must(p.t, err)
			offsets = append(offsets, info.BaseOffset)
		}

		if err != nil || resp.GetNextOffset() >= end {
			return offsets, err
		}
	}
}

func testReadCommittedOnReplicas(p *transactionalTopic) {
	p.beginTransaction("open")
	var tails []readStream
	for _, id := range p.IDs() {
		addr := p.Configs[id].ClientAddr
		stream, first := p.openStream(addr, &multiraftv1.ReadRequest{
			From:      &multiraftv1.ReadRequest_Offset{},
			TakesGaps: true,
		})
		if got, err := p.receiveBatches(stream, 6); !slices.Equal(got, []int64{0, 1}) || !errors.Is(err, io.EOF) ||
			first.GetEndOffset() != 5 {
			p.t.Errorf("Read() on node %d = batches %v, %v, end offset %d, want [0 1], EOF, 5",
				id, got, err, first.GetEndOffset())
		}

		for from, want := range map[int64][]int64{0: {0}, 2: nil, 3: nil} { // the order does not matter
			stream, _ = p.openStream(addr, &multiraftv1.ReadRequest{
				From: &multiraftv1.ReadRequest_Offset{Offset: from},
			})
			got, err := p.receiveBatches(stream, 6)
			if !slices.Equal(got, want) || status.Code(err) != codes.FailedPrecondition {
				p.t.Errorf(
					"Read() on node %d from offset %d without takes_gaps = batches %v, %v, want %v, "+
						"FailedPrecondition", id, from, got, err, want)
			}
		}

		stream, _ = p.openStream(addr, &multiraftv1.ReadRequest{
			From:      &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_END},
			TakesGaps: true,
			Follow:    true,
		})
		tails = append(tails, stream)
	}

	p.endTransaction(kgo.TryCommit)
	for _, stream := range tails {
		if got, err := p.receiveBatches(stream, 7); !slices.Equal(got, []int64{5}) || err != nil {
			p.t.Errorf("tailing Read() after the commit = batches %v, %v, want [5]", got, err)
		}
	}
}

func (p *transactionalTopic) httpGet(path string) string {
	req, err := http.NewRequestWithContext(p.ctx, http.MethodGet, "http://"+p.Configs[1].HTTPAddr+path, nil)
	must(p.t, err)
	req.Close = true
	resp, err := newHTTPClient(p.t).Do(req)
	must(p.t, err)

	body, err := io.ReadAll(resp.Body)
	must(p.t, errors.Join(err, resp.Body.Close()))
	if resp.StatusCode != http.StatusOK {
		p.t.Fatalf("GET %s = %d %s, want 200", path, resp.StatusCode, body)
	}
	return string(body)
}

func testReadCommittedOverHTTP(p *transactionalTopic) {
	p.beginTransaction("open")
	for query, want := range map[string]string{ // the order does not matter
		"": "01", "from=-4": "1", "from=end": "", "uncommitted=true": "0135", "uncommitted=1&from=-1": "5",
	} {
		got := ""
		for _, m := range regexp.MustCompile(`"offset":(\d+)`).FindAllStringSubmatch(
			p.httpGet("/v1/topics/"+p.name+"/records?"+query), -1) {
			got += m[1]
		}
		if got != want {
			p.t.Errorf("GET records?%s = offsets %q, want %q", query, got, want)
		}
	}
}

func testReadCommittedInConsole(p *transactionalTopic) {
	p.beginTransaction("in-flight")
	var page string
	testkit.Eventually(p.t, "the live tail has reached the open transaction", func() bool {
		page = p.httpGet("/tail?name=" + p.name)
		return strings.Contains(page, "after=5")
	})
	if !strings.Contains(page, "committedcommitted") || strings.Contains(page, "aborted") ||
		strings.Contains(page, "in-flight") {
		p.t.Errorf("the console's live tail = %s, want exactly the committed records", page)
	}

	p.endTransaction(kgo.TryCommit)
	next := html.UnescapeString(regexp.MustCompile(`data-next="([^"]+)"`).FindStringSubmatch(page)[1])
	testkit.Eventually(p.t, "the next poll shows the committed record", func() bool {
		return strings.Contains(p.httpGet(next), "in-flight")
	})
}

// consumerPosition returns the position of the consumer group that is named after the topic.
func (p *transactionalTopic) consumerPosition() *multiraftv1.ConsumerPosition {
	group, err := p.goClient.DescribeConsumerGroup(p.ctx, p.name)
	must(p.t, err)
	if len(group.GetPositions()) == 0 {
		return nil
	}
	return group.GetPositions()[0]
}

func (p *transactionalTopic) commitOffset(offset int64) {
	must(p.t, p.goClient.CommitOffsets(p.ctx, p.name, &multiraftv1.OffsetToCommit{
		TopicId: p.describe().GetTopicId(),
		Offset:  offset,
	}))
}

// consume starts a consumer that reads until it receives lastValue or io.EOF. The returned function
// waits for the consumer to finish, and returns the offsets of the records that it read.
func (p *transactionalTopic) consume(cfg client.ConsumerConfig, lastValue string) (wait func() []int64) {
	consumer, err := p.goClient.NewConsumer(p.ctx, p.name, []string{p.name}, cfg)
	must(p.t, err)
	var offsets []int64
	done := make(chan error, 1)
	go func() {
		var err error
		for record := (client.Consumed{}); err == nil && string(record.Value) != lastValue; {
			record, err = consumer.Next(p.ctx)
			if err == nil {
				offsets = append(offsets, record.Offset)
			}
		}

		if errors.Is(err, io.EOF) {
			err = nil
		}
		done <- errors.Join(err, consumer.Close())
	}()

	return func() []int64 {
		must(p.t, <-done)
		return offsets
	}
}

func testConsumerReachesEnd(p *transactionalTopic) {
	wait := p.consume(client.ConsumerConfig{}, "last")
	testkit.Eventually(p.t, "the consumer has committed the offset after the last marker", func() bool {
		return p.consumerPosition().GetCommitted() == 5
	})
	p.appendWithoutTransaction("last")
	if got := wait(); !slices.Equal(got, []int64{0, 1, 5}) {
		p.t.Errorf("consumed offsets %v, want [0 1 5]", got)
	}

	p.beginTransaction("open")
	got := p.consume(client.ConsumerConfig{ToEnd: true}, "none")()
	if !slices.Equal(got, []int64{5}) || p.consumerPosition().GetCommitted() != 6 {
		p.t.Errorf("consuming up to an open transaction = offsets %v, position %v, want [5] and committed offset 6",
			got, p.consumerPosition())
	}
}

func testConsumerAwaitsStableOffsets(p *transactionalTopic) {
	p.commitOffset(0)
	p.beginTransaction("output")
	id, epoch, err := p.producer.ProducerID(p.ctx)
	must(p.t, err)

	resp, err := (&kmsg.TxnOffsetCommitRequest{
		TransactionalID: p.name,
		Group:           p.name,
		ProducerID:      id,
		ProducerEpoch:   epoch,
		Generation:      -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic:      p.name,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}},
		}},
	}).RequestWith(p.ctx, p.producer)
	must(p.t, err)
	if resp.Topics[0].Partitions[0].ErrorCode != 0 {
		p.t.Fatalf("TxnOffsetCommit = %+v, want success", resp)
	}

	wait := p.consume(client.ConsumerConfig{ToEnd: true}, "none")
	if at := p.consumerPosition(); at.Committed == nil || at.GetCommitted() != 0 {
		p.t.Errorf("consumer position during the transaction = %v, want committed offset 0", at)
	}

	p.endTransaction(kgo.TryCommit)
	if got := wait(); !slices.Equal(got, []int64{1}) {
		p.t.Errorf("consumed offsets %v, want [1], the offset that the transaction committed", got)
	}
}

func testLagOfTransactions(p *transactionalTopic) {
	wantLag := func(committed, lag, end int64) {
		p.t.Helper()
		p.commitOffset(committed)

		// Retry, because the leader can report a new end offset shortly before the records reach
		// its key-value store.
		testkit.Eventually(p.t, fmt.Sprintf("the lag from offset %d is %d, up to offset %d", committed, lag, end),
			func() bool {
				at := p.consumerPosition()
				return at.GetLag() == lag && at.GetEnd() == end && (lag > 0 || at.LagMs != nil && at.GetLagMs() == 0)
			})
	}

	wantLag(1, 4, 5)
	wantLag(2, 0, 5)
	p.beginTransaction("open", "open")
	wantLag(2, 0, 5)
	wantLag(6, 1, 7)
	p.endTransaction(kgo.TryCommit)
	wantLag(2, 3, 8)
	wantLag(7, 0, 8)
}

func (p *transactionalTopic) backupOptions() map[string]backup.Options {
	return map[string]backup.Options{
		"incremental": {Dir: filepath.Join(p.t.TempDir(), "backup"), Topics: []string{p.name}, Incremental: true},
		"points":      {Dir: filepath.Join(p.t.TempDir(), "backup"), Topics: []string{p.name}, Keep: 2},
	}
}

func (p *transactionalTopic) backUp(runs map[string]backup.Options) {
	p.t.Helper()
	for name, o := range runs { // the order does not matter
		result, err := backup.Backup(p.ctx, p.goClient, o)
		must(p.t, err)
		_, problems, err := backup.Verify(p.ctx, o.Dir, nil)
		must(p.t, errors.Join(append(problems, err)...))
		if len(result.Notes) > 0 {
			p.t.Errorf("Backup(%s) returned warnings %q, want none", name, result.Notes)
		}
	}
}

// restore restores a backup to a new topic and returns the topic's name. To verify the result, it
// runs the restore a second time, which must find every record already present.
func (p *transactionalTopic) restore(name string, o backup.Options) string {
	p.t.Helper()
	as := p.name + "-" + name
	for _, isRepeated := range []bool{false, true} {
		restored, err := backup.Restore(p.ctx, p.goClient, backup.RestoreOptions{Dir: o.Dir, As: as})
		must(p.t, err)
		t := restored[0]
		if isRepeated && (t.Records > 0 || t.WereThere != t.Topic.Records()) ||
			slices.ContainsFunc(t.Groups, func(g backup.RestoredGroup) bool { return g.Left != "" }) {
			p.t.Errorf("Restore(%s, repeated: %v) = %+v, want all groups restored, "+
				"and all records already present if repeated", name, isRepeated, t)
		}
	}
	return as
}

func testBackupOfTransactions(p *transactionalTopic) {
	runs := p.backupOptions()
	p.commitOffset(5)
	p.backUp(runs)
	p.runTransaction(kgo.TryAbort, "aborted")
	p.backUp(runs) // this backup finds no new records, only offsets used by the aborted transaction
	p.runTransaction(kgo.TryCommit, "second")
	p.commitOffset(9)
	p.backUp(runs)

	for name, o := range runs { // the order does not matter
		must(p.t, p.goClient.DeleteConsumerGroup(p.ctx, p.name))
		p.checkReadRecords(p.restore(name, o), client.ReadConfig{Uncommitted: true}, 9,
			append(slices.Clone(initialRecords), "7:second")...)
		var at *multiraftv1.ConsumerPosition
		testkit.Eventually(p.t, "the coordinator's node has reached the new partition's leader", func() bool {
			at = p.consumerPosition()
			return at != nil && at.End != nil
		})
		if at.GetCommitted() != 9 || at.GetEnd() != 9 {
			p.t.Errorf("%s: the restored position is %v, want the end of the partition", name, at)
		}
	}
}

func testBackupAwaitsTransaction(p *transactionalTopic) {
	p.beginTransaction("open")
	o := p.backupOptions()["incremental"]
	o.Timeout = 2 * time.Second
	result, err := backup.Backup(p.ctx, p.goClient, o)
	must(p.t, err)
	if result.Holdback == nil || !strings.Contains(strings.Join(result.Notes, "\n"), p.name+"/0") {
		p.t.Fatalf("Backup() during an open transaction = %+v, want a warning that names the partition", result)
	}

	o.Timeout = 0
	o.Progress = new(backup.Progress)
	done := make(chan error, 1)
	go func() {
		_, err := backup.Backup(p.ctx, p.goClient, o)
		done <- err
	}()
	testkit.Eventually(p.t, "the backup waits for the partition", func() bool {
		return strings.Contains(o.Progress.State().Phase, p.name+"/0")
	})
	p.endTransaction(kgo.TryCommit)
	must(p.t, <-done)
	p.checkReadRecords(p.restore("copy", o), client.ReadConfig{From: client.Offset(2)}, 7, "5:open")
}

// testBackupAfterMarkerExpired checks that a backup still succeeds after the transaction markers
// that follow the last backed-up record were deleted from the log. Markers hold no application
// data, so nothing is missing from the backup.
func testBackupAfterMarkerExpired(p *transactionalTopic) {
	runs := p.backupOptions()
	p.backUp(runs)
	resp, err := (&kmsg.DeleteRecordsRequest{
		TimeoutMillis: 30_000,
		Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: p.name,
			Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 5}}}},
	}).RequestWith(p.ctx, p.producer)
	must(p.t, err)
	if resp.Topics[0].Partitions[0].LowWatermark != 5 {
		p.t.Fatalf("DeleteRecords = %+v, want low watermark 5", resp)
	}

	p.runTransaction(kgo.TryCommit, "second")
	p.backUp(runs)
	p.checkReadRecords(p.restore("incremental", runs["incremental"]), client.ReadConfig{}, 7,
		append(slices.Clone(initialRecords), "5:second")...)
	p.checkReadRecords(p.restore("points", runs["points"]), client.ReadConfig{}, 7, "5:second")
}
