package node

import (
	"bytes"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// firstUserBlockingKV blocks the write that stores the cluster's first user until release is
// called.
type firstUserBlockingKV struct {
	store.KV
	blocked, released    chan struct{}
	markBlocked, release func()
}

const firstUserName = "the-first-user"

func (k *firstUserBlockingKV) Commit(b *store.Batch, sync bool) error {
	if slices.ContainsFunc(b.Ops(), func(op store.Op) bool { return bytes.Contains(op.Value, []byte(firstUserName)) }) {
		k.markBlocked()
		<-k.released
	}
	return k.KV.Commit(b, sync)
}

// startNodeBlockedOnFirstUser starts a new cluster of one node with authorization and an audit log.
// It returns when the node has proposed the first user and cannot store it.
func startNodeBlockedOnFirstUser(t *testing.T) (n *Node, auditFile string, release func()) {
	t.Helper()
	kv := &firstUserBlockingKV{KV: store.NewMem(), blocked: make(chan struct{}), released: make(chan struct{})}
	kv.markBlocked = sync.OnceFunc(func() { close(kv.blocked) })
	kv.release = sync.OnceFunc(func() { close(kv.released) })
	auditFile = filepath.Join(t.TempDir(), "audit.log")

	cfg := clusterConfigs(t, 1, withAuthorization)[1]
	cfg.KV = kv
	cfg.User = firstUserName
	cfg.AuditLog = auditFile
	cfg.ElectionTimeout = electionTimeoutMin

	n, err := Start(t.Context(), cfg)
	must(t, err)
	t.Cleanup(func() {
		kv.release()
		must(t, n.Close())
	})
	testkit.Eventually(t, "the node writes the first user", func() bool {
		select {
		case <-kv.blocked:
			return true
		default:
			return false
		}
	})
	return n, auditFile, kv.release
}

func auditSummaries(lines []auditLine) (summaries []string) {
	for _, l := range lines {
		summaries = append(summaries, l.Principal+" "+l.Operation+" "+l.Target+" "+string(l.Decision))
	}
	return summaries
}

func TestAuditLogRecordsFirstUserAfterSlowWrite(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, file, release := startNodeBlockedOnFirstUser(t)
		time.AfterFunc(4*electionTimeoutMin, release)
		want := []string{"node 1 create-user user:" + firstUserName + " done", "node 1 set-authorization cluster done"}
		if got := auditSummaries(awaitAuditLines(t, file, len(want))); !slices.Equal(got, want) {
			t.Errorf("audit log = %q, want %q", got, want)
		}
	})
}

func TestAuditLogRecordsUnknownOutcomeOfFirstUser(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n, file, _ := startNodeBlockedOnFirstUser(t)

		// The next attempt becomes due meanwhile. A node that is stopping must not make it.
		testkit.AdvanceClock(t, registrationCheckInterval)
		n.stopBackgroundLoops() // the first step of Close
		testkit.AdvanceClock(t, time.Second)

		want := []string{"node 1 set-authorization cluster unknown"}
		if got := auditSummaries(awaitAuditLines(t, file, len(want))); !slices.Equal(got, want) {
			t.Errorf("audit log = %q, want %q", got, want)
		}
	})
}
