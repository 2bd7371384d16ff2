package records

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// partitionsAheadMax limits the partitions that are loaded before their turn.
	partitionsAheadMax = 8
	// smallPartitionBytesMax is the size up to which opening a partition takes a large part of its time.
	smallPartitionBytesMax = 1 << 20
	// recordOverheadBytes is about the memory of an empty client.Record.
	recordOverheadBytes = 128
)

// partitionReader reads the records of one partition that the command selects.
type partitionReader struct {
	*client.Reader
	partition uint32
	minOffset int64                          // Next skips records below this offset
	reopen    func() (*client.Reader, error) // returns another reader of the same records

	loading   chan struct{} // closed when the read of startLoad has ended; nil without one
	isLoaded  bool
	loaded    []client.Record
	readBytes int
}

func newPartitionReader(
	c *client.Client, desc *multiraftv1.DescribeResponse, cfg client.ReadConfig,
) (*partitionReader, error) {
	open := func() (*client.Reader, error) { return c.NewReaderOf(desc, cfg) }
	reader, err := open()
	if err != nil {
		return nil, err
	}
	return &partitionReader{Reader: reader, partition: cfg.Partition, reopen: open}, nil
}

// Next is like client.Reader.Next.
func (pr *partitionReader) Next(ctx context.Context) (rec client.Record, err error) {
	if pr.loading != nil {
		<-pr.loading
		pr.loading = nil
	}

	for {
		switch {
		case !pr.isLoaded:
			rec, err = pr.Reader.Next(ctx)
		case len(pr.loaded) == 0:
			pr.loaded, err = nil, io.EOF
		default:
			rec, pr.loaded = pr.loaded[0], pr.loaded[1:]
		}

		pr.readBytes += rec.Bytes() + recordOverheadBytes
		if err != nil || rec.Offset >= pr.minOffset {
			return rec, err
		}
	}
}

// startLoad reads the whole partition in the background, if it is small. It leaves no stream open,
// because an unread one would hold megabytes of its node's response buffer.
func (pr *partitionReader) startLoad(ctx context.Context, loads *sync.WaitGroup) {
	done := make(chan struct{})
	pr.loading = done
	loads.Go(func() {
		defer close(done)
		pr.loaded, pr.isLoaded = loadIfSmall(ctx, pr.reopen)
	})
}

// loadIfSmall returns all records, or false. After an error, the partition is read again in its turn,
// which reports the error after the records that precede it.
func loadIfSmall(ctx context.Context, open func() (*client.Reader, error)) (records []client.Record, ok bool) {
	reader, err := open()
	if err != nil {
		return nil, false
	}
	defer reader.Close()

	for size := 0; size <= smallPartitionBytesMax; {
		rec, err := reader.Next(ctx)
		if errors.Is(err, io.EOF) {
			return records, true
		}
		if err != nil {
			break
		}
		records, size = append(records, rec), size+rec.Bytes()+recordOverheadBytes
	}
	return nil, false
}

// readInOrder calls read with the index of one reader after another, until read fails or is done.
//
// While the partitions are small, it loads more and more of the next ones, which hides their round
// trips. After a large one it loads none, because the beginning of a large partition is read twice.
func readInOrder(
	ctx context.Context, readers []*partitionReader, read func(ctx context.Context, i int) (isDone bool, err error),
) error {
	ctx, cancel := context.WithCancel(ctx)
	var reads sync.WaitGroup
	defer reads.Wait() // the reads must end before the caller closes the readers
	defer cancel()

	ahead, opened := 0, 0
	for i, pr := range readers {
		for opened = max(opened, i+1); opened <= i+ahead && opened < len(readers); opened++ {
			readers[opened].startLoad(ctx, &reads)
		}

		isDone, err := read(ctx, i)
		if err != nil || isDone {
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
