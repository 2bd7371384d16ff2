package metadata

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func blockAutoCreateCmd(reason string, names ...string) []byte {
	c := &metav1.BlockAutoCreate{}
	for _, name := range names {
		c.Blocks = append(c.Blocks, &metav1.AutoCreateBlock{Name: name, Reason: reason})
	}
	return encodeCommand(&metav1.Command{Command: &metav1.Command_BlockAutoCreate{BlockAutoCreate: c}})
}

// unblockAutoCreateCmd returns a command that unblocks the name, or all names if name is empty.
func unblockAutoCreateCmd(name string) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_UnblockAutoCreate{
			UnblockAutoCreate: &metav1.UnblockAutoCreate{Name: name, All: name == ""},
		},
	})
}

func autoCreateTopicCmd(name string) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: name, Partitions: 1, Replicas: 1, RequestId: fmt.Appendf(nil, "%16s", name), AutoCreate: true}}})
}

// checkAutoCreateBlocklist checks the list of topic names that must not be auto-created, before and
// after a restart.
func (w *fixture) checkAutoCreateBlocklist(want ...string) {
	w.t.Helper()
	for range 2 {
		var got []string
		for _, b := range w.machine.State().AutoCreateBlocks().Listed {
			got = append(got, b.GetName())
		}
		if !slices.Equal(got, want) {
			w.t.Fatalf("AutoCreateBlocks() lists %q, want %q", got, want)
		}
		w.reopenStateMachine()
	}
}

func TestAutoCreateBlockLifecycle(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version8
	w.mustApplyCommand(createTopicCmd(1, "exists", 1, 1))
	w.mustApplyCommand(createTopicCmd(2, "undeleted", 1, 1))
	w.mustApplyCommand(softDeleteCmd(2, 1))
	w.mustApplyCommand(blockAutoCreateCmd("why", "unblocked", "exists", "created", "undeleted"))
	w.checkAutoCreateBlocklist("created", "unblocked", "undeleted")
	mustBeRejected(t, w.applyCommand(autoCreateTopicCmd("created")))

	// A failed creation leaves the name blocked.
	mustBeRejected(t, w.applyCommand(createTopicCmd(3, "created", 1, 2)))
	w.mustApplyCommand(autoCreateTopicCmd("other"))
	w.checkAutoCreateBlocklist("created", "unblocked", "undeleted")

	w.mustApplyCommand(createTopicCmd(3, "created", 1, 1))
	w.mustApplyCommand(undeleteCmd(2, ""))
	w.checkAutoCreateBlocklist("unblocked")
	if removed := w.mustApplyCommand(unblockAutoCreateCmd("unblocked")); removed != 1 {
		t.Errorf("unblocking auto-creation removed %v names, want 1", removed)
	}

	w.checkAutoCreateBlocklist()
	w.mustApplyCommand(autoCreateTopicCmd("unblocked"))
}

// When the list of names that must not be auto-created is full, the listed names must stay blocked,
// and a new name must be blocked too.
func TestFullAutoCreateBlocklistBlocksAllNames(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version8
	var names []string
	for i := range AutoCreateBlocksMax {
		names = append(names, fmt.Sprintf("t%05d", i))
	}

	for chunk := range slices.Chunk(names, AutoCreateBlocksPerCommandMax) {
		w.mustApplyCommand(blockAutoCreateCmd("why", chunk...))
	}

	w.mustApplyCommand(blockAutoCreateCmd("a newer reason", names[0]))
	w.mustApplyCommand(autoCreateTopicCmd("before"))
	w.mustApplyCommand(blockAutoCreateCmd("why", "unlisted"))
	w.mustApplyCommand(unblockAutoCreateCmd(names[0]))
	w.checkAutoCreateBlocklist(names[1:]...)
	mustBeRejected(t, w.applyCommand(autoCreateTopicCmd("unlisted")))
	w.mustApplyCommand(createTopicCmd(1, "explicit", 1, 1))
	w.mustApplyCommand(unblockAutoCreateCmd(""))
	w.checkAutoCreateBlocklist()
	w.mustApplyCommand(autoCreateTopicCmd("unlisted"))
}

func TestAutoCreateBlockRejectsBadCommands(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version7
	for _, o := range w.applyCommands(blockAutoCreateCmd("why", "t"), unblockAutoCreateCmd("")) {
		if o.Verdict != raftcore.Invalid {
			t.Errorf("blocking or unblocking auto-creation at cluster version 7 = %v, want Invalid", o.Verdict)
		}
	}

	w.entryClusterVersion = raftcore.Version8
	mustBeRejected(t, w.applyCommand(blockAutoCreateCmd("why", "t", "")))
	mustBeRejected(t, w.applyCommand(blockAutoCreateCmd(strings.Repeat("x", AutoCreateBlockReasonBytesMax+1), "t")))
	mustBeRejected(t,
		w.applyCommand(blockAutoCreateCmd("why", slices.Repeat([]string{"t"}, AutoCreateBlocksPerCommandMax+1)...)))
	w.checkAutoCreateBlocklist()
}

func TestAutoCreateBlockSurvivesRecovery(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.entryClusterVersion = raftcore.Version8
	w.mustApplyCommand(moveReplicasCmd(1, 1, 2, 3))
	w.mustApplyCommand(blockAutoCreateCmd("why", "blocked"))
	w.mustApplyCommand(disasterRecoveryCmd(2, 3))
	w.checkAutoCreateBlocklist("blocked")
}

// FuzzOpenAutoCreateBlock stores an arbitrary value as the record that blocks a topic's
// auto-creation. Open must either load the record or report it as corrupt.
func FuzzOpenAutoCreateBlock(f *testing.F) {
	for _, key := range []string{"", "t", "u"} {
		f.Add(key, encodeStoredMessage(&metav1.AutoCreateBlock{Name: "t", Reason: "why"}))
		f.Add(key, []byte{formatVersion})
		f.Add(key, []byte{0xff})
	}

	f.Fuzz(func(t *testing.T, name string, value []byte) {
		w := newFixture(t)
		var b store.Batch
		b.Set(w.machine.autoCreateBlockKey(name), value)
		w.commitBatch(&b)
		m, err := w.openStateMachine()
		if !errors.Is(err, ErrCorrupt) && (err != nil || !m.State().AutoCreateBlocks().Blocks(name)) {
			t.Errorf("Open() with a stored auto-create block = %v, want ErrCorrupt, or nil and %q blocked", err, name)
		}
	})
}
