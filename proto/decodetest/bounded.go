package decodetest

import (
	"runtime/metrics"
	"testing"
)

// PerByte is the usual allocation limit per byte of input. It is this high because an empty
// protobuf message takes two bytes encoded and about a hundred decoded.
const PerByte = 256

// allocBytesMin is allowed regardless of the input size, because the runtime's allocation counter
// is coarse.
const allocBytesMin = 4 << 20

// Bounded fails the test if f, which decodes n bytes, allocates more than perByte bytes for each of
// them, whatever lengths the input declares. Most callers pass PerByte.
func Bounded(t testing.TB, n, perByte int, f func()) {
	t.Helper()
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	before := sample[0].Value.Uint64()
	f()
	metrics.Read(sample)
	if got := sample[0].Value.Uint64() - before; got > uint64(allocBytesMin+perByte*n) {
		t.Errorf("decoding %d bytes of input allocated %d bytes, which exceeds the limit", n, got)
	}
}
