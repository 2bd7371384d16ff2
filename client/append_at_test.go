package client

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A retry that conflicts with its own first attempt must not look like a lost race, or the caller
// would append the event again.
func TestAppendAtRetriesSafely(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		for fault, want := range map[clienttest.Fault]error{
			clienttest.UnknownLost:   nil,
			clienttest.UnknownStored: OutcomeUnknown,
			clienttest.BreakAfter:    OutcomeUnknown,
		} {
			cluster, c := startCluster(t, 1)
			cluster.CreateTopic("t", 1)
			attempts := 0
			cluster.SetFault(func(clienttest.Call) clienttest.Fault {
				attempts++
				if attempts > 1 {
					return clienttest.None
				}
				return fault
			})

			_, err := c.AppendAt(testContext(t), "t", 0, 0, Record{})
			if !errors.Is(err, want) || errors.Is(err, OffsetInUse) {
				t.Errorf("AppendAt(0) with fault %v = %v, want %v", fault, err, want)
			}
			if _, err := c.AppendAt(testContext(t), "t", 0, 1, Record{}); err != nil {
				t.Errorf("AppendAt(1) after fault %v = %v, want success", fault, err)
			}
		}
	})
}
