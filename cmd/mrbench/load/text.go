package load

import (
	"fmt"
	"math/rand/v2"
)

const (
	// fakeLogLinesMax is the maximum number of distinct fake log lines that a benchmark run uses as
	// record values. A 1 MB batch holds fewer lines than this, so no line repeats within a batch.
	fakeLogLinesMax = 1 << 14
	// fakeLogTotalBytesMax limits the total size of the fake log lines that are generated in
	// advance as record values.
	fakeLogTotalBytesMax = 64 << 20
)

// NewTextPayload returns a payload whose values resemble the log lines of a service. The lines are
// compressible: they differ only in the time, host, trace ID, message template and two numbers.
func NewTextPayload(runID uint32, valueBytes int) *Payload {
	rng := rand.New(rand.NewPCG(uint64(runID), uint64(valueBytes)))
	p := &Payload{
		runID:        runID,
		valueBytes:   valueBytes,
		fakeLogLines: make([][]byte, max(2, min(fakeLogLinesMax, fakeLogTotalBytesMax/max(valueBytes, 1)))),
	}
	for i := range p.fakeLogLines {
		p.fakeLogLines[i] = newLogLine(rng, i, valueBytes)
	}
	return p
}

var fakeLogLineFormats = []string{
	"INFO  http: GET /api/v1/orders/%d 200 in %d ms",
	"INFO  http: POST /api/v1/orders 201 in %[2]d ms, order %[1]d",
	"DEBUG cache: miss for order %d, %d entries",
	"INFO  worker: order %d shipped after %d attempts",
	"WARN  db: slow query for customer %d: %d ms",
	"ERROR payment: order %d declined with code %d",
}

// newLogLine returns a record value of size bytes that resembles log output. The first
// ValueHeaderBytes bytes are reserved for the header that identifies the record, and fake log
// messages fill the rest.
func newLogLine(rng *rand.Rand, lineIndex, size int) []byte {
	b := make([]byte, ValueHeaderBytes, ValueHeaderBytes+size+256)
	for len(b) < size {
		b = fmt.Appendf(b, " 2026-12-23T%02d:%02d:%02d.%03dZ host-%d trace=%016x ",
			lineIndex/3600%24, lineIndex/60%60, lineIndex%60, rng.IntN(1000), rng.IntN(20), rng.Uint64())
		b = fmt.Appendf(b, fakeLogLineFormats[rng.IntN(len(fakeLogLineFormats))], rng.IntN(1_000_000), rng.IntN(500))
	}
	return b[:size:size]
}
