package decodetest

import (
	"runtime/metrics"
	"testing"
)

// PerByte is the usual limit on the bytes that a decoder may allocate per byte of input. The limit
// is high because an empty protobuf message takes 2 bytes when encoded, but about 100 bytes when
// decoded.
const PerByte = 256

// fixedAllocAllowanceBytes is the number of bytes that a decoder may allocate regardless of the
// input size. The allowance is needed because the runtime's allocation counter is coarse.
const fixedAllocAllowanceBytes = 4 << 20

// Bounded runs f, which decodes n bytes of input, and fails the test if f allocates more than
// perByte bytes per input byte. Most callers pass PerByte.
func Bounded(t testing.TB, n, perByte int, f func()) {
	t.Helper()
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	before := sample[0].Value.Uint64()
	f()
	metrics.Read(sample)
	if got := sample[0].Value.Uint64() - before; got > uint64(fixedAllocAllowanceBytes+perByte*n) {
		t.Errorf("decoding %d bytes of input allocated %d bytes, which exceeds the limit", n, got)
	}
}
