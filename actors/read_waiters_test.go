package actors

import (
	"slices"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// recordingWatcher records the argument of each ReplicaChanged call.
type recordingWatcher struct{ notifications []bool }

func (w *recordingWatcher) ReplicaChanged(visible bool) {
	w.notifications = append(w.notifications, visible)
}

func watchBoard(b *PublishedStatus) (*Watch, *recordingWatcher) {
	watcher := new(recordingWatcher)
	w := &Watch{Watcher: watcher}
	b.Watch(w)
	return w, watcher
}

func TestWatchReportsOneWrite(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	b := r.publishedStatus
	first, firstWatcher := watchBoard(b)
	canceled, canceledWatcher := watchBoard(b)
	_, lastWatcher := watchBoard(b)
	b.Watch(first) // registering a watch again has no effect
	b.Unwatch(canceled)

	for _, payload := range []string{"a", "b"} {
		ms, _ := newProposals(t, payload)
		r.queueForReplica(ms...)
		r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND,
			2)))
		r.runUntilIdle()
	}

	if want := []bool{false, true}; !slices.Equal(firstWatcher.notifications, want) ||
		!slices.Equal(lastWatcher.notifications, want) || canceledWatcher.notifications != nil {
		t.Errorf("watchers got %v and %v, the canceled watcher %v, want %v for both and none",
			firstWatcher, lastWatcher, canceledWatcher, want)
	}

	got := b.StoredBounds()
	want := (StoredBounds{LastStable: 2, HighWatermark: 2, Current: true})
	if got != want || b.watches.count() != 0 {
		t.Errorf("StoredBounds() = %+v with %d watches, want %+v with none", got, b.watches.count(), want)
	}
}

func TestWatchReportsLossOfLeadership(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"new leader": func(r *fixture) {
			r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{
				Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
				Term: r.status().Term + 1,
			}))
		},
		"failure": func(r *fixture) { r.publishedStatus.Fail(1, 1, 1, "panic") },
		"stop":    func(r *fixture) { r.system.Root.Stop(r.replicaPID) },
	} { // order does not matter
		r := newFixture(t, nil)
		r.electAsLeader()
		_, watcher := watchBoard(r.publishedStatus)
		change(r)
		r.runUntilIdle()
		if !slices.Equal(watcher.notifications, []bool{true}) || r.publishedStatus.Stopped() != (name == "stop") {
			t.Errorf("%s: notifications = %v, Stopped() = %v, want [true], %v",
				name, watcher.notifications, r.publishedStatus.Stopped(), name == "stop")
		}
	}
}
