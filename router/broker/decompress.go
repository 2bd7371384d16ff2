package broker

import (
	"errors"
	"runtime"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// These process-wide semaphores limit concurrent compression and decompression, because each batch can
// use a CPU and several megabytes. Large batches take turns, so that others need not wait for them.
var (
	decompressSemaphore      = make(chan struct{}, runtime.GOMAXPROCS(0))
	largeDecompressSemaphore = make(chan struct{}, 1)
)

// withCodecSlot runs f, which compresses or decompresses up to the given number of bytes.
func withCodecSlot(bytes int, f func() ([]byte, error)) ([]byte, error) {
	semaphore := decompressSemaphore
	if bytes > recordbatch.InflatedBytesMax {
		semaphore = largeDecompressSemaphore
	}

	semaphore <- struct{}{}
	defer func() { <-semaphore }()
	return f()
}

// decompressBatch first assumes an ordinary size, because the real one is unknown.
func decompressBatch(b []byte, inflate func([]byte, int) ([]byte, error), bytesMax int) ([]byte, error) {
	upTo := func(limit int) ([]byte, error) {
		return withCodecSlot(limit, func() ([]byte, error) { return inflate(b, limit) })
	}

	if bytesMax > recordbatch.InflatedBytesMax && len(b) <= recordbatch.InflatedBytesMax {
		if plain, err := upTo(recordbatch.InflatedBytesMax); !errors.Is(err, recordbatch.ErrBatchTooLarge) {
			return plain, err
		}
	}
	return upTo(bytesMax)
}
