package main

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// An incremental backup of a compacted topic must fail if a disaster recovery has lost records that
// the previous backup contains. The test also lets a tombstone expire. That normally makes the
// backup start over with a full copy, which must not hide the loss.
func TestCompactedBackupFailsAfterDataLoss(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	options := backup.Options{Dir: filepath.Join(t.TempDir(), "backup"), Incremental: true, NoConsumers: true}
	_, _, err := cl.CreateTopicOf(ctx, [client.RequestIDBytes]byte{1}, client.NewTopic{
		Name:       "t",
		Partitions: 1,
		Replicas:   3,
		Settings: map[string]string{
			"cleanup.policy":        "compact",
			"max.compaction.lag.ms": "1",
			"delete.retention.ms":   "0",
		},
	})
	must(t, err)
	deleteKeyAndAwaitCompaction(ctx, t, cl)

	topic, err := cl.Describe(ctx, "t", false)
	must(t, err)
	testkit.Eventually(t, "node 1 has the first records", func() bool {
		g, err := cl.DescribeGroup(ctx, topic.GetPartitions()[0].GetGroupId())
		return err == nil &&
			slices.ContainsFunc(g.GetReplicas(), func(r *multiraftv1.ReplicaStatus) bool {
				return r.GetNodeId() == 1 && r.GetHighWatermark() == 3
			})
	})

	_, err = c.Stop(1)
	must(t, err)
	deleteKeyAndAwaitCompaction(ctx, t, cl)
	_, err = backup.Backup(ctx, cl, options)
	must(t, errors.Join(err, killNode(c, 2), killNode(c, 3)))
	runRecover(ctx, t, c, 0, "--data-dir", c.DataDir(1), "--lost", "2,3", "--apply")
	must(t, c.Start(1))
	deleteKeyAndAwaitCompaction(ctx, t, cl)
	deleteKeyAndAwaitCompaction(ctx, t, cl)
	if _, err := backup.Backup(ctx, cl, options); !errors.Is(err, backup.ErrShorter) {
		t.Errorf("incremental Backup() after a recovery lost records = %v, want ErrShorter", err)
	}

	options.Dir += "-new"
	for range 2 {
		_, err = backup.Backup(ctx, cl, options)
		must(t, err)
		deleteKeyAndAwaitCompaction(ctx, t, cl)
	}

	out := mrctlStdout(ctx, t, c, "backup", "rehearse", options.Dir, "--work-dir", t.TempDir(), "-o", "json")
	if !strings.Contains(out, `"records":1,`) {
		t.Errorf("backup rehearse of the new backup printed %s, want 1 record", out)
	}
}

// deleteKeyAndAwaitCompaction appends three records to topic "t": a value for key "a", a tombstone
// for "a", and a value for key "b". It waits until compaction has left only the last record.
func deleteKeyAndAwaitCompaction(ctx context.Context, t *testing.T, cl *client.Client) {
	t.Helper()
	p, err := cl.NewProducer(ctx, "t", client.ProducerConfig{})
	must(t, err)
	var last client.Ticket

	for _, r := range []client.Record{
		{Key: []byte("a"), Value: []byte("v")},
		{Key: []byte("a")},
		{Key: []byte("b"), Value: []byte("v")},
	} {
		last, err = p.Append(ctx, 0, r)
		must(t, err)
	}

	lastOffset, err := last.Wait(ctx)
	must(t, errors.Join(err, p.Close(ctx)))
	testkit.Eventually(t, "the tombstone has expired", func() bool {
		r, err := cl.NewReader(ctx, "t", client.ReadConfig{})
		must(t, err)
		first, err := r.Next(ctx)
		must(t, errors.Join(err, r.Close()))
		return first.Offset == lastOffset
	})
}
