package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

const previewPartitions, previewTransactions = 10, 60

// The preview must list exactly the records and offsets that the recovered cluster aborts. Nodes 1
// and 2 of five survive, and node 1 has missed the commits of half of the transactions. A Raft
// group therefore keeps its quorum, or has one current replica, one stale replica or none.
func TestRecoverPreviewMatchesAborts(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()

		f := &previewFixture{Cluster: nodes.Start(t, 5), t: t, ctx: ctx}
		_, _, err := f.Client(client.Config{}).CreateTopic(ctx, "t", previewPartitions, 3)
		must(t, err)

		var commits []*kmsg.EndTxnRequest
		for i := range int32(previewTransactions) {
			commits = append(commits, f.begin(fmt.Sprint("id-", i), i%previewPartitions, i/3%previewPartitions))
		}

		f.Stop(1)
		if n := f.commit(commits[:len(commits)/2]); n != len(commits)/2 {
			t.Fatalf("%d transactions committed before the loss, want %d", n, len(commits)/2)
		}

		f.Stop(2, 3, 4, 5)

		text, preview := f.recoverNodes(1, 2)
		f.Start(1, 2)
		f.client = f.Client(client.Config{})

		// Commit the transactions that are still open, so that only the recovery aborts any.
		f.commit(commits[len(commits)/2:])

		f.checkRecords(text, preview)
		f.checkOffsets(text, preview, commits)
	})
}

type previewFixture struct {
	*nodes.Cluster
	t      *testing.T
	ctx    context.Context
	client *client.Client
}

// decodedPreview is the part of the JSON output that the test checks.
type decodedPreview struct {
	Groups []struct {
		Group       uint64
		Description string
		Partition   *uint32
		Empty       bool  `json:"recreated_empty"`
		IntactBelow int64 `json:"intact_below"`
	}
	Aborted []abortedTransactionJSON `json:"aborted_transactions"`
}

func (f *previewFixture) kafkaClient(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(f.Configs[2].KafkaAddrs...), kgo.Dialer(testkit.NetworkOf(f.t).DialContext))...)
	must(f.t, err)
	return cl
}

// begin opens a transaction, and returns the request that commits it. The transactional ID is also
// the value of its records. It commits an offset for the consumer group "group-ID".
func (f *previewFixture) begin(id string, partitions ...int32) *kmsg.EndTxnRequest {
	cl := f.kafkaClient(kgo.TransactionalID(id), kgo.TransactionTimeout(time.Hour),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()

	must(f.t, cl.BeginTransaction())
	for _, p := range partitions {
		must(f.t, cl.ProduceSync(f.ctx, &kgo.Record{Topic: "t", Partition: p, Value: []byte(id)}).FirstErr())
	}

	producer, epoch, err := cl.ProducerID(f.ctx)
	must(f.t, err)

	topic := kmsg.TxnOffsetCommitRequestTopic{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}}}
	req := kmsg.TxnOffsetCommitRequest{TransactionalID: id, ProducerID: producer, ProducerEpoch: epoch,
		Group: "group-" + id, Generation: -1, Topics: []kmsg.TxnOffsetCommitRequestTopic{topic}}
	resp, err := req.RequestWith(f.ctx, cl)
	must(f.t, err)
	must(f.t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))

	return &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: producer, ProducerEpoch: epoch, Commit: true}
}

// commit sends the requests, and returns how many succeeded.
func (f *previewFixture) commit(requests []*kmsg.EndTxnRequest) (committed int) {
	cl := f.kafkaClient()
	defer cl.Close()

	for _, req := range requests {
		resp, err := req.RequestWith(f.ctx, cl)
		must(f.t, err)
		if resp.ErrorCode == 0 {
			committed++
		}
	}

	// Let the participants store the results and check for orphaned transactions.
	testkit.AdvanceClock(f.t, 30*time.Second)
	return committed
}

// recoverNodes applies a recovery to the survivors' stores, and returns its preview.
func (f *previewFixture) recoverNodes(survivors ...raftcore.NodeID) (text string, preview decodedPreview) {
	reports := make([]*recovery.Report, len(survivors))
	for i, id := range survivors {
		report, err := recovery.BuildReport(f.Configs[id].KV, partition.Limits{})
		must(f.t, err)

		file, err := json.Marshal(report)
		must(f.t, err)
		must(f.t, json.Unmarshal(file, &reports[i]))
	}

	lost := slices.DeleteFunc(f.IDs(), func(id raftcore.NodeID) bool { return slices.Contains(survivors, id) })
	plan, err := recovery.BuildPlan(reports, lost)
	must(f.t, err)

	var textOut, jsonOut bytes.Buffer
	r := disasterRecovery{recoverOptions: &recoverOptions{}, out: &textOut, recoveryPlan: plan}
	for _, r.localRecoveryReport = range reports {
		kv := f.Configs[r.localRecoveryReport.Node].KV
		view, err := kv.View()
		must(f.t, err)
		self, _, err := store.LoadNodeRecord(view)
		must(f.t, errors.Join(err, view.Close()))

		batch := new(store.Batch)
		must(f.t, plan.AddWritesToBatch(kv, self, r.survivingPeerAddrs(), nowMillis(), batch))
		must(f.t, kv.Commit(batch, true))
	}

	r.printRecoveryPlan()
	must(f.t, r.printJSON(&jsonOut))
	must(f.t, json.Unmarshal(jsonOut.Bytes(), &preview))
	return textOut.String(), preview
}

// firstOffsets returns the first offset of each record value in a partition.
func (f *previewFixture) firstOffsets(cfg client.ReadConfig) map[string]int64 {
	cfg.From = client.Start()
	cfg.To = client.End()
	reader, err := f.client.NewReader(f.ctx, "t", cfg)
	must(f.t, err)
	defer reader.Close()

	first := map[string]int64{}
	for record, err := range reader.All(f.ctx) {
		must(f.t, err)
		if _, seen := first[string(record.Value)]; !seen {
			first[string(record.Value)] = record.Offset
		}
	}

	return first
}

func (f *previewFixture) checkRecords(text string, preview decodedPreview) {
	abortedByPartition := map[uint32]map[string]int64{}
	for p := range uint32(previewPartitions) {
		aborted := f.firstOffsets(client.ReadConfig{Partition: p, Uncommitted: true})
		for id := range f.firstOffsets(client.ReadConfig{Partition: p}) {
			delete(aborted, id)
		}

		if len(aborted) > 0 {
			abortedByPartition[p] = aborted
		}

		predicted := map[string]int64{}
		for _, txn := range preview.Aborted {
			for _, at := range txn.Partitions {
				if at.Partition == p && at.FirstOffset != nil {
					predicted[txn.TransactionalID] = *at.FirstOffset
					f.wantText(text, "%q will be aborted", txn.TransactionalID)
					f.wantText(text, "t partition %d: its records from offset %d on", p, *at.FirstOffset)
				}
			}
		}

		if !maps.Equal(predicted, aborted) {
			f.t.Errorf("partition %d: the preview lists the aborts %v, want %v", p, predicted, aborted)
		}
	}

	recovered := 0
	for _, g := range preview.Groups {
		if g.Partition == nil || abortedByPartition[*g.Partition] == nil {
			continue
		}

		recovered++

		described, err := f.client.DescribeGroup(f.ctx, g.Group)
		must(f.t, err)

		first := slices.Min(slices.Collect(maps.Values(abortedByPartition[*g.Partition])))
		if stored := described.GetLost()[0].GetSureOffset(); g.IntactBelow > first || stored != g.IntactBelow {
			f.t.Errorf("%s is intact below %d in the preview and %d in DescribeGroup, want the same, at most %d",
				g.Description, g.IntactBelow, stored, first)
		}
	}

	if recovered == 0 || recovered == len(abortedByPartition) {
		f.t.Errorf("%d of %d partitions with aborts lost their quorum, want some", recovered, len(abortedByPartition))
	}
}

func (f *previewFixture) checkOffsets(text string, preview decodedPreview, commits []*kmsg.EndTxnRequest) {
	discarded := map[string]bool{}
	for _, txn := range preview.Aborted {
		for _, o := range txn.PendingOffsets {
			discarded[o.ConsumerGroup] = true
			f.wantText(text, "consumer group group-%s: pending offset 0 in topic t", txn.TransactionalID)
		}
	}

	isEmpty := map[string]bool{}
	for _, g := range preview.Groups {
		isEmpty[g.Description] = g.Empty
	}

	for _, commit := range commits {
		group := "group-" + commit.TransactionalID
		described, err := f.client.DescribeConsumerGroup(f.ctx, group)
		if !errors.Is(err, client.UnknownConsumerGroup) {
			must(f.t, err)
		}

		const coordinators = 16
		isLost := isEmpty[fmt.Sprint("consumer group coordinator ", xxhash.Sum64String(group)%coordinators)]
		if got, want := discarded[group] || isLost, len(described.GetPositions()) == 0; got != want {
			f.t.Errorf("the preview shows the offset of %s as discarded or lost: %t, want %t", group, got, want)
		}
	}
}

func (f *previewFixture) wantText(text, format string, args ...any) {
	f.t.Helper()
	if want := fmt.Sprintf(format, args...); !strings.Contains(text, want) {
		f.t.Fatalf("the preview lacks %q:\n%s", want, text)
	}
}
