package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"
)

type jobID struct {
	partition int
	offset    int64
}

// jobLedger checks the events of all queue workers. A leader confirms an accept only for a locked
// record, so a second confirmation proves that the first accept was undone. A second delivery
// proves nothing, because the worker may have prefetched it from an earlier leader.
type jobLedger struct {
	mu               sync.Mutex
	done, confirmed  map[jobID]bool
	runs             int
	activePartitions map[int]bool // partitions with a confirmation since resetProgress
	err              error
}

func newJobLedger() *jobLedger {
	return &jobLedger{done: map[jobID]bool{}, confirmed: map[jobID]bool{}, activePartitions: map[int]bool{}}
}

// readEvents reads a worker's output. It ignores an incomplete last line, which a kill can leave.
func (l *jobLedger) readEvents(output io.Reader) {
	lines := bufio.NewReader(output)
	for {
		line, err := lines.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return
		}

		l.mu.Lock()
		l.err = cmp.Or(l.err, err, l.addEvent(line))
		l.mu.Unlock()

		if err != nil {
			return
		}
	}
}

func (l *jobLedger) addEvent(line string) error {
	var event string
	var job jobID
	_, err := fmt.Sscan(line, &event, &job.partition, &job.offset)

	switch {
	case err != nil:
		return fmt.Errorf("parse the worker's output %q: %w", line, err)
	case event == "done":
		l.done[job] = true
		l.runs++
	case l.confirmed[job]:
		return fmt.Errorf("the accept of job %+v was confirmed twice", job)
	default:
		l.confirmed[job] = true
		l.activePartitions[job.partition] = true
	}
	return nil
}

func (l *jobLedger) resetProgress() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.activePartitions)
}

func (l *jobLedger) hasProgressInAllPartitions() (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.activePartitions) == queuePartitions, l.err
}

// verify checks that every job was done. Call it after the output of all workers has been read.
func (l *jobLedger) verify(jobsByPartition []int64) error {
	for partition, jobs := range jobsByPartition {
		for offset := range jobs {
			if job := (jobID{partition, offset}); !l.done[job] {
				return errors.Join(l.err, fmt.Errorf("job %+v is lost", job))
			}
		}
	}
	return l.err
}
