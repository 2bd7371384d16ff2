package router_test

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// The example has a fixed port, so this test runs its code on a reserved port.
func TestServeExample(t *testing.T) {
	if nodeID, err := serveAndQuery(t.Context(), testkit.ReserveAddr(t)); nodeID != 1 || err != nil {
		t.Errorf("serveAndQuery() = %d, %v, want node 1", nodeID, err)
	}
}
