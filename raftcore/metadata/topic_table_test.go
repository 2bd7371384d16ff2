package metadata

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

func TestChangedTopicsMatchesComparison(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	states := []*State{EmptyState()}
	for range 2000 {
		id := 1 + rnd.Uint64N(100)
		topic := &metav1.Topic{TopicId: id, Name: fmt.Sprint("t", id)}
		next := *states[len(states)-1]
		if rnd.IntN(5) == 0 {
			next.topics = next.topics.without(topic)
		} else {
			next.topics = next.topics.with(topic)
		}

		states = append(states, &next)
		before := states[max(0, len(states)-1-rnd.IntN(150))]
		want := slices.DeleteFunc(slices.Collect(next.Topics()), func(now *metav1.Topic) bool {
			was, _ := before.Topic(now.GetTopicId())
			return was == now
		})

		var got []*metav1.Topic
		for _, now := range next.ChangedTopics(before) {
			got = append(got, now)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("ChangedTopics() after %d changes = %v, want %v", len(states), got, want)
		}
	}
}

// The allocated bytes reveal any copy of all topics or ACLs.
func TestChangeCostIgnoresOtherState(t *testing.T) {
	grant := func(first, count int) []byte {
		c := new(metav1.ChangeAccess)
		for i := range count {
			c.Rules = append(c.Rules, RuleToProto(acl.Rule{
				Principal: fmt.Sprint("User:CN=u", first+i), Host: acl.AnyHost, Operation: acl.Read,
				Pattern: topicPattern("t"),
			}))
		}
		return encodeCommand(&metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: c}})
	}

	bytesPerRound := func(size int) uint64 {
		w := newFixtureWithNodes(t, "", "", "")
		w.entryClusterVersion = raftcore.LatestSupportedVersion
		w.mustApplyCommand(grant(0, size))
		for i := range size {
			w.mustApplyCommand(createTopicCmd(i, fmt.Sprint("t", i), 1, 3))
		}

		const rounds = 50
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := size; i < size+rounds; i++ {
			id := w.mustApplyCommand(createTopicCmd(i, fmt.Sprint("t", i), 1, 3)).(*metav1.Topic).GetTopicId()
			w.mustApplyCommand(setReplicationFactorCmd(id, 3))
			w.mustApplyCommand(deleteTopicCmd(id))
			w.mustApplyCommand(grant(i, 1))
		}

		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) / rounds
	}

	if small, large := bytesPerRound(500), bytesPerRound(5000); large > 2*small {
		t.Errorf("changes allocate %d bytes among 5,000 topics and ACLs, want at most twice the %d among 500",
			large, small)
	}
}
