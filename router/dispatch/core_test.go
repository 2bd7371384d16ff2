package dispatch

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// blockingCommitKV blocks each commit until the test releases it.
type blockingCommitKV struct {
	store.KV
	commitStarted, releaseCommit chan struct{}
}

func (k blockingCommitKV) Commit(b *store.Batch, sync bool) error {
	k.commitStarted <- struct{}{}
	<-k.releaseCommit
	return k.KV.Commit(b, sync)
}

func TestStopWaitsForSlowCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := blockingCommitKV{store.NewMem(), make(chan struct{}), make(chan struct{})}
		b := new(store.Batch)
		store.PutBirth(b, store.Birth{
			Group:   raftcore.MetadataGroup,
			Replica: 1,
			Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1},
		})
		must(t, kv.KV.Commit(b, true))

		r := &coreFixture{t: t}
		core := StartCore(Config{
			Replica: actors.ReplicaConfig{
				Node:     1,
				Start:    1,
				Log:      kv,
				Clock:    r,
				Counters: &actors.Counters{},
				Core:     &raftcore.Counters{},
				Logger:   slog.New(slog.DiscardHandler),
			},
			Sender:   r,
			Tables:   NewTables(),
			Counters: &r.counters,
			Writer:   actors.LogWriterConfig{OnFailure: func(error) {}, Counters: &actors.Counters{}},
		})

		for range 3 * 10 { // enough ticks for the replica to elect itself
			core.Tick()
			synctest.Wait()
		}

		<-kv.commitStarted
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			core.Stop()
		}()

		select {
		case <-stopped:
			t.Error("Stop() returned during a log commit, want it to wait for the commit")
		case <-time.After(time.Hour): // returns immediately under synctest's fake clock
		}

		close(kv.releaseCommit)
		go func() {
			for range kv.commitStarted { // drain any further commits
			}
		}()
		<-stopped
		close(kv.commitStarted)
	})
}

// stopAfterSteps runs the given number of actor steps and stops the Core. It reports whether work
// was still queued.
func (r *coreFixture) stopAfterSteps(steps int) (workRemained bool) {
	for ; steps > 0 && len(r.scheduledActorRuns) > 0; steps-- {
		r.runNextActor()
	}
	workRemained = len(r.scheduledActorRuns) > 0
	r.core.system.Root.Stop(r.core.routerPID)
	return workRemained
}

func TestStopDuringTopicCreation(t *testing.T) {
	create := &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Partitions: 4, Replicas: 1, RequestId: []byte("0123456789abcdef")}}}
	for turns, early := 0, true; early; turns++ {
		r := newClusterFixture(t)
		answer := make(proposeResultChan, 1)
		r.core.Dispatch(Routed{
			raftcore.MetadataGroup,
			&actors.Propose{Payload: marshalCommand(t, create), Reply: answer},
		})
		early = r.stopAfterSteps(turns)
		r.runUntilIdle()

		select {
		case <-r.core.actorsStopped:
		default:
			t.Errorf("Router is still running after a stop at step %d, want it stopped", turns)
		}

		if len(answer) == 0 {
			t.Errorf("CreateTopic proposal has no result after a stop at step %d, want a result", turns)
		}
	}
}
