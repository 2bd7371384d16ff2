package load

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
)

// ValueHeaderBytes is the size of the header at the start of each record value, which identifies
// the record. The header holds the run ID (4 bytes), the client ID and sequence number (8 bytes),
// and a checksum (4 bytes).
const ValueHeaderBytes = 16

// ClientsMax is the maximum number of benchmark clients. Each record value starts with a header
// that has 12 bits for the client ID.
const ClientsMax = 1 << 12

const (
	// sequenceBits is the width of the sequence number in a 64-bit record ID. The other 12 bits
	// hold the client ID.
	sequenceBits = 64 - 12
	sequenceMask = 1<<sequenceBits - 1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Payload generates and verifies the record values of one benchmark run. The run ID, client ID and
// sequence number fully determine a value.
type Payload struct {
	runID      uint32 // random ID that distinguishes runs on the same topic
	valueBytes int
	// Each record value is randomBytes XORed with a hash of the client ID and sequence number.
	randomBytes []byte
	// fakeLogLines holds text values that resemble log lines. A record's sequence number selects
	// its line. fakeLogLines is nil if the values are pseudorandom.
	fakeLogLines [][]byte
}

// NewPayload returns a Payload whose values are pseudorandom and valueBytes long. The values,
// including their headers, are incompressible both individually and in batches.
func NewPayload(runID uint32, valueBytes int) *Payload {
	return &Payload{runID: runID, valueBytes: valueBytes, randomBytes: newRandomBytes(runID, valueBytes)}
}

// NewValueBuffer allocates a buffer for one record value, to pass to FillValue.
func (p *Payload) NewValueBuffer() []byte { return make([]byte, p.valueBytes) }

func (p *Payload) logLineFor(sequence uint64) []byte {
	return p.fakeLogLines[sequence%uint64(len(p.fakeLogLines))]
}

// FillValue writes the value of the given client's record into value. A value of at least
// ValueHeaderBytes starts with a header that identifies the record.
func (p *Payload) FillValue(value []byte, client int, sequence uint64) {
	recordID := uint64(client)<<sequenceBits | sequence
	if p.fakeLogLines != nil {
		copy(value, p.logLineFor(sequence))
	} else {
		fillWithMaskedRandomBytes(value, p.randomBytes, invertibleHash64(recordID))
	}

	if len(value) < ValueHeaderBytes {
		return
	}

	binary.BigEndian.PutUint32(value, p.runID)
	binary.BigEndian.PutUint64(value[4:], recordID)
	binary.BigEndian.PutUint32(value[12:], crc32.Checksum(value[:12], castagnoli))
	if p.fakeLogLines == nil {
		makeHeaderIncompressible(value)
	}
}

// ParseValue decodes a record value that FillValue wrote. It returns:
//
//   - client and sequence, which identify the record and are valid only if intact is true
//   - fromThisRun, which is true if the value carries this benchmark run's ID
//   - intact, which is true if the value is unmodified
func (p *Payload) ParseValue(value []byte) (client int, sequence uint64, fromThisRun, intact bool) {
	if len(value) < ValueHeaderBytes {
		return 0, 0, false, false
	}

	stamp := [ValueHeaderBytes]byte(value)
	if p.fakeLogLines == nil {
		restoreOriginalHeader(stamp[:])
	}
	if binary.BigEndian.Uint32(stamp[:]) != p.runID {
		return 0, 0, false, false
	}

	recordID := binary.BigEndian.Uint64(stamp[4:])
	client = int(recordID >> sequenceBits)
	sequence = recordID & sequenceMask
	if len(value) != p.valueBytes || binary.BigEndian.Uint32(stamp[12:]) != crc32.Checksum(stamp[:12], castagnoli) {
		return client, sequence, true, false
	}
	if p.fakeLogLines != nil {
		return client, sequence, true, bytes.Equal(value[ValueHeaderBytes:], p.logLineFor(sequence)[ValueHeaderBytes:])
	}

	return client, sequence, true, matchesMaskedRandomBytes(value[ValueHeaderBytes:], p.randomBytes[ValueHeaderBytes:],
		invertibleHash64(recordID))
}
