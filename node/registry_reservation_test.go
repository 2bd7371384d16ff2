package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/node/internal/registryapi"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// singleAppendConn stores one append, and rejects all later ones.
type singleAppendConn struct {
	grpc.ClientConnInterface
	hasAppended bool
}

func (c *singleAppendConn) Invoke(ctx context.Context, method string, req, resp any, _ ...grpc.CallOption) error {
	isAppend := strings.HasSuffix(method, "/AppendOnce")
	if isAppend && c.hasAppended {
		return registry.Errorf(registry.Unavailable, "second append")
	}

	err := c.ClientConnInterface.Invoke(ctx, method, req, resp)
	c.hasAppended = c.hasAppended || isAppend && err == nil
	return err
}

func (f *registryFixture) abandonFirstID() {
	f.withFaults(func(cfg *registryapi.Config) {
		cfg.Conn = &singleAppendConn{ClientConnInterface: cfg.Conn}
	}).run(`POST /subjects/a/versions {$int} => 503 second append`)
}

func TestRegistryKeepsAbandonedReservation(t *testing.T) {
	withRegistry(t, 1, func(_ *testing.T, f *registryFixture) {
		f.abandonFirstID()
		f.through(1).run(
			`POST /subjects/b/versions {$long} => 200 {"id":2}`,
			`POST /subjects/a/versions {$int} => 200 {"id":1}`)
	})
}

func TestImportOfReservedIDNeedsAllNodes(t *testing.T) {
	withRegistry(t, 3, func(t *testing.T, f *registryFixture) {
		f.abandonFirstID()
		f.Stop(3)
		testkit.AdvanceClock(t, 10*time.Second)
		f.through(1, 2).run(
			`PUT /mode {"mode":"IMPORT","lastId":2} => 200 IMPORT`,
			`POST /subjects/b/versions {$long,"id":1} => 503 on node 3`,
			`POST /subjects/c/versions {$string,"id":2} => 200 {"id":2}`,
			`POST /subjects/b/versions {$long,"id":1} => 503 on node 3`)

		f.Start(3)
		testkit.Eventually(t, "the cluster is healthy", func() bool {
			health, err := f.admin.ClusterHealth(t.Context())
			return err == nil && health.GetHealthy()
		})
		f.through(1, 3).run(
			`POST /subjects/b/versions {$long,"id":1} => 200 {"id":1}`,
			`GET /schemas/ids/1 => 200 {$long}`)
	})
}
