package transport

import (
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// SnapshotSource provides the data of one outgoing snapshot. The transport calls Open, then Chunk
// repeatedly, then Ended, and never calls them concurrently. It may request the same chunk again.
type SnapshotSource interface {
	// Open returns the template for all InstallSnapshot requests of the transfer. The transport
	// fills in the offset, data, done flag, checksum and node identity.
	Open() (*raftv1.InstallSnapshotRequest, error)
	// Chunk returns chunk i, and whether it is the last.
	Chunk(i int) (data []byte, last bool, err error)
	// Ended is called exactly once, with the receiver's response or the error that ended the
	// transfer.
	Ended(*raftv1.InstallSnapshotResponse, error)
}

// resumableSource is a SnapshotSource that can leave out the entries that the receiver has kept from
// earlier transfers.
type resumableSource interface {
	// OpenResumable is called instead of Open.
	OpenResumable() (*raftv1.InstallSnapshotRequest, error)
	// SkipEntries is called before the first chunk is read, if the request is resumable.
	SkipEntries(kept []uint64) error
}

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// snapshotTransfer is the sender's state machine for one snapshot, which may take several gRPC
// streams. After a stream breaks, the sender opens a stream only to ask the receiver for the offset
// that it expects. The next stream resumes at that offset. snapshotTransfer uses no clock, lock or
// goroutine.
type snapshotTransfer struct {
	source          SnapshotSource
	header          *raftv1.Header // identifies the sending node
	requestTemplate *raftv1.InstallSnapshotRequest

	// chunkOffsets holds the start offset of each chunk read so far, and of the next chunk if there
	// is one.
	chunkOffsets          []uint64
	size                  uint64 // total bytes; known after reading the last chunk
	sizeKnown             bool
	nextChunkIndex        int // index of the next chunk to send
	mustQueryResumeOffset bool
	sourceErr             error // set if reading the source failed, which is fatal
	// retriesWithoutProgress counts the streams that have ended since the receiver last reported
	// progress.
	retriesWithoutProgress int
	highestAckedOffset     uint64

	// skipEntries is set until the receiver of a resumable snapshot has reported keptEntries.
	skipEntries func(kept []uint64) error
	keptEntries []uint64
}

// resumeQueryOffset is a deliberately invalid chunk offset. The receiver responds to it with the
// offset that it expects next, which is where the sender resumes.
const resumeQueryOffset = math.MaxUint64

func newSnapshotTransfer(s SnapshotSource, node *raftv1.Header) *snapshotTransfer {
	return &snapshotTransfer{source: s, header: node, chunkOffsets: []uint64{0}}
}

func (c *snapshotTransfer) openSource() (err error) {
	open := c.source.Open
	resumable, canResume := c.source.(resumableSource)
	if canResume {
		open = resumable.OpenResumable
	}

	c.requestTemplate, err = open()
	if err != nil {
		return err
	}
	if canResume && c.requestTemplate.GetResumable() {
		c.skipEntries = resumable.SkipEntries
	}

	h := c.requestTemplate.GetHeader()
	c.requestTemplate.Header = proto.CloneOf(c.header)
	c.requestTemplate.Header.GroupId = h.GetGroupId()
	c.requestTemplate.Header.FromReplica = h.GetFromReplica()
	c.requestTemplate.Header.ToReplica = h.GetToReplica()

	// A receiver without disk space also refuses a query, which does not use up the rate limit.
	if s, ok := c.source.(interface{ WasRefused() bool }); ok {
		c.mustQueryResumeOffset = s.WasRefused()
	}
	return nil
}

// nextOffset returns the byte offset in the snapshot at which the next chunk starts.
func (c *snapshotTransfer) nextOffset() uint64 {
	if c.nextChunkIndex < len(c.chunkOffsets) {
		return c.chunkOffsets[c.nextChunkIndex]
	}
	return c.size
}

// nextRequest returns the next request to send, and whether it is the last one of its stream.
func (c *snapshotTransfer) nextRequest() (req *raftv1.InstallSnapshotRequest, last bool, err error) {
	if c.mustQueryResumeOffset || c.skipEntries != nil {
		c.mustQueryResumeOffset = false
		return c.newRequest(resumeQueryOffset, nil, false), true, nil
	}

	offset := c.nextOffset()
	// If the receiver has all the data but the transfer has not ended, its final response was lost.
	// Send an empty last chunk to get that response again.
	if c.sizeKnown && c.nextChunkIndex == len(c.chunkOffsets) {
		return c.newRequest(offset, nil, true), true, nil
	}

	data, last, err := c.source.Chunk(c.nextChunkIndex)
	if err != nil {
		c.sourceErr = err
		return nil, false, err
	}

	c.nextChunkIndex++
	switch end := offset + uint64(len(data)); {
	case last:
		c.size = end
		c.sizeKnown = true
	case c.nextChunkIndex == len(c.chunkOffsets):
		c.chunkOffsets = append(c.chunkOffsets, end)
	}

	return c.newRequest(offset, data, last), last, nil
}

func (c *snapshotTransfer) newRequest(offset uint64, data []byte, done bool) *raftv1.InstallSnapshotRequest {
	b := c.requestTemplate
	return &raftv1.InstallSnapshotRequest{
		Header:            b.GetHeader(),
		Term:              b.GetTerm(),
		LeaderId:          b.GetLeaderId(),
		LastIncludedIndex: b.GetLastIncludedIndex(),
		LastIncludedTerm:  b.GetLastIncludedTerm(),
		ConfState:         b.GetConfState(),
		SnapshotId:        b.GetSnapshotId(),
		StoredBytes:       b.GetStoredBytes(),
		NeededForQuorum:   b.GetNeededForQuorum(),
		OthersHealthy:     b.GetOthersHealthy(),
		Resumable:         b.GetResumable(),
		Offset:            offset,
		Data:              data,
		Done:              done,
		Checksum:          crc32.Checksum(data, crc32cTable),
	}
}

// handleResponse processes the receiver's response and reports whether the transfer is over. If it
// is not, the next stream resumes at the offset in the response.
func (c *snapshotTransfer) handleResponse(resp *raftv1.InstallSnapshotResponse) (finished bool, err error) {
	if resp.GetSuccess() || resp.GetRefusal() != nil || resp.GetNeedsNewerSnapshot() ||
		resp.GetTerm() > c.requestTemplate.GetTerm() {
		return true, nil
	}

	if skip := c.skipEntries; skip != nil {
		c.skipEntries, c.keptEntries, c.retriesWithoutProgress = nil, resp.GetKeptEntries(), 0
		err := skip(c.keptEntries)
		return err != nil, err
	}

	to := resp.GetNextOffset()
	if to == 0 && !slices.Equal(c.keptEntries, resp.GetKeptEntries()) {
		return true, fmt.Errorf("%w: the receiver has dropped the transfer; the next one continues from its entries",
			ErrSnapshotResumeFailed)
	}

	i := 0
	switch at, found := slices.BinarySearch(c.chunkOffsets, to); {
	case found:
		i = at
	case c.sizeKnown && to == c.size:
		i = len(c.chunkOffsets)
	default:
		return true, fmt.Errorf(
			"%w: the receiver asked to resume at byte %d, which is not the start of a snapshot chunk",
			ErrSnapshotResumeFailed, to)
	}

	c.nextChunkIndex = i
	if to > c.highestAckedOffset {
		c.highestAckedOffset = to
		c.retriesWithoutProgress = 0
	}
	if c.recordRetryAndCheckExhausted() {
		return true, fmt.Errorf("%w: %d consecutive attempts made no progress past byte %d",
			ErrSnapshotResumeFailed, snapshotRetriesMax, c.highestAckedOffset)
	}
	return false, nil
}

// handleStreamError processes a stream that ended without a response, and reports whether the
// transfer is over.
func (c *snapshotTransfer) handleStreamError(cause error) (finished bool, err error) {
	if c.sourceErr != nil {
		return true, c.sourceErr
	}

	switch status.Code(cause) {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.NotFound, codes.Unimplemented, codes.PermissionDenied:
		return true, cause
	// The receiver is at its limit of concurrent snapshots. If this was the transfer's first
	// stream, give up, because Raft will start another transfer. Otherwise retry.
	case codes.ResourceExhausted:
		if c.highestAckedOffset == 0 && c.retriesWithoutProgress == 0 {
			return true, cause
		}
	}

	c.mustQueryResumeOffset = c.nextChunkIndex > 0
	if c.recordRetryAndCheckExhausted() {
		return true, cause
	}
	return false, nil
}

// isRetrying reports whether the next stream follows a failure, instead of the opening query.
func (c *snapshotTransfer) isRetrying() bool { return c.retriesWithoutProgress > 0 }

func (c *snapshotTransfer) recordRetryAndCheckExhausted() bool {
	c.retriesWithoutProgress++
	return c.retriesWithoutProgress > snapshotRetriesMax
}
