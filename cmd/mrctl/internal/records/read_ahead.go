package records

import (
	"bufio"
	"context"
	"sync"

	"github.com/multiraftd/multiraftd/client"
)

const (
	// partitionsAheadMax limits the partitions that are opened before their turn.
	partitionsAheadMax = 8
	// smallPartitionBytesMax is the size up to which opening a partition takes a large part of its time.
	smallPartitionBytesMax = 1 << 20
)

// partitionReader reads the records of one partition that the command selects.
type partitionReader struct {
	*client.Reader
	partition uint32
	minOffset int64 // Next skips records below this offset

	first     chan readResult // the result of the read that startRead has begun, or nil
	readBytes int
}

type readResult struct {
	record client.Record
	err    error
}

// Next is like client.Reader.Next.
func (pr *partitionReader) Next(ctx context.Context) (rec client.Record, err error) {
	if pr.first == nil {
		return pr.read(ctx)
	}

	result := <-pr.first
	pr.first = nil
	return result.record, result.err
}

func (pr *partitionReader) read(ctx context.Context) (client.Record, error) {
	for {
		rec, err := pr.Reader.Next(ctx)
		pr.readBytes += rec.Bytes()
		if err != nil || rec.Offset >= pr.minOffset {
			return rec, err
		}
	}
}

// startRead reads the first record in the background. The next call of a method must be Next.
func (pr *partitionReader) startRead(ctx context.Context, reads *sync.WaitGroup) {
	first := make(chan readResult, 1)
	pr.first = first
	reads.Go(func() {
		rec, err := pr.read(ctx)
		first <- readResult{rec, err}
	})
}

// printInOrder prints one partition after another.
//
// While the partitions are small, it opens more and more of the next ones, which hides their round
// trips. After a large one it opens none, because an open stream buffers megabytes here and on its node.
func (r *readOptions) printInOrder(
	ctx context.Context, readers []*partitionReader, out *bufio.Writer, remaining int64,
) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	var reads sync.WaitGroup
	defer reads.Wait() // the reads must end before the caller closes the readers
	defer cancel()

	ahead, opened := 0, 0
	for i, pr := range readers {
		for opened = max(opened, i+1); opened <= i+ahead && opened < len(readers); opened++ {
			readers[opened].startRead(ctx, &reads)
		}

		remaining, err = r.printPartition(ctx, pr, out, remaining)
		if err != nil || remaining == 0 {
			return err
		}

		_ = pr.Close() // frees its last batch, and cannot fail
		ahead = min(ahead+1, partitionsAheadMax)
		if pr.readBytes > smallPartitionBytesMax {
			ahead = 0
		}
	}
	return nil
}
