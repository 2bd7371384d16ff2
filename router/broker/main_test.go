package broker

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func wantReason(t *testing.T, err error, want reason.Reason) {
	t.Helper()
	if got := reason.FromError(err); err == nil || got != want {
		t.Fatalf("call returned %v with reason %q, want %s", err, got.Name(), want.Name())
	}
}

const testElectionTimeout = time.Second

// emptyBackend is a fake Backend for a node that has no replicas and no metadata.
type emptyBackend struct {
	request.Backend
	table *dispatch.Table
}

func (emptyBackend) Node() raftcore.NodeID { return 1 }

func (c emptyBackend) Table() *dispatch.Table { return c.table }

// newBroker returns a broker that has no replicas and no metadata.
func newBroker(t *testing.T, cfg request.Config) *Broker {
	cfg.Backend = emptyBackend{table: dispatch.NewTables().Load()}
	cfg.ElectionTimeout = testElectionTimeout
	cfg.Quotas = access.NewQuotas(func() *metadata.State { return cfg.Backend.Table().Meta }, time.Now,
		new(access.QuotaCounters))
	b := New(cfg)
	t.Cleanup(b.Close)
	return b
}
