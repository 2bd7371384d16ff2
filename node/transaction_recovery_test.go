package node

import (
	"crypto/rand"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// recoverOnNode1 runs a disaster recovery from the store of node 1, and starts that node. The other
// nodes must be stopped. The recovery plan is built from a report of the data that node 1 still
// has. The edit callback may change that report first.
func (a *proxiedCluster) recoverOnNode1(edit func(*recovery.Report)) *recovery.Plan {
	t, kv := a.t, a.kvs[1]
	a.Stop(1)
	report, err := recovery.BuildReport(kv, partition.Limits{})
	must(t, err)
	edit(report)

	plan, err := recovery.BuildPlan([]*recovery.Report{report}, []raftcore.NodeID{2, 3})
	must(t, err)
	v, err := kv.View()
	must(t, err)

	self, _, err := store.LoadNodeRecord(v)
	must(t, errors.Join(err, v.Close()))
	b := new(store.Batch)
	must(t, plan.AddWritesToBatch(kv, self, "", time.Now().UnixMilli(), b))
	must(t, errors.Join(kv.Commit(b, true), kv.Close()))
	a.startNodes(1)
	must(t, a.Nodes[1].Ready(a.ctx))
	a.client = openClient(t, client.Config{Addrs: []string{a.Configs[1].ClientAddr}})
	return plan
}

// A disaster recovery after the loss of two of three nodes must abort the open transactions. The
// test has two. The first still has a coordinator, which aborts it. All replicas of the second
// transaction's coordinator are lost, so the partition must abort that transaction on its own.
func TestDisasterRecoveryAbortsTransactions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newProxiedCluster(t, func(c *proxiedCluster) {
			c.configureNode = func(cfg *Config) {
				if cfg.KafkaAddrs == nil {
					cfg.KafkaAddrs = []string{testkit.ReserveAddr(t)}
				}
			}
		})

		newClient := func(opts ...kgo.Opt) *kgo.Client {
			opts = append(opts, kgo.Dialer(testkit.NetworkOf(t).DialContext))
			cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Configs[1].KafkaAddrs...),
				kgo.DefaultProduceTopic("t"), kgo.TransactionTimeout(time.Hour),
				kgo.MetadataMinAge(10*time.Millisecond))...)
			must(t, err)
			t.Cleanup(cl.Close)
			return cl
		}

		write := func(id, value string) *kgo.Client {
			cl := newClient(kgo.TransactionalID(id))
			must(t, cl.BeginTransaction())
			must(t, cl.ProduceSync(c.ctx, kgo.StringRecord(value)).FirstErr())
			return cl
		}

		_, _, err := c.client.CreateTopicOf(c.ctx, [client.RequestIDBytes]byte([]byte(rand.Text())), client.NewTopic{
			Name:       "t",
			Partitions: 1,
			Replicas:   3,
		})
		must(t, err)
		must(t, write("known", "before").EndTransaction(c.ctx, kgo.TryCommit))

		// Stop node 3, so that every Raft commit needs both node 1 and node 2. Node 1, which the test
		// recovers from, then has every committed entry.
		c.stopNode(3)
		known := write("known", "aborted")
		write("orphan", "orphaned")

		id, epoch, err := known.ProducerID(c.ctx)
		must(t, err)
		commit, err := (&kmsg.TxnOffsetCommitRequest{
			TransactionalID: "known",
			Group:           "known",
			ProducerID:      id,
			ProducerEpoch:   epoch,
			Generation:      -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic:      "t",
				Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1000}},
			}},
		}).RequestWith(c.ctx, known)
		must(t, err)
		must(t, kerr.ErrorForCode(commit.Topics[0].Partitions[0].ErrorCode))

		meta := c.Nodes[1].core.Table().Meta
		coordinator, _ := meta.CoordinatorOf("orphan")
		lost := raftcore.GroupID(meta.Coordinators().GetPartitions()[coordinator].GetGroupId())
		c.stopNode(2)

		plan := c.recoverOnNode1(func(r *recovery.Report) {
			r.Replicas = slices.DeleteFunc(r.Replicas, func(r recovery.Replica) bool { return r.Group == lost })
		})
		resets := plan.ConsumerOffsetResets
		if len(resets) != 1 || resets[0].PendingTxnProducer == nil || resets[0].NewOffset != 4 {
			t.Errorf("recovery plan has offset resets %+v, want 1 that resets a pending transactional offset to 4",
				resets)
		}

		end, err := (&kmsg.EndTxnRequest{
			TransactionalID: "known",
			ProducerID:      id,
			ProducerEpoch:   epoch,
			Commit:          true,
		}).RequestWith(c.ctx, newClient())
		must(t, err)
		if end.ErrorCode != kerr.ProducerFenced.Code {
			t.Errorf("a commit after the recovery returned %v, want PRODUCER_FENCED", kerr.ErrorForCode(end.ErrorCode))
		}

		must(t, write("known", "after").EndTransaction(c.ctx, kgo.TryCommit))
		consumer := newClient(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		values := []string(nil)
		for !slices.Contains(values, "after") {
			fetches := consumer.PollFetches(c.ctx)
			must(t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		}

		if !slices.Equal(values, []string{"before", "after"}) {
			t.Errorf("read %q, want only the committed records", values)
		}

		testkit.Eventually(t, "one orphaned transaction is counted", func() bool {
			return c.Nodes[1].counters.actors.Transactions.Orphaned.Load() == 1
		})
	})
}

// A reused ID would make a partition acknowledge the batches of one producer as duplicates of another's.
func TestRecoverySkipsFirstProducerIDs(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newProxiedCluster(t, func(c *proxiedCluster) {
			c.configureNode = func(cfg *Config) {
				if cfg.KafkaAddrs == nil {
					cfg.KafkaAddrs = []string{testkit.ReserveAddr(t)}
				}
			}
		})
		newProducerID := func(node raftcore.NodeID) int64 {
			cl, err := kgo.NewClient(kgo.Dialer(testkit.NetworkOf(t).DialContext),
				kgo.SeedBrokers(c.Configs[node].KafkaAddrs...))
			must(t, err)
			defer cl.Close()

			id, _, err := cl.ProducerID(c.ctx)
			must(t, err)
			return id
		}

		c.stopNode(1)
		lost := newProducerID(2)
		c.stopNode(2)
		c.stopNode(3)
		c.startNodes(1)
		c.recoverOnNode1(func(*recovery.Report) {})
		if next := newProducerID(1); next < lost+1_000_000 {
			t.Errorf("producer ID after the recovery = %d, want it far above the lost ID %d", next, lost)
		}
	})
}
