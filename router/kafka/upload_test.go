package kafka_test

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// beginUpload sends the first bytes of a Produce request with one record, and returns the rest.
func (c *cluster) beginUpload(valueBytes int) (conn *rawConn, rest []byte) {
	const sentFirst = 1000
	produce := newProduceOfSizes(c.t.(*testing.T), "t", -1, valueBytes)
	conn = c.dialWithRequest(produce, sentFirst)
	must(c.t, conn.SetDeadline(time.Now().Add(time.Hour)))
	testkit.AdvanceClock(c.t, time.Millisecond) // the node reserves the memory
	return conn, kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, produce, 1)[sentFirst:]
}

func TestUploadWithProgressHasNoDeadline(t *testing.T) {
	runWithLittleMemory(t, func(c *cluster) {
		const ordinary, large = 900_000, 12_000_000
		for _, valueBytes := range []int{ordinary, large} {
			conn, rest := c.beginUpload(valueBytes)
			for part := range slices.Chunk(rest, len(rest)/3) {
				testkit.AdvanceClock(c.t, 9*time.Second)
				conn.send(part)
			}
			conn.readResponse()
		}

		c.ctx = testkit.Context(c.t) // the first one has expired
		c.wantValueSizes("t", 1, ordinary, large)
	})
}

func TestUploadWithoutProgressEnds(t *testing.T) {
	runWithLittleMemory(t, func(c *cluster) {
		conn, _ := c.beginUpload(900_000)
		began := time.Now()
		if !conn.isClosedByNode() || time.Since(began).Round(time.Second) != 30*time.Second {
			t.Errorf("a stalled upload ended after %v, want 30s", time.Since(began))
		}
	})
}

// Slow uploads take the request memory of their host. They keep it until another request needs it.
func TestUploadYieldsMemoryToWaiter(t *testing.T) {
	runWithLittleMemory(t, func(c *cluster) {
		const valueBytes = 4_000_000
		var trickling []*rawConn
		for range 5 {
			conn, _ := c.beginUpload(valueBytes)
			trickling = append(trickling, conn)
		}

		for range 5 {
			testkit.AdvanceClock(c.t, 5*time.Second)
			for _, conn := range trickling {
				conn.send([]byte{0})
			}
		}

		// An upload also looks for waiters after each read, so let the node read the last bytes first.
		testkit.AdvanceClock(c.t, 100*time.Millisecond)
		began := time.Now()
		c.dialWithRequest(newProduceOfSizes(t, "t", -1, valueBytes), 0).readResponse()
		if waited := time.Since(began); waited == 0 || waited > 2*time.Second {
			t.Errorf("a producer waited for %v, want it to get the memory of a slow upload at the next check", waited)
		}
	})
}
