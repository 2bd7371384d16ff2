package load

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
)

// StampBytes is the size of the stamp that starts a value and identifies its record: the run ID (4
// bytes), the client and sequence number (8) and a checksum of both (4).
const StampBytes = 16

// ClientsMax is the number of client IDs that fit in a stamp.
const ClientsMax = 1 << 12

const (
	sequenceBits = 64 - 12 // the 12-bit client ID and the sequence number share 64 bits
	sequenceMask = 1<<sequenceBits - 1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Payload generates and verifies the record values of one run. A value is fully determined by its
// run, client and sequence number.
type Payload struct {
	runID       uint32 // random ID that distinguishes runs on the same topic
	valueBytes  int
	randomBytes []byte // size random bytes; each value is noise XOR a hash of its record ID
	// logLines holds the log lines of a text payload, and is nil for a pseudorandom payload. A
	// record's sequence number selects the line that fills its value.
	logLines [][]byte
}

// NewPayload returns a payload of pseudorandom values of size bytes. The values, including their
// stamps, are incompressible both individually and in batches.
func NewPayload(run uint32, size int) *Payload {
	return &Payload{runID: run, valueBytes: size, randomBytes: newRandomBytes(run, size)}
}

// Value allocates a buffer of the size of one record value, to pass to FillValue.
func (p *Payload) Value() []byte { return make([]byte, p.valueBytes) }

func (p *Payload) logLineFor(sequence uint64) []byte {
	return p.logLines[sequence%uint64(len(p.logLines))]
}

// FillValue writes the value of the given client's record into value. A value of at least
// StampBytes starts with a stamp, the header that identifies the record.
func (p *Payload) FillValue(value []byte, client int, sequence uint64) {
	recordID := uint64(client)<<sequenceBits | sequence
	if p.logLines != nil {
		copy(value, p.logLineFor(sequence))
	} else {
		xorNoise(value, p.randomBytes, mix64(recordID))
	}
	if len(value) < StampBytes {
		return
	}
	binary.BigEndian.PutUint32(value, p.runID)
	binary.BigEndian.PutUint64(value[4:], recordID)
	binary.BigEndian.PutUint32(value[12:], crc32.Checksum(value[:12], castagnoli))
	if p.logLines == nil {
		scrambleStamp(value)
	}
}

// Read identifies the record that value belongs to. The result ours is true if the value carries
// this run's ID, and intact is true if the value is unmodified. client and sequence are valid only
// if intact is true.
func (p *Payload) Read(value []byte) (client int, sequence uint64, ours, intact bool) {
	if len(value) < StampBytes {
		return 0, 0, false, false
	}
	stamp := [StampBytes]byte(value)
	if p.logLines == nil {
		unscrambleStamp(stamp[:])
	}
	if binary.BigEndian.Uint32(stamp[:]) != p.runID {
		return 0, 0, false, false
	}
	recordID := binary.BigEndian.Uint64(stamp[4:])
	client, sequence = int(recordID>>sequenceBits), recordID&sequenceMask
	if len(value) != p.valueBytes || binary.BigEndian.Uint32(stamp[12:]) != crc32.Checksum(stamp[:12], castagnoli) {
		return client, sequence, true, false
	}
	if p.logLines != nil {
		return client, sequence, true, bytes.Equal(value[StampBytes:], p.logLineFor(sequence)[StampBytes:])
	}
	return client, sequence, true, matchesNoise(value[StampBytes:], p.randomBytes[StampBytes:], mix64(recordID))
}

// Sequence returns the sequence number in the stamp of a pseudorandom (non-text) value. It serves
// producers whose acknowledgments carry only the value.
func Sequence(value []byte) uint64 {
	stamp := [StampBytes]byte(value)
	unscrambleStamp(stamp[:])
	return binary.BigEndian.Uint64(stamp[4:]) & sequenceMask
}
