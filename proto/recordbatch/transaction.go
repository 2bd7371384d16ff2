package recordbatch

import "encoding/binary"

// SetTransactional sets or clears the transactional flag of b in place, and updates the checksum. b
// must have passed CheckStored, and must not be a commit or abort marker. To be made transactional,
// b must have a producer ID.
func SetTransactional(b []byte, transactional bool) {
	b[attributesAt+1] &^= transactionalFlag
	if transactional {
		b[attributesAt+1] |= transactionalFlag
	}
	setCodecAndChecksum(b, Codec(b[attributesAt+1]&compressionMask))
}

// NewMarker returns the control batch that commits or aborts a producer's transaction. The batch
// has one record. Its base offset is 0 and its leader epoch is -1 until SetBase is called.
func NewMarker(producerID int64, epoch int16, commit bool, millis int64) []byte {
	// The key is a 16-bit version and a 16-bit type. The value is a 16-bit version and the 32-bit
	// epoch of the coordinator, which clients ignore.
	r := Record{Key: make([]byte, 4), Value: make([]byte, 6), TimestampMillis: millis}
	if commit {
		r.Key[3] = 1
	}

	b := appendRecord(make([]byte, HeaderBytes, HeaderBytes+r.EncodedBytesMax()), &r, 0, millis)
	putHeader(b, Producer{ID: producerID, Epoch: epoch, Sequence: -1}, 1, millis, millis)
	binary.BigEndian.PutUint16(b[attributesAt:], transactionalFlag|controlFlag)
	return setCodecAndChecksum(b, Plain)
}
