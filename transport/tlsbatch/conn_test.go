package tlsbatch

import (
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestWriteBuffersCountsWritesAndRecords(t *testing.T) {
	t.Parallel()
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		f := newFixture(t, version, NewBudget(bufferBytes))
		for _, c := range []struct {
			sizes []int
			want  counts
		}{
			{nil, counts{0, 0}},
			{[]int{0, 0}, counts{0, 0}},
			{[]int{100}, counts{1, 1}},
			{[]int{60, 5000, 0, 1}, counts{1, 1}},
			{[]int{recordBytes + 1}, counts{1, 2}},
			{[]int{1, 2*recordBytes - 1}, counts{1, 2}},
			{[]int{flushBytes}, counts{1, 16}},
			{[]int{flushBytes, 1}, counts{2, 17}},
			{slices.Repeat([]int{40, 16_000}, 64), counts{4, 63}},
		} {
			if got := f.transfer(t, randomParts(c.sizes...)); got != c.want {
				t.Errorf("%s: WriteBuffers(%v) = %+v, want %+v", tls.VersionName(version), c.sizes, got, c.want)
			}
		}
	}
}

func TestWriteBuffersFillsRecords(t *testing.T) {
	t.Parallel()
	f := newFixture(t, tls.VersionTLS13, NewBudget(bufferBytes))
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		sizes, total := make([]int, rnd.IntN(20)), 0
		for i := range sizes {
			sizes[i] = max(0, rnd.IntN(4)*recordBytes+rnd.IntN(3)-1) + rnd.IntN(2)*rnd.IntN(recordBytes)
			total += sizes[i]
		}

		want := counts{(total + flushBytes - 1) / flushBytes, (total + recordBytes - 1) / recordBytes}
		if got := f.transfer(t, randomParts(sizes...)); got != want {
			t.Fatalf("WriteBuffers(%v) = %+v, want %+v", sizes, got, want)
		}
	}
}

// A stalled client holds the only buffer. Another connection writes without one, and gets it once the
// stalled connection is closed.
func TestBudgetLimitsStalledWrites(t *testing.T) {
	t.Parallel()
	budget := NewBudget(2*bufferBytes - 1)
	stalled, other := newFixture(t, tls.VersionTLS13, budget), newFixture(t, tls.VersionTLS13, budget)
	parts := randomParts(2 * flushBytes)
	written := stalled.startWrite(parts)
	stalled.expect(t, parts[0][:1])

	if got, want := other.transfer(t, parts), (counts{32, 32}); got != want {
		t.Errorf("WriteBuffers() with an exhausted budget = %+v, want %+v", got, want)
	}

	must(t, stalled.server.Close())
	if err := <-written; !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("WriteBuffers() during Close() = %v, want %v", err, io.ErrClosedPipe)
	}
	if got, want := other.transfer(t, parts), (counts{2, 32}); got != want {
		t.Errorf("WriteBuffers() after the stalled write ended = %+v, want %+v", got, want)
	}
}

// The sizes make the flush happen at a short record, at the end of the call, and at a full buffer.
func TestWriteBuffersReturnsFlushError(t *testing.T) {
	t.Parallel()
	for _, size := range []int{recordBytes + 1, 2 * recordBytes, 2 * flushBytes} {
		f := newFixture(t, tls.VersionTLS13, NewBudget(bufferBytes))
		must(t, f.server.SetWriteDeadline(time.Unix(1, 0)))
		if err := WriteBuffers(f.server, randomParts(size)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("WriteBuffers(%d bytes) after the deadline = %v, want a timeout", size, err)
		}
		if _, err := f.server.Write([]byte{1}); err == nil || f.socket.takeCounts().writes != 1 {
			t.Errorf("Write() after a failed flush = %v, want an error and no further write to the socket", err)
		}
	}
}

// The server's Read responds to a KeyUpdate while a write is blocked. The client can decrypt the rest
// only if all records stay in order.
func TestKeyUpdateDuringWrite(t *testing.T) {
	t.Parallel()
	f := newFixture(t, tls.VersionTLS13, NewBudget(bufferBytes))
	request := f.keyUpdateRequest(t)
	read := f.startRead()
	parts := randomParts(slices.Repeat([]int{recordBytes / 2}, 80)...)
	want := slices.Concat(parts...)

	written := f.startWrite(parts)
	f.expect(t, want[:1])
	_, err := f.client.NetConn().Write(request)
	must(t, err)

	// The Read ends only after it has sent its response, so the second write uses the new key.
	must(t, f.server.SetReadDeadline(time.Unix(1, 0)))
	writtenAgain := start(func() error {
		if err := <-read; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Read() after a KeyUpdate = %v, want a timeout", err)
		}
		return errors.Join(<-written, <-f.startWrite(parts))
	})
	f.expect(t, slices.Concat(want[1:], want))
	must(t, <-writtenAgain)

	if got, want := f.socket.takeCounts().records, 40+1+40; got != want {
		t.Errorf("the server sent %d records, want %d with its KeyUpdate", got, want)
	}
}

// An alert that a Read sends while records are being collected follows them without a further write.
func TestAlertFlushesCollectedRecords(t *testing.T) {
	t.Parallel()
	f := newFixture(t, tls.VersionTLS13, NewBudget(bufferBytes))
	f.server.NetConn().(*collector).startCollecting(make([]byte, 0, flushBytes))
	want := randomParts(recordBytes)[0]
	_, err := f.server.Write(want)
	must(t, err)

	corrupt := f.keyUpdateRequest(t)
	corrupt[len(corrupt)-1]++
	read := f.startRead()
	_, err = f.client.NetConn().Write(corrupt)
	must(t, err)

	got, err := io.ReadAll(f.client)
	if !slices.Equal(got, want) || err == nil || !strings.Contains(err.Error(), "remote error: tls: bad record MAC") {
		t.Errorf("the client read %d bytes and %v, want the %d written bytes and the alert", len(got), err, len(want))
	}
	if err := <-read; err == nil {
		t.Error("Read() of a corrupt record succeeded, want an error")
	}
}
