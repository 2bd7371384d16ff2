package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Clients must cope with offsets that are reused after a disaster recovery. A reader and a backup
// both receive offsets 3 to 7. The recovery then loses those records, and new records get the same
// offsets. The reader must receive the new records, and an incremental backup on top of the old
// backup must fail.
func TestClientsHandleOffsetsReusedByRecovery(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	awaitCoordinatorRaftGroups(ctx, t, c)

	cl := openClusterClient(t, c)
	options := backup.Options{Dir: filepath.Join(t.TempDir(), "backup"), Incremental: true, NoConsumers: true}
	mustCreateTopic(t, ctx, cl, "t", 1)
	appendRange := func(value string, from, to int) {
		p, err := cl.NewProducer(ctx, "t", client.ProducerConfig{})
		must(t, err)
		for i := from; i < to; i++ {
			_, err := p.Append(ctx, 0, client.Record{Value: fmt.Append(nil, value, i)})
			must(t, errors.Join(err, p.Flush(ctx)))
		}
		must(t, p.Close(ctx))
	}

	appendRange("kept", 0, 3)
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
	appendRange("lost", 3, 8)
	reader, err := cl.NewReader(ctx, "t", client.ReadConfig{Follow: true})
	must(t, err)
	defer reader.Close()

	wantRange := func(value string, from, to int) {
		for i := from; i < to; i++ {
			if r, err := reader.Next(ctx); err != nil || string(r.Value) != fmt.Sprint(value, i) {
				t.Fatalf("Next() = %q at offset %d, %v, want %s%d", r.Value, r.Offset, err, value, i)
			}
		}
	}

	wantRange("kept", 0, 3)
	wantRange("lost", 3, 8)
	_, err = backup.Backup(ctx, cl, options)
	must(t, errors.Join(err, killNode(c, 2), killNode(c, 3)))
	runRecover(ctx, t, c, 0, "--data-dir", c.DataDir(1), "--lost", "2,3", "--apply")
	must(t, c.Start(1))
	appendRange("new", 3, 10)
	wantRange("new", 3, 10)
	if _, err := backup.Backup(ctx, cl, options); !errors.Is(err, backup.ErrShorter) {
		t.Errorf("incremental Backup() after a recovery lost records = %v, want ErrShorter", err)
	}

	options.Dir += "-new"
	for range 2 {
		_, err = backup.Backup(ctx, cl, options)
		must(t, err)
	}
}
