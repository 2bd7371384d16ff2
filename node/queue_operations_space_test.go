package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// fullDiskJobs is so high that the acknowledgements exceed the largest append to a full follower.
const fullDiskJobs = 1500

// fullDiskQueue is a queue with fullDiskJobs jobs, on three nodes with the same free space.
type fullDiskQueue struct {
	*jobQueue
	cluster   *testCluster
	freeBytes atomic.Uint64
}

func newFullDiskQueue(t *testing.T) *fullDiskQueue {
	q := &fullDiskQueue{}
	q.freeBytes.Store(1024 * mib)
	q.cluster, q.jobQueue = startJobCluster(t, 3, func(cfg *Config) {
		cfg.DataDir = t.TempDir() // makes a node check its space before it starts
		cfg.FreeSpace = func(string) (uint64, uint64, error) { return q.freeBytes.Load(), 1024 * mib, nil }
	})

	q.create(1, 3)
	q.produce(fullDiskJobs)

	// A follower with a critically full disk refuses the records, and so all later entries.
	group := raftcore.GroupID(q.partition().GetGroupId())
	for _, n := range q.cluster.Nodes {
		testkit.Eventually(t, "the replica has the jobs", func() bool {
			h, ok := n.core.Table().Replica(group)
			return ok && h.Status.StoredBounds().HighWatermark == fullDiskJobs
		})
	}
	return q
}

func (q *fullDiskQueue) setFreeSpace(bytes uint64, want actors.SpaceLevel) {
	q.freeBytes.Store(bytes)
	for _, n := range q.cluster.Nodes {
		testkit.Eventually(q, "the node has the new space level", func() bool { return n.diskSpace.Level() == want })
	}
}

// acknowledgeInThirds concurrently accepts, releases and rejects a third of the jobs each.
func (q *fullDiskQueue) acknowledgeInThirds(jobs []*multiraftv1.QueueRecord) {
	q.Helper()
	actions := []multiraftv1.AcknowledgeAction{acceptJob, releaseJob, rejectJob}
	errs := make([]error, len(jobs))
	var calls sync.WaitGroup
	for i, job := range jobs {
		calls.Go(func() { errs[i] = q.acknowledge(job, actions[i%3]) })
	}

	calls.Wait()
	must(q, errors.Join(errs...))
}

func (q *fullDiskQueue) wantReleasedThird() {
	q.Helper()
	q.receive(fullDiskJobs / 3)
	got := q.state()
	if got.GetWaiting() != 0 || got.GetLocked() != fullDiskJobs/3 || got.GetDead() != fullDiskJobs/3 {
		q.Errorf("state = %v, want a third of the jobs locked, a third dead and none waiting", got)
	}
}

func TestQueueWorksWhileAppendsAreRefused(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		q := newFullDiskQueue(t)
		q.setFreeSpace(100*mib, actors.DiskSpaceLow)

		ctx, cancel := context.WithTimeout(q.ctx, time.Second)
		defer cancel()
		_, err := q.AppendOnce(ctx, "jobs", 0, client.Record{})
		if !errors.Is(err, client.DiskFull) {
			t.Fatalf("AppendOnce() = %v, want DISK_FULL", err)
		}

		q.acknowledgeInThirds(q.receive(fullDiskJobs))
		q.cluster.Stop(raftcore.NodeID(q.partition().GetLeader()))
		q.wantReleasedThird()
	})
}

func TestQueueAcknowledgesOnCriticalDisks(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		q := newFullDiskQueue(t)
		jobs := q.receive(fullDiskJobs)
		q.setFreeSpace(32*mib, actors.DiskSpaceCritical)

		lagging := raftcore.NodeID(q.partition().GetLeader())%3 + 1
		q.cluster.Stop(lagging)
		q.acknowledgeInThirds(jobs[3:])

		// The last acknowledgements need the follower that has missed the others.
		q.cluster.Start(lagging)
		q.setFreeSpace(32*mib, actors.DiskSpaceCritical)
		q.cluster.Stop(lagging%3 + 1)
		q.acknowledgeInThirds(jobs[:3])

		resp, err := q.Queues().Receive(q.ctx, &multiraftv1.ReceiveRequest{Group: "q", WaitMs: 2000})
		if err != nil || len(resp.GetRecords()) > 0 {
			t.Fatalf("Receive() = %v, %v, want no delivery", resp, err)
		}

		q.setFreeSpace(200*mib, actors.DiskSpaceLow)
		q.wantReleasedThird()
	})
}

// The missed changes exceed the largest append of records that a critically full follower accepts.
func TestMetadataCatchesUpOnCriticalDisk(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		q := newFullDiskQueue(t)
		q.cluster.Stop(3)
		for i := range 200 {
			change := client.TopicChange{Settings: map[string]string{"segment.ms": fmt.Sprint(1_000_000 + i)}}
			_, err := q.AlterTopicWith(q.ctx, "jobs", change)
			must(t, err)
		}

		q.setFreeSpace(32*mib, actors.DiskSpaceCritical)
		q.cluster.Start(3)
		must(t, q.cluster.Nodes[3].Ready(q.ctx))
	})
}

func TestQueueLeavesLastSpaceOfFollowers(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		q := newFullDiskQueue(t)
		jobs := q.receive(1)
		q.setFreeSpace(mib, actors.DiskSpaceCritical)

		result := make(chan error, 1)
		go func() { result <- q.acknowledge(jobs[0], acceptJob) }()
		testkit.AdvanceClock(t, time.Second)
		if len(result) > 0 {
			t.Fatalf("Acknowledge() = %v, want it to wait for space", <-result)
		}

		q.setFreeSpace(200*mib, actors.DiskSpaceLow)
		must(t, <-result)
	})
}
