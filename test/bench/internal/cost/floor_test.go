package cost

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
)

func TestQuorumNeedsMajority(t *testing.T) {
	committed := 0
	q := quorum{onCommitted: func(requests int) { committed += requests }}
	for _, step := range []struct{ replica, requests, want int }{
		{replica: 2, requests: 3, want: 0},
		{replica: 2, requests: 2, want: 0},
		{replica: 0, requests: 2, want: 2},
		{replica: 1, requests: 1, want: 2},
		{replica: 1, requests: 6, want: 5},
		{replica: 0, requests: 5, want: 7},
		{replica: 2, requests: 2, want: 7},
	} {
		q.advance(step.replica, step.requests)
		if committed != step.want {
			t.Fatalf("%d requests are committed with %v stored, want %d", committed, q.stored, step.want)
		}
	}
}

// tracingFile records its calls, and fails its second sync.
type tracingFile struct{ calls []string }

var errDisk = errors.New("disk failed")

func (f *tracingFile) Write(b []byte) (int, error) {
	f.calls = append(f.calls, "write "+string(b))
	return len(b), nil
}

func (f *tracingFile) Sync() error {
	if slices.Contains(f.calls, "sync") {
		return errDisk
	}
	f.calls = append(f.calls, "sync")
	return nil
}

func TestFloorLogAcknowledgesAfterSync(t *testing.T) {
	file := new(tracingFile)
	l := newFloorLog(file)
	waiter := new(logWaiter)
	waiter.onStored = func(requests int) {
		file.calls = append(file.calls, fmt.Sprint("ack ", requests))
		l.add([]byte("c"), waiter)
	}
	l.add([]byte("a"), waiter)
	l.add([]byte("b"), waiter)

	err := l.run(t.Context())
	want := []string{"write ab", "sync", "ack 2", "write c"}
	if !errors.Is(err, errDisk) || !slices.Equal(file.calls, want) {
		t.Errorf("run = %v after %q, want %v after %q", err, file.calls, errDisk, want)
	}
}

func TestFloorRejectsWrongCRC(t *testing.T) {
	request := newFloorRequest(workload{recordsPerBatch: 1, batchesPerRequest: 2})
	stream := slices.Concat(request, request)
	stream[len(stream)-1]++

	s := floorServer{requestBytes: len(request), log: newFloorLog(nil)}
	err := s.storeRequests(bufio.NewReader(bytes.NewReader(stream)), nil, new(logWaiter))
	if !errors.Is(err, errFloorCRC) || !bytes.Equal(s.log.queued, request) {
		t.Errorf("storeRequests = %v with %d bytes queued, want %v and one request",
			err, len(s.log.queued), errFloorCRC)
	}
}
