package raftcore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/multiraftd/multiraftd/raftcore/internal/varint"
)

// The first byte of an encoded Entry identifies its encoding. These are the only two encodings that
// will ever exist: future builds will keep entryEncodingVersioned and raise the version that
// follows it. An entry with any other first byte is therefore invalid in every build, and all
// replicas can safely skip it.
const (
	entryEncodingLegacy    = 1 // used before Version3
	entryEncodingVersioned = 2 // followed by Entry.Version as a uvarint
)

// Origin identifies the process that proposed an entry. Start counts the startups of the proposer's
// node, and so distinguishes proposals made before and after a restart.
type Origin struct {
	Replica ReplicaID
	Start   uint64
}

// Entry is the content of a normal Raft log entry: all payloads that were queued when the leader
// proposed it. In a partition, the payloads are encoded partition.Commands. In the metadata Raft
// group, they are protobuf commands.
//
// Payload i has the proposal ID (Origin, FirstSeq+i). The proposer matches applied entries to its
// pending proposals by that ID. It never matches by log index, because another leader's entry may
// end up at the expected index.
type Entry struct {
	Origin   Origin
	FirstSeq uint64
	Time     int64 // the proposing leader's clock, in Unix milliseconds
	// Version is the cluster version that the proposer used for this entry. It is 0 in entries
	// written before Version3. A state machine never goes back to an older version: it applies each
	// entry with the behavior of the highest Version that it has seen so far.
	Version  Version
	Payloads [][]byte
}

// ErrUndecodableEntry means that the data is not an encoded Entry. All replicas reject such an
// entry in the same way.
var ErrUndecodableEntry = errors.New("cannot decode the Raft log entry")

// AppendTo appends the encoding of e to dst. The encoding consists of:
//
//  1. One byte that identifies the format.
//  2. These uvarints: Version (omitted before Version3), Origin.Replica, Origin.Start, FirstSeq,
//     Time and the number of payloads.
//  3. The payloads, each prefixed with its length.
func (e *Entry) AppendTo(dst []byte) []byte {
	dst = e.AppendHeader(dst, len(e.Payloads))
	for _, p := range e.Payloads {
		dst = append(AppendPayloadSize(dst, len(p)), p...)
	}
	return dst
}

// AppendHeader appends the part of e's encoding that precedes the payloads, and ignores e.Payloads.
// It lets the caller encode payloads directly into the entry, each after AppendPayloadSize.
func (e *Entry) AppendHeader(dst []byte, payloadCount int) []byte {
	if !e.Version.Has(FeatureStoredClusterVersion) {
		dst = append(dst, entryEncodingLegacy)
	} else {
		dst = binary.AppendUvarint(append(dst, entryEncodingVersioned), uint64(e.Version))
	}

	dst = binary.AppendUvarint(dst, uint64(e.Origin.Replica))
	dst = binary.AppendUvarint(dst, e.Origin.Start)
	dst = binary.AppendUvarint(dst, e.FirstSeq)
	dst = binary.AppendUvarint(dst, uint64(e.Time))
	return binary.AppendUvarint(dst, uint64(payloadCount))
}

// AppendPayloadSize appends the length prefix of an entry's payload.
func AppendPayloadSize(dst []byte, size int) []byte { return binary.AppendUvarint(dst, uint64(size)) }

// EntryOverheadBytesMax returns the most bytes that encoding adds to an entry with n payloads.
func EntryOverheadBytesMax(n int) int {
	return 1 + binary.MaxVarintLen32 + 5*binary.MaxVarintLen64 + n*binary.MaxVarintLen32
}

// EntryClusterVersion returns the cluster version in the header of an encoded entry. It returns
// Version2 if the header has no version or this build cannot read the header.
//
// A node must not store the entry until its data directory is at the returned version or a later
// one.
func EntryClusterVersion(data []byte) Version {
	if len(data) == 0 || data[0] != entryEncodingVersioned {
		return Version2
	}
	v, _, err := cutVersionPrefix(data)
	if err != nil {
		return Version2
	}
	return v
}

// cutVersionPrefix strips the encoding byte and the cluster version from an entry. If this build
// does not support that version, the error is a *NewerVersionError and not ErrUndecodableEntry,
// because the caller must not skip the entry.
func cutVersionPrefix(data []byte) (v Version, rest []byte, err error) {
	switch {
	case len(data) > 0 && data[0] == entryEncodingLegacy:
		return 0, data[1:], nil
	case len(data) == 0 || data[0] != entryEncodingVersioned:
		return 0, nil, fmt.Errorf("%w: the entry is empty, or its first byte does not identify a known entry format",
			ErrUndecodableEntry)
	}

	number, n := varint.Uvarint(data[1:])
	if n <= 0 || number < uint64(FeatureStoredClusterVersion.Version()) || number > math.MaxUint32 {
		return 0, nil, fmt.Errorf("%w: the format version in the entry header is invalid", ErrUndecodableEntry)
	}
	if Version(number) > LatestSupportedVersion {
		return 0, nil, &NewerVersionError{"decoding this Raft log entry", Version(number)}
	}
	return Version(number), data[1+n:], nil
}

// DecodeEntry decodes an Entry whose payloads alias data. Its allocations are proportional to
// len(data). Any error wraps ErrUndecodableEntry or is a *NewerVersionError.
func DecodeEntry(data []byte) (Entry, error) {
	e := Entry{Payloads: [][]byte{}}
	if err := e.Decode(data); err != nil {
		return Entry{}, err
	}
	return e, nil
}

// Decode is like DecodeEntry, but overwrites e and reuses the slice e.Payloads.
func (e *Entry) Decode(data []byte) error {
	version, rest, err := cutVersionPrefix(data)
	if err != nil {
		return err
	}

	var head [5]uint64
	for i := range head {
		v, n := varint.Uvarint(rest)
		if n <= 0 {
			return fmt.Errorf("%w: field %d of the entry header is truncated or malformed",
				ErrUndecodableEntry, i)
		}
		head[i] = v
		rest = rest[n:]
	}

	if head[4] > uint64(len(rest)) {
		return fmt.Errorf("%w: the entry header declares %d payloads, but only %d bytes follow",
			ErrUndecodableEntry, head[4], len(rest))
	}

	*e = Entry{
		Origin:   Origin{ReplicaID(head[0]), head[1]},
		FirstSeq: head[2],
		Time:     int64(head[3]),
		Version:  version,
		Payloads: slices.Grow(e.Payloads[:0], int(head[4]))[:head[4]],
	}
	for i := range e.Payloads {
		size, n := varint.Uvarint(rest)
		if n <= 0 || size > uint64(len(rest)-n) {
			return fmt.Errorf("%w: payload %d of the entry is truncated or has an invalid length",
				ErrUndecodableEntry, i)
		}
		e.Payloads[i] = rest[n : n+int(size) : n+int(size)]
		rest = rest[n+int(size):]
	}

	if len(rest) != 0 {
		return fmt.Errorf("%w: the entry has %d unexpected bytes after its last payload",
			ErrUndecodableEntry, len(rest))
	}
	return nil
}

// AddEntryToLogHash adds one applied entry of any type to a replica's running hash of its Raft log.
// Replicas with equal hashes at the same applied index have applied the same entries. The hash is a
// 64-bit xxhash, which detects faults but not tampering.
func AddEntryToLogHash(hash uint64, at Position, kind int32, data []byte) uint64 {
	var head [28]byte
	binary.BigEndian.PutUint64(head[0:], hash)
	binary.BigEndian.PutUint64(head[8:], uint64(at.Index))
	binary.BigEndian.PutUint64(head[16:], at.Term)
	binary.BigEndian.PutUint32(head[24:], uint32(kind))
	var d xxhash.Digest
	d.Reset()
	d.Write(head[:])
	d.Write(data)
	return d.Sum64()
}

// Verdict is the result code of applying one payload to a state machine.
type Verdict uint8

// The results of applying a payload to a state machine. Only Accepted changes the state.
const (
	Accepted Verdict = iota
	// Duplicate means that the record batch is already stored. Outcome.Offset is its offset, or -1
	// if the offset is no longer known.
	Duplicate
	SequenceGap // the producer's sequence number does not follow the last one stored
	// UnknownProducer means that the partition has no state for the producer, and that the batch's
	// sequence number is not 0.
	UnknownProducer
	Fenced   // the producer has since written with a newer epoch
	TooLarge // the payload exceeds a size limit of the state machine
	Invalid  // the state machine cannot decode the payload
	Refused  // a command's precondition failed; Outcome.Value holds the error
)

var applyStatusNames = [...]string{
	"accepted", "duplicate", "sequence gap", "unknown producer", "fenced", "too large", "invalid", "refused",
}

func (v Verdict) String() string { return applyStatusNames[v] }

// Outcome is the result of applying one payload to a state machine.
type Outcome struct {
	Verdict Verdict
	// Unchanged is true if a metadata command was Accepted but changed nothing, because its values
	// were already in effect.
	Unchanged bool
	Offset    Offset // first offset of an Accepted or Duplicate batch in a partition
	Count     uint32 // number of records in an Accepted or Duplicate batch
	// Value is the error if Verdict is Refused. Otherwise it is an optional result, such as the
	// result of a metadata command or the log append time of a batch.
	Value any
}
