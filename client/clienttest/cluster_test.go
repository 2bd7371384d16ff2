package clienttest

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestNodeRestartsImmediately(t *testing.T) {
	c, err := Start(1)
	testkit.Must(t, err)
	defer c.Close()
	for range 100 {
		c.StopNode(1)
		testkit.Must(t, c.StartNode(1))
	}
}
