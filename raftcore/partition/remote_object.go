package partition

import (
	"encoding/binary"
	"fmt"
	"math"
	"sort"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	remoteObjectFormat = 1
	// These limits bound what a corrupt value can make a node allocate.
	objectNameBytesMax = 256
	sectionBytesMax    = remoteformat.SectionBytesMax
)

// RemoteObject describes an object in the bucket. It has everything that retention and the searches
// by leader epoch need, and lets a read fetch and verify one section with a single request.
type RemoteObject struct {
	Name     string // relative to the cluster's prefix in the bucket
	From     raftcore.Offset
	Sections []Section // in the order of their offsets and of their bytes; never empty
	// epochs has the first offset of each leader epoch in the object; it is never empty.
	epochs []epochStart
	// startBytes and endBytes are the object's positions in the count of all bytes that the partition
	// has appended.
	startBytes, endBytes uint64
}

// Section describes consecutive batches of an object, which are read and verified together.
type Section struct {
	End      raftcore.Offset // the offset after the last batch
	Bytes    int64
	Checksum uint32 // CRC-32C

	firstAppendMillis, lastAppendMillis int64
	maxTimestamp                        int64 // of the records; math.MinInt64 if there are only markers
}

type epochStart struct {
	epoch  int32
	offset raftcore.Offset
}

// To returns the offset after the object's last batch.
func (o *RemoteObject) To() raftcore.Offset { return o.Sections[len(o.Sections)-1].End }

// Position returns the byte at which section i starts. Position(len(o.Sections)) is the object's size.
func (o *RemoteObject) Position(i int) (bytes int64) {
	for _, s := range o.Sections[:i] {
		bytes += s.Bytes
	}
	return bytes
}

func (o *RemoteObject) lastAppendMillis() int64 {
	return o.Sections[len(o.Sections)-1].lastAppendMillis
}

func (o *RemoteObject) sectionStart(i int) raftcore.Offset {
	if i == 0 {
		return o.From
	}
	return o.Sections[i-1].End
}

// sectionAt returns the index of the first section that ends after offset.
func (o *RemoteObject) sectionAt(offset raftcore.Offset) int {
	return sort.Search(len(o.Sections), func(i int) bool { return o.Sections[i].End > offset })
}

// remoteObjectKey returns the key of the object that ends at the given offset.
func remoteObjectKey(prefix []byte, to raftcore.Offset) []byte {
	return appendKey(nil, prefix, remoteObjectKeySpace, uint64(to))
}

// appendTo stores most numbers relative to the previous one, so that the command stays small enough
// for a follower whose disk is full. Differences of times may wrap around.
func (o *RemoteObject) appendTo(dst []byte) []byte {
	dst = append(binary.AppendUvarint(append(dst, remoteObjectFormat), uint64(len(o.Name))), o.Name...)
	for _, n := range [...]uint64{uint64(o.From), o.startBytes, o.endBytes - o.startBytes, uint64(len(o.Sections))} {
		dst = binary.AppendUvarint(dst, n)
	}

	previous := Section{End: o.From}
	for _, s := range o.Sections {
		dst = binary.AppendUvarint(dst, uint64(s.End-previous.End))
		dst = binary.AppendUvarint(dst, uint64(s.Bytes))
		dst = binary.AppendUvarint(dst, uint64(s.Checksum))
		dst = binary.AppendVarint(dst, s.firstAppendMillis-previous.lastAppendMillis)
		dst = binary.AppendVarint(dst, s.lastAppendMillis-s.firstAppendMillis)
		dst = binary.AppendVarint(dst, s.maxTimestamp-previous.maxTimestamp)
		previous = s
	}

	for _, e := range o.epochs {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(e.epoch)), uint64(e.offset-o.From))
	}
	return dst
}

func decodeRemoteObject(value []byte) (o RemoteObject, ok bool) {
	f := newVarintFieldDecoder(value, remoteObjectFormat, remoteObjectFormat)
	o.Name = string(f.bytes(objectNameBytesMax))
	o.From = f.offset()
	o.startBytes = f.uvarintAtMost(math.MaxInt64)
	o.endBytes = o.startBytes + f.uvarintAtMost(math.MaxInt64)

	count := f.uvarintAtMost(uint64(len(value)))
	previous := Section{End: o.From}
	for ; count > 0 && !f.malformed; count-- {
		s := Section{
			End:      previous.End + raftcore.Offset(f.uvarintAtMost(uint64(offsetMax-previous.End))),
			Bytes:    int64(f.uvarintAtMost(sectionBytesMax)),
			Checksum: uint32(f.uvarintAtMost(math.MaxUint32)),
		}
		s.firstAppendMillis = previous.lastAppendMillis + f.varint()
		s.lastAppendMillis = s.firstAppendMillis + f.varint()
		s.maxTimestamp = previous.maxTimestamp + f.varint()

		f.malformed = f.malformed || s.End == previous.End || s.Bytes == 0
		o.Sections = append(o.Sections, s)
		previous = s
	}

	for len(f.unreadBytes) > 0 && !f.malformed {
		epoch := int32(f.uvarintAtMost(math.MaxInt32))
		o.epochs = append(o.epochs,
			epochStart{epoch, o.From + raftcore.Offset(f.uvarintAtMost(uint64(previous.End-o.From)))})
	}
	return o, f.fullyDecoded() && o.Name != "" && len(o.Sections) > 0 && len(o.epochs) > 0
}

// bytes reads a length of at most limit, and that many bytes. The result aliases the value.
func (f *varintFieldDecoder) bytes(limit uint64) []byte {
	n := f.uvarintAtMost(limit)
	if f.malformed || n > uint64(len(f.unreadBytes)) {
		f.malformed = true
		return nil
	}

	taken := f.unreadBytes[:n:n]
	f.unreadBytes = f.unreadBytes[n:]
	return taken
}

// ScanRemoteObjects calls f for each listed object that ends after the given offset, in offset order,
// until f returns false. f must not use v.
func ScanRemoteObjects(v store.View, prefix []byte, after raftcore.Offset, f func(*RemoteObject) bool) error {
	var undecodable error
	err := v.Scan(remoteObjectKey(prefix, after+1), remoteObjectKey(prefix, -1), false, func(key, value []byte) bool {
		o, ok := decodeRemoteObject(value)
		if !ok || uint64(o.To()) != idFromKey(prefix, key) {
			undecodable = corruptErrorf("cannot decode the remote object with key %x and value %x", key, value)
		}
		return undecodable == nil && f(&o)
	})
	if err != nil {
		return fmt.Errorf("partition: read the list of remote objects: %w", err)
	}
	return undecodable
}

// remoteObjectAt returns the object that contains an offset of the remote part of the log.
func remoteObjectAt(v store.View, prefix []byte, offset raftcore.Offset) (found *RemoteObject, err error) {
	err = ScanRemoteObjects(v, prefix, offset, func(o *RemoteObject) bool {
		found = o
		return false
	})
	if err == nil && (found == nil || found.From > offset) {
		err = corruptErrorf("the list of remote objects has no entry for offset %d", offset)
	}
	return found, err
}

// searchRemoteObjects does a binary search, like searchIndexRows. It returns the first offset of the
// first object that matches, but at least the log start, or RemoteState.End if none matches.
func (b *partitionState) searchRemoteObjects(
	v store.View, prefix []byte, matches func(*RemoteObject) bool,
) (raftcore.Offset, error) {
	lo, hi := b.logStart, b.remote.End
	for lo < hi {
		o, err := remoteObjectAt(v, prefix, lo+(hi-lo)/2)
		if err != nil {
			return 0, err
		}

		if matches(o) {
			hi = o.From
		} else {
			lo = o.To()
		}
	}
	return lo, nil
}
