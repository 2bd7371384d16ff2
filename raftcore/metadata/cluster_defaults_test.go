package metadata

import (
	"maps"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func alterDefaultCmd(name string, value *string) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_AlterCluster{
		AlterCluster: &metav1.AlterCluster{Defaults: []*metav1.TopicSetting{{Name: name, Value: value}}},
	}})
}

func TestClusterDefaultsAreStored(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version9
	if o := w.applyCommand(alterDefaultCmd("a", new("1"))); o.Verdict != raftcore.Duplicate {
		t.Errorf("AlterCluster(defaults) at version 9 = %v, want Duplicate as in earlier builds", o)
	}

	w.entryClusterVersion = raftcore.Version10
	w.mustApplyCommand(alterDefaultCmd("b", new("2")))
	w.mustApplyCommand(alterDefaultCmd("c", new("3")))
	earlier := w.machine.State()
	w.mustApplyCommand(alterDefaultCmd("b", nil))
	w.mustApplyCommand(setUndeletePeriodCmd(5))
	if o := w.applyCommand(alterDefaultCmd("c", new("3"))); !o.Unchanged {
		t.Errorf("repeated AlterCluster(defaults) = %v, want Unchanged", o)
	}

	w.reopenStateMachine()
	if got, want := w.machine.State().ClusterDefaults(), map[string]string{"c": "3"}; !maps.Equal(got, want) {
		t.Errorf("ClusterDefaults() = %v, want %v", got, want)
	}
	if got := earlier.ClusterDefaults(); len(got) != 2 {
		t.Errorf("ClusterDefaults() of an earlier state = %v, want b and c", got)
	}
}
