package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// Until the upgrade is finalized, this build writes commands that the earlier release can read after
// a rollback. Afterwards it adds envelopes to the same log, which stays readable across a restart.
func TestLogHoldsBothCommandForms(t *testing.T) {
	for _, from := range releasesWithout(raftcore.FeatureCommandEnvelope) {
		t.Run(from.binDirName(), func(t *testing.T) {
			cfg := localcluster.Config{Dir: t.TempDir(), Nodes: 3}
			testLogHoldsBothCommandForms(startOldRelease(t, from, cfg, 2*time.Minute))
		})
	}
}

func testLogHoldsBothCommandForms(r *upgradeCluster) {
	l := &growingLog{upgradeCluster: r, wantForms: map[storedForm]bool{}}
	r.runMrctl("", "topic", "create", "log", "--partitions", "1", "--replicas", "3")
	l.appendAndVerify("old release", legacyForm)

	r.rollingRestart("", 1, 2, 3)
	l.appendAndVerify("upgraded", legacyForm)
	l.verifyFormsAndRestart(r.oldBinary)
	l.appendAndVerify("rolled back", legacyForm)

	r.rollingRestart("", 1, 2, 3)
	r.runMrctl("", "cluster", "finalize")
	// A node that runs the replicas of a later topic has also stored the new cluster version.
	r.createAndVerifyTopic()
	r.must(r.WaitHealthy(r.ctx))

	l.appendAndVerify("finalized", envelopeForm)
	l.verifyFormsAndRestart("")
	l.appendAndVerify("restarted", envelopeForm)
}

const (
	legacyForm   = "legacy"
	envelopeForm = "envelope"
)

// storedForm is a kind of command, and the form in which a log holds it.
type storedForm struct {
	kind partition.Kind
	form string
}

// growingLog tracks what the only partition of the topic "log" must hold.
type growingLog struct {
	*upgradeCluster
	wantLines string
	wantForms map[storedForm]bool
}

// appendAndVerify appends records, and a transaction if the earlier release supports them. It then
// reads the whole partition.
func (l *growingLog) appendAndVerify(phase, form string) {
	l.t.Helper()
	lines := strings.ReplaceAll(numberedLines(), "\n", " "+phase+"\n")
	l.runMrctl(lines, "append", "log")
	l.wantLines += lines
	l.wantForms[storedForm{partition.KindAppend, form}] = true

	if raftcore.Version(l.oldRelease.clusterVersion).Has(raftcore.FeatureTransactions) {
		producer, err := kgo.NewClient(kgo.SeedBrokers(l.kafkaAddrs[1]), kgo.TransactionalID(phase))
		l.must(err)
		defer producer.Close()

		l.must(producer.BeginTransaction())
		l.must(producer.ProduceSync(l.ctx, &kgo.Record{Topic: "log", Value: []byte(phase)}).FirstErr())
		l.must(producer.EndTransaction(l.ctx, kgo.TryCommit))
		l.wantLines += fmt.Sprintln(phase)
		l.wantForms[storedForm{partition.KindTransaction, form}] = true
	}

	// The commit marker is written after EndTransaction returns, so a committed read could end early.
	got := l.runMrctl("", "read", "log", "--from", "start", "--to", "end", "--uncommitted")
	if got != l.wantLines {
		l.t.Fatalf("%s: read %q, want %q", phase, got, l.wantLines)
	}
}

// verifyFormsAndRestart stops all nodes, checks the Raft log on the disk of the partition's leader,
// and starts the nodes with the given build.
func (l *growingLog) verifyFormsAndRestart(build string) {
	l.t.Helper()
	var topic struct {
		Partitions [1]struct {
			Group  raftcore.GroupID
			Leader int
		}
	}
	l.must(json.Unmarshal([]byte(l.runMrctl("", "topic", "describe", "log", "-o", "json")), &topic))
	l.must(l.KillAll())

	p := topic.Partitions[0]
	if got := l.storedForms(p.Leader, p.Group); !maps.Equal(got, l.wantForms) {
		l.t.Fatalf("kinds and forms of the commands on node %d = %v, want %v", p.Leader, got, l.wantForms)
	}

	for id := 1; id <= 3; id++ {
		l.SetNodeBinary(id, build)
		l.must(l.Start(id))
	}
	l.must(l.WaitHealthy(l.ctx))
}

// storedForms reads a partition's Raft log from the disk of a stopped node.
func (r *upgradeCluster) storedForms(node int, g raftcore.GroupID) map[storedForm]bool {
	r.t.Helper()
	kv, err := disk.OpenReadOnly(disk.PebbleOptions{
		Dir:        filepath.Join(r.DataDir(node), "store"),
		JournalDir: filepath.Join(r.DataDir(node), "journal"),
	})
	r.must(err)
	defer func() { r.must(kv.Close()) }()

	log, err := store.OpenLog(kv, g, 0)
	r.must(err)
	first, err := log.FirstIndex()
	r.must(err)
	last, err := log.LastIndex()
	r.must(err)
	entries, err := log.Entries(first, last+1, 1<<30)
	r.must(err)

	forms := map[storedForm]bool{}
	for _, stored := range entries {
		if raftcore.SummarizeEntry(stored).PayloadCount == 0 {
			continue
		}

		e, err := raftcore.DecodeEntry(stored.GetData())
		r.must(err)
		for _, payload := range e.Payloads {
			form := legacyForm
			if payload[0] == 'E' {
				form = envelopeForm
			}
			forms[storedForm{partition.DecodeCommand(payload, e.Version).Kind, form}] = true
		}
	}
	return forms
}
