package metadata

import (
	"fmt"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const dayMillis = 24 * 3600_000

// newSingleNodeFixture returns a cluster of one node that was created at the given version.
func newSingleNodeFixture(t *testing.T, v raftcore.Version) *fixture {
	w := newFixture(t)
	w.raiseVersion(v)
	w.startNodes(1)
	return w
}

func (w *fixture) raiseVersion(v raftcore.Version) {
	w.entryClusterVersion = v
	w.mustApplyCommand(raiseVersionCmd(v, 0))
}

func (w *fixture) startNodes(ids ...uint64) {
	for _, id := range ids {
		w.mustApplyCommand(registerNodeWithVersionCmd(id, raftcore.LatestSupportedVersion))
	}
}

// createPlannedTopic creates a topic as the metadata leader does for a client.
func (w *fixture) createPlannedTopic(name string, requested uint32, config *metav1.TopicConfig) uint64 {
	c := &metav1.CreateTopic{Name: name, Partitions: 1, RequestId: fmt.Appendf(nil, "%16s", name), Config: config}
	c.Replicas, c.AwaitsNodes = w.machine.State().PlanReplication(name, requested)
	created := w.mustApplyCommand(encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: c}}))
	return created.(*metav1.Topic).GetTopicId()
}

func (w *fixture) setDefault(name string, value *string) {
	c := &metav1.AlterCluster{Defaults: []*metav1.TopicSetting{{Name: name, Value: value}}}
	w.mustApplyCommand(encodeCommand(&metav1.Command{Command: &metav1.Command_AlterCluster{AlterCluster: c}}))
}

// wantTopics checks a property of every topic, in the order of their names, after a restart.
func wantTopics(t *testing.T, w *fixture, property func(*metav1.Topic) any, want string) {
	t.Helper()
	w.reopenStateMachine()

	var got []string
	for topic := range w.machine.State().TopicsByName() {
		got = append(got, fmt.Sprint(topic.GetName(), "=", property(topic)))
	}
	if fmt.Sprint(got) != want {
		t.Errorf("the topics have %v, want %s", got, want)
	}
}

func factorOf(t *metav1.Topic) any { return t.GetReplicas() }

func TestReplicationFollowsTheCluster(t *testing.T) {
	w := newSingleNodeFixture(t, raftcore.LatestSupportedVersion)
	w.createPlannedTopic("auto", 1, nil)
	w.mustApplyCommand(setReplicationFactorCmd(w.createPlannedTopic("chosen", 1, nil), 1))

	w.startNodes(2)
	w.createPlannedTopic("one-of-two", 1, nil)
	wantTopics(t, w, factorOf, "[auto=1 chosen=1 one-of-two=1]")

	w.startNodes(3, 4)
	w.createPlannedTopic("raised", 1, nil)
	w.setDefault(MinReplicationSetting, new("1"))
	w.createPlannedTopic("scratch", 1, nil)
	wantTopics(t, w, factorOf, "[auto=3 chosen=1 one-of-two=3 raised=3 scratch=1]")

	auto, _ := w.machine.State().TopicByName("auto")
	if g, _ := w.machine.State().Group(raftcore.GroupID(auto.GetPartitions()[0].GetGroupId())); g.Copies() != 3 {
		t.Errorf("Copies() = %d, want 3", g.Copies())
	}
}

func TestUpgradeGrowsOnlyTheSchemas(t *testing.T) {
	w := newSingleNodeFixture(t, raftcore.Version11)
	w.createPlannedTopic("_schemas", 1, nil)
	w.createPlannedTopic("old", 1, nil)
	w.startNodes(2, 3)
	wantTopics(t, w, factorOf, "[_schemas=1 old=1]")

	w.raiseVersion(raftcore.Version12)
	w.createPlannedTopic("unraised", 1, nil)
	if got := w.machine.State().AdvisedReplicationFactor(); got != 3 {
		t.Errorf("AdvisedReplicationFactor() = %d, want 3", got)
	}

	w.setDefault(MinReplicationSetting, new("3"))
	w.createPlannedTopic("raised", 1, nil)
	wantTopics(t, w, factorOf, "[_schemas=3 old=1 raised=3 unraised=1]")
}

func TestInheritedRetentionOnlyRises(t *testing.T) {
	days := func(t *metav1.Topic) any { return t.GetConfig().GetRetentionMs() / dayMillis }
	setDays := func(w *fixture, n int) { w.setDefault("log.retention.ms", new(fmt.Sprint(n*dayMillis))) }

	w := newSingleNodeFixture(t, raftcore.Version11)
	w.createPlannedTopic("inherits", 1, &metav1.TopicConfig{RetentionMs: 7 * dayMillis})
	w.createPlannedTopic("own30", 1, &metav1.TopicConfig{RetentionMs: 30 * dayMillis})
	w.createPlannedTopic("own7", 1, &metav1.TopicConfig{
		RetentionMs: 7 * dayMillis, Settings: OwnLimitSetting("retention.ms", 7*dayMillis),
	})
	w.createPlannedTopic("unlimited", 1, nil)

	setDays(w, 30)
	wantTopics(t, w, days, "[inherits=7 own30=30 own7=7 unlimited=0]")
	w.raiseVersion(raftcore.Version12)
	wantTopics(t, w, days, "[inherits=30 own30=30 own7=7 unlimited=0]")

	setDays(w, 60)
	setDays(w, 1)
	w.setDefault("log.retention.ms", nil)
	wantTopics(t, w, days, "[inherits=60 own30=30 own7=7 unlimited=0]")

	w.setDefault("log.retention.ms", new("-1"))
	setDays(w, 90)
	wantTopics(t, w, days, "[inherits=0 own30=30 own7=7 unlimited=0]")
}
