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
	run   uint32 // random ID that distinguishes runs on the same topic
	size  int
	noise []byte // size random bytes; each value is noise XOR a hash of its record ID
	// lines is set for text payloads, which have no noise. The sequence number selects the line
	// that follows the stamp.
	lines [][]byte
}

// NewPayload returns a payload of pseudorandom values of size bytes. The values, including their
// stamps, are incompressible both individually and in batches.
func NewPayload(run uint32, size int) *Payload {
	return &Payload{run: run, size: size, noise: newNoise(run, size)}
}

// Value allocates a buffer for Stamp to fill.
func (p *Payload) Value() []byte { return make([]byte, p.size) }

func (p *Payload) line(sequence uint64) []byte { return p.lines[sequence%uint64(len(p.lines))] }

// Stamp fills value with the contents of the given record. The value starts with a stamp if it has
// at least StampBytes.
func (p *Payload) Stamp(value []byte, client int, sequence uint64) {
	recordID := uint64(client)<<sequenceBits | sequence
	if p.lines != nil {
		copy(value, p.line(sequence))
	} else {
		xorNoise(value, p.noise, mix(recordID))
	}
	if len(value) < StampBytes {
		return
	}
	binary.BigEndian.PutUint32(value, p.run)
	binary.BigEndian.PutUint64(value[4:], recordID)
	binary.BigEndian.PutUint32(value[12:], crc32.Checksum(value[:12], castagnoli))
	if p.lines == nil {
		scrambleStamp(value)
	}
}

// Read identifies the record that value belongs to. ours reports whether the value has this run's
// ID, and intact whether it is unmodified. client and sequence are valid only if intact is true.
func (p *Payload) Read(value []byte) (client int, sequence uint64, ours, intact bool) {
	if len(value) < StampBytes {
		return 0, 0, false, false
	}
	stamp := [StampBytes]byte(value)
	if p.lines == nil {
		unscrambleStamp(stamp[:])
	}
	if binary.BigEndian.Uint32(stamp[:]) != p.run {
		return 0, 0, false, false
	}
	recordID := binary.BigEndian.Uint64(stamp[4:])
	client, sequence = int(recordID>>sequenceBits), recordID&sequenceMask
	if len(value) != p.size || binary.BigEndian.Uint32(stamp[12:]) != crc32.Checksum(stamp[:12], castagnoli) {
		return client, sequence, true, false
	}
	if p.lines != nil {
		return client, sequence, true, bytes.Equal(value[StampBytes:], p.line(sequence)[StampBytes:])
	}
	return client, sequence, true, matchesNoise(value[StampBytes:], p.noise[StampBytes:], mix(recordID))
}

// Sequence returns the sequence number in a stamped value from NewPayload. It is for producers
// whose acknowledgments carry only the value.
func Sequence(value []byte) uint64 {
	stamp := [StampBytes]byte(value)
	unscrambleStamp(stamp[:])
	return binary.BigEndian.Uint64(stamp[4:]) & sequenceMask
}
