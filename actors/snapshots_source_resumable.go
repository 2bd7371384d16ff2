package actors

import (
	"fmt"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// resendBytesMax limits the chunks that a resumable transfer keeps for a stream that breaks. If more
// were in flight, a new transfer continues from the entries that have arrived.
const resendBytesMax = 2 << 20

// resumableChunks numbers the chunks of a resumable snapshot. It keeps the latest ones, because the
// store may no longer have their entries.
type resumableChunks struct {
	*store.ResumableSnapshot
	recent      [][]byte
	recentBytes int
	firstRecent int // number of recent[0]
	hasLast     bool
}

func (c *resumableChunks) read(i, bytesMax int) (data []byte, last bool, err error) {
	if i < c.firstRecent {
		return nil, false, fmt.Errorf("%w: chunk %d is too old to be sent again", ErrSnapshotCancelled, i)
	}
	if n := i - c.firstRecent; n < len(c.recent) {
		return c.recent[n], c.hasLast && n == len(c.recent)-1, nil
	}

	data, c.hasLast, err = c.ReadChunk(bytesMax)
	if err != nil {
		return nil, false, err
	}

	c.recent = append(c.recent, data)
	c.recentBytes += len(data)
	for c.recentBytes > resendBytesMax {
		c.recentBytes -= len(c.recent[0])
		c.recent[0] = nil
		c.recent = c.recent[1:]
		c.firstRecent++
	}

	return data, c.hasLast, nil
}

// OpenResumable is like Open, but returns a resumable request. The
// sender should then ask the receiver for its kept entries, and pass them to SkipEntries. Only the
// latest chunks of a resumable snapshot can be read again.
func (s *SnapshotSource) OpenResumable() (*raftv1.InstallSnapshotRequest, error) {
	req, err := s.openContent()
	if err != nil {
		return nil, err
	}

	req.Resumable = true
	s.resumable = &resumableChunks{ResumableSnapshot: store.NewResumableSnapshot(s.content, s.openView)}
	if !s.wasRefused { // otherwise the transfer will probably end with the first response
		err = s.resumable.UnpinJournal()
	}

	s.publishResumableProgress()
	return req, err
}

// SkipEntries leaves out the entries in InstallSnapshotResponse.kept_entries. Call it only for a
// resumable request, before the first call of Chunk.
func (s *SnapshotSource) SkipEntries(kept []uint64) error { return s.resumable.SkipEntries(kept) }

// publishResumableProgress releases the data that the transfer no longer needs.
func (s *SnapshotSource) publishResumableProgress() {
	s.highestTruncatableIndex.Store(uint64(s.resumable.HighestTruncatableIndex()))
	if s.storeView != nil && s.resumable.View() == nil {
		s.diskSpace.EndSnapshotSend()
	}
	s.storeView = s.resumable.View()
}
