package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const packFormat = 1

// NoTombstone is the value of Pack.FirstTombstoneOffset if none of the compacted records is a
// tombstone.
const NoTombstone raftcore.Offset = offsetMax

// Pack describes a Raft entry that holds the record batches which survived compaction. Such an
// entry contains one Replacement command, and is called a pack. The offset ranges of a partition's
// packs do not overlap, and may have gaps between them.
type Pack struct {
	BaseOffset raftcore.Offset // base offset of the first batch
	// EndOffset is the offset after the last record. It is also the database key under which this
	// struct is stored.
	EndOffset raftcore.Offset
	RaftIndex raftcore.Index // index of the Raft entry; set when that entry is applied

	Bytes int64 // total size of the batches
	// UncompressedBytes is the size that the batches would have without compression. Compacting
	// them again cannot produce more than this many bytes.
	UncompressedBytes int64

	// These fields hold the append time and leader epoch of the first and the last batch. The
	// values come from the original writes; compaction does not change them.
	FirstAppendMillis, LastAppendMillis int64
	FirstEpoch, LastEpoch               int32
	MaxTimestamp                        int64 // largest timestamp of a record
	FirstTombstoneOffset                raftcore.Offset
}

// StoredBatch is a batch of a partition, with its base offset and leader epoch set.
type StoredBatch struct {
	Data []byte
	Info recordbatch.Info
	// AppendTimeMillis is when the batch was originally appended, by the Raft leader's clock.
	AppendTimeMillis int64
	// IsAborted is set by ReadStoredBatches for a batch of an aborted transaction.
	IsAborted bool
}

// BaseOffset returns the first offset of the batch. The record at that offset may be missing,
// because compaction can remove it.
func (b *StoredBatch) BaseOffset() raftcore.Offset { return raftcore.Offset(b.Info.BaseOffset) }

// EndOffset returns the offset after the last record of the batch.
func (b *StoredBatch) EndOffset() raftcore.Offset { return raftcore.Offset(b.Info.EndOffset()) }

// packedBatchOverheadMax is the most bytes that compaction adds to each batch when it stores the
// batch in a Raft entry. The extra bytes encode the batch's append time.
const packedBatchOverheadMax = binary.MaxVarintLen64

// PackBuilder collects the batches of a new pack (a Raft entry of compacted records). The zero
// value is empty.
type PackBuilder struct {
	pack Pack
	body []byte
}

// Add appends a batch to the pack (a Raft entry of compacted records). Batches must be added in
// offset order. plainBytes is the batch's uncompressed size. firstTombstone is the offset of its
// first tombstone, or NoTombstone.
func (w *PackBuilder) Add(b *StoredBatch, plainBytes int, firstTombstone raftcore.Offset) {
	p := &w.pack
	if w.IsEmpty() {
		*p = Pack{
			BaseOffset:           b.BaseOffset(),
			FirstAppendMillis:    b.AppendTimeMillis,
			FirstEpoch:           b.Info.LeaderEpoch,
			MaxTimestamp:         math.MinInt64,
			FirstTombstoneOffset: NoTombstone,
		}
	}

	w.body = append(binary.AppendVarint(w.body, b.AppendTimeMillis-p.LastAppendMillis), b.Data...)
	p.EndOffset = b.EndOffset()
	p.LastAppendMillis = b.AppendTimeMillis
	p.LastEpoch = b.Info.LeaderEpoch
	p.Bytes += int64(len(b.Data))
	p.UncompressedBytes += int64(max(plainBytes, len(b.Data)) + packedBatchOverheadMax)
	p.MaxTimestamp = max(p.MaxTimestamp, b.Info.MaxTimestamp)
	p.FirstTombstoneOffset = min(p.FirstTombstoneOffset, firstTombstone)
}

// IsEmpty reports whether no batch has been added.
func (w *PackBuilder) IsEmpty() bool { return len(w.body) == 0 }

// HasRoomFor reports whether the pack's uncompressed size would stay within plainBytesMax after
// adding a batch with an uncompressed size of plainBytes. An empty builder has room for any batch.
func (w *PackBuilder) HasRoomFor(plainBytes, plainBytesMax int64) bool {
	return w.IsEmpty() || w.pack.UncompressedBytes+plainBytes+packedBatchOverheadMax <= plainBytesMax
}

// appendTo appends all fields except RaftIndex.
func (p *Pack) appendTo(dst []byte) []byte {
	for _, n := range [...]int64{
		int64(p.BaseOffset), int64(p.EndOffset), p.Bytes, p.UncompressedBytes, int64(p.FirstEpoch), int64(p.LastEpoch),
		int64(p.FirstTombstoneOffset),
	} {
		dst = binary.AppendUvarint(dst, uint64(n))
	}

	for _, n := range [...]int64{p.FirstAppendMillis, p.LastAppendMillis, p.MaxTimestamp} {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

// packFieldCount is the number of varints that Pack.appendTo writes.
const packFieldCount = 10

func (f *varintFieldDecoder) readPack() Pack {
	p := Pack{
		BaseOffset:           f.offset(),
		EndOffset:            f.offset(),
		Bytes:                int64(f.uvarintAtMost(math.MaxInt32)),
		UncompressedBytes:    int64(f.uvarintAtMost(math.MaxInt32)),
		FirstEpoch:           int32(f.uvarintAtMost(math.MaxInt32)),
		LastEpoch:            int32(f.uvarintAtMost(math.MaxInt32)),
		FirstTombstoneOffset: f.offset(),
		FirstAppendMillis:    f.varint(),
		LastAppendMillis:     f.varint(),
		MaxTimestamp:         f.varint(),
	}

	f.malformed = f.malformed || p.BaseOffset >= p.EndOffset || p.Bytes == 0
	return p
}

func packKey(prefix []byte, end raftcore.Offset) []byte {
	return appendKey(nil, prefix, packKeySpace, uint64(end))
}

func encodePackValue(p *Pack) []byte {
	return binary.AppendUvarint(p.appendTo([]byte{packFormat}), uint64(p.RaftIndex))
}

func decodePackValue(prefix, key, value []byte) (Pack, error) {
	f := newVarintFieldDecoder(value, packFormat, packFormat)
	p := f.readPack()
	p.RaftIndex = raftcore.Index(f.uvarint())
	if !f.fullyDecoded() || uint64(p.EndOffset) != idFromKey(prefix, key) {
		return Pack{}, corruptErrorf("cannot decode the index entry of compacted records with key %x and value %x",
			key, value)
	}
	return p, nil
}

// FindPack returns the first pack (a Raft entry of compacted records) that ends after the given
// offset and satisfies the matches function. found is false if there is none. A nil function
// matches every pack.
func FindPack(
	v store.View, prefix []byte, from raftcore.Offset, matches func(*Pack) bool,
) (p Pack, found bool, err error) {
	var undecodable error
	err = v.Scan(packKey(prefix, from+1), packKey(prefix, -1), false, func(key, value []byte) bool {
		p, undecodable = decodePackValue(prefix, key, value)
		found = undecodable == nil && (matches == nil || matches(&p))
		return undecodable == nil && !found
	})
	if err != nil {
		err = fmt.Errorf("partition: read the index of compacted records from offset %d: %w", from, err)
	}
	return p, found, errors.Join(err, undecodable)
}

// ReadPack returns the record batches of pack p (a Raft entry of compacted records).
func ReadPack(src EntrySource, p *Pack) ([]StoredBatch, error) {
	_, batches, err := readPackBody(src, p)
	return batches, err
}

// readPackBody is like ReadPack, but also returns the encoded batches, with which the Raft entry
// ends. The batches share memory with body.
func readPackBody(src EntrySource, p *Pack) (body []byte, batches []StoredBatch, err error) {
	_, data, err := src(p.RaftIndex)
	if err != nil {
		return nil, nil, fmt.Errorf("partition: read Raft entry %d: %w", p.RaftIndex, err)
	}

	e, err := raftcore.DecodeEntry(data)
	if err != nil || len(e.Payloads) != 1 {
		return nil, nil, corruptErrorf("Raft entry %d does not hold compacted records: it has %d payloads (%v)",
			p.RaftIndex, len(e.Payloads), err)
	}

	c := DecodeCommand(e.Payloads[0], e.Version)
	r, ok := decodeReplacement(c.Body)
	if c.Kind != KindReplacement || !ok {
		return nil, nil, corruptErrorf("Raft entry %d does not hold compacted records", p.RaftIndex)
	}

	batches, ok = decodePackBody(r.Batches.body)
	if !ok || len(batches) == 0 || batches[0].BaseOffset() != p.BaseOffset ||
		batches[len(batches)-1].EndOffset() != p.EndOffset {
		return nil, nil, corruptErrorf("Raft entry %d does not hold valid batches for the offsets [%d, %d)",
			p.RaftIndex, p.BaseOffset, p.EndOffset)
	}
	return r.Batches.body, batches, nil
}

// decodePackBody decodes the record batches of a pack (a Raft entry of compacted records). The
// batches share memory with body. It returns false unless their headers are valid and their offsets
// ascend.
func decodePackBody(body []byte) (batches []StoredBatch, ok bool) {
	f := varintFieldDecoder{unreadBytes: body}
	for millis, end := int64(0), int64(0); len(f.unreadBytes) > 0; {
		millis += f.varint()
		n, ok := recordbatch.Size(f.unreadBytes)
		if !ok {
			return nil, false
		}

		data := f.unreadBytes[:n:n]
		info, err := recordbatch.ParseStoredHeader(data)
		if err != nil || info.BaseOffset < end || info.BaseOffset > offsetMax {
			return nil, false
		}

		batches = append(batches, StoredBatch{Data: data, Info: info, AppendTimeMillis: millis})
		end = info.EndOffset()
		f.unreadBytes = f.unreadBytes[n:]
	}
	return batches, true
}
