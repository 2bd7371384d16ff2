package node

import (
	"testing"

	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport"
)

// The test adds up all buffers that can be full at the same time on a node with two peers. The
// total must fit in the memory limit.
func TestMemoryBudgetBufferSizesAreWithinBounds(t *testing.T) {
	const mib = 1 << 20
	if got := memoryBudgetFor(0); got != (memoryBudget{}) {
		t.Errorf("memoryBudgetFor(0) = %+v, want the zero value (default sizes)", got)
	}
	if got := memoryBudgetFor(capacity.FullBuffersBytes); got != (memoryBudget{}) {
		t.Errorf("memoryBudgetFor(%d) = %+v, want the zero value (default sizes)", capacity.FullBuffersBytes, got)
	}

	frame := new(transport.Config)
	frame.EnvelopeBytesMax = 16 * mib
	for _, size := range []int64{256, 512, 1024, 2047} {
		b := memoryBudgetFor(size * mib)
		if b.partitionInFlightBytesMax < appendBytesMax || b.nodeInFlightBytesMax < b.partitionInFlightBytesMax ||
			b.responseBufferBytesMax/2 < appendBytesMax || b.peerSendQueueBytes < frame.EnvelopeBytesMax ||
			b.receiveBufferBytesMax/2 < frame.FrameBytesMax() {
			t.Errorf("memoryBudgetFor(%d MiB) = %+v, want every buffer to fit the largest message", size, b)
		}

		// The reads of queue workers can use as much memory as the response buffer.
		held := b.nodeInFlightBytesMax + 2*b.receiveBufferBytesMax + 2*b.responseBufferBytesMax +
			2*b.peerSendQueueBytes*5/4 + 4*b.memtableBytes + b.blockCacheBytes +
			int(capacity.EntryCache.Of(size*mib)+capacity.RecentRecords.Of(size*mib))
		if most := int(max(size, 400)) * mib * 7 / 10; held > most {
			t.Errorf("buffers of memoryBudgetFor(%d MiB) total %d MiB, want at most %d", size, held/mib, most/mib)
		}
	}
}

func TestCompactionKeyMapScalesWithMemory(t *testing.T) {
	for _, c := range []struct{ memoryMiB, wantMiB int }{{256, 8}, {512, 16}, {2048, 64}, {3072, 96}} {
		if got := memoryBudgetFor(int64(c.memoryMiB) << 20).compactionKeyMapBytes; got != c.wantMiB<<20 {
			t.Errorf("with %d MiB the key map has %d bytes, want %d MiB", c.memoryMiB, got, c.wantMiB)
		}
	}
}

func TestCleanerLimitsComeFromConfig(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := startNode(t, func(cfg *Config) {
			cfg.MemoryBytes = 512 << 20
			cfg.CompactionBytesPerSecond = 5 << 20
		})
		cfg := n.routerConfig()
		if cfg.Cleaner.KeyMapBytes != 16<<20 || cfg.Cleaner.BytesPerSecond != 5<<20 {
			t.Errorf("the cleaner's limits are %+v, want a key map of 16 MiB and 5 MiB per second", cfg.Cleaner)
		}
	})
}
