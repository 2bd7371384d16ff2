package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Opening a store discards a torn tail of the WAL. But corruption of data that was fsynced must
// make opening fail, or acknowledged records would be lost silently. Pebble v2.1.7 distinguishes
// the two cases by a synced offset in its chunk headers. However, it counts only the last block of
// each write toward that offset (record/log_writer.go:727), and looks for it only from the next 32
// KiB block on. In tests, corruption in the last 32 KiB, or in the last megabyte with 100 KB
// entries, was read as the end of the WAL.
//
// Each commit therefore includes a walSyncNote with how far the WAL was synced before it. Before
// Pebble is opened, checkWAL looks for such notes after the first invalid chunk. A note is written
// only after the fsync that it describes, so a torn tail is never mistaken for corruption.

// walSyncNote records that bytes [0, Synced) of WAL file Log were fsynced.
type walSyncNote struct {
	Log    uint32 // low 32 bits of the file number, as in chunk headers
	Synced uint64
}

const (
	syncNoteMagic = "mrsync01"
	syncNoteBytes = len(syncNoteMagic) + 4 + 8
)

func (n walSyncNote) encode(dst []byte) []byte {
	dst = append(dst, syncNoteMagic...)
	dst = binary.LittleEndian.AppendUint32(dst, n.Log)
	return binary.LittleEndian.AppendUint64(dst, n.Synced)
}

// These constants describe the WAL format of pebble/v2/record. Blocks hold chunks. A chunk consists
// of a CRC, length, type and log number, a synced offset for types from walTypeSyncFull on, and the
// payload. A batch starts in a chunk of a "full" or "first" type.
const (
	walBlockBytes      = 32 << 10
	walHeaderBytes     = 11
	walSyncHeaderBytes = 19
	walTypeFull        = 5
	walTypeFirst       = 6
	walTypeSyncFull    = 9
	walTypeSyncFirst   = 10
	walTypeLast        = 12
	batchHeaderBytes   = 12
	batchKindLogData   = 3
)

var walCRCTable = crc32.MakeTable(crc32.Castagnoli)

func walChecksum(b []byte) uint32 {
	c := crc32.Checksum(b, walCRCTable)
	return (c>>15 | c<<17) + 0xa282ead8
}

// parseWALChunk returns the length of the chunk at the start of b, or 0 if it is invalid, and the
// walSyncNote in it, if any.
func parseWALChunk(b []byte, log uint32) (size int, note walSyncNote, noted bool) {
	if len(b) < walHeaderBytes || b[6] < walTypeFull || b[6] > walTypeLast || binary.LittleEndian.Uint32(b[7:]) != log {
		return 0, note, false
	}
	header := walHeaderBytes
	if b[6] >= walTypeSyncFull {
		header = walSyncHeaderBytes
	}
	size = header + int(binary.LittleEndian.Uint16(b[4:]))
	if size > len(b) || walChecksum(b[6:size]) != binary.LittleEndian.Uint32(b) {
		return 0, note, false
	}
	payload := b[header:size]
	starts := b[6] == walTypeFull || b[6] == walTypeFirst || b[6] == walTypeSyncFull || b[6] == walTypeSyncFirst
	if !starts || len(payload) < batchHeaderBytes+2+syncNoteBytes {
		return size, note, false
	}
	data := payload[batchHeaderBytes:]
	if data[0] != batchKindLogData || int(data[1]) != syncNoteBytes || string(data[2:2+len(syncNoteMagic)]) != syncNoteMagic {
		return size, note, false
	}
	data = data[2+len(syncNoteMagic):]
	return size, walSyncNote{binary.LittleEndian.Uint32(data), binary.LittleEndian.Uint64(data[4:])}, true
}

// walScan records, for each WAL file, how many bytes are valid and how many a walSyncNote reports
// as synced.
type walScan struct {
	fileNames   map[uint32]string
	validBytes  map[uint32]uint64
	syncedBytes map[uint32]uint64
}

// scan reads one WAL file and records the results in s.
func (s *walScan) scan(log uint32, name string, r io.Reader) error {
	s.fileNames[log] = name
	buf := make([]byte, walBlockBytes)
	intact := true
	for base := uint64(0); ; base += walBlockBytes {
		n, err := io.ReadFull(r, buf)
		valid, closed := s.scanBlock(buf[:n], log)
		if intact {
			s.validBytes[log] = base + uint64(valid)
		}
		intact = intact && valid == n
		if closed || err == io.EOF || err == io.ErrUnexpectedEOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// scanBlock records the sync notes in a block. It returns the length of the block's valid prefix
// and whether the WAL file was closed there. After an invalid chunk it tries every offset, because
// that chunk's length may be corrupt.
func (s *walScan) scanBlock(b []byte, log uint32) (valid int, closed bool) {
	intact := true
	for at := 0; at < len(b); {
		size, note, noted := parseWALChunk(b[at:], log)
		if noted {
			s.syncedBytes[note.Log] = max(s.syncedBytes[note.Log], note.Synced)
		}
		switch {
		case size > 0:
			at += size
		case intact && isTrailer(b[at:], log):
			return at + walHeaderBytes, true
		case intact && isPadding(b[at:]):
			at = len(b)
		default:
			intact = false
			at++
		}
		if intact {
			valid = at
		}
	}
	return valid, false
}

// isTrailer reports whether b starts with the chunk that ends a closed WAL file: an empty chunk
// with the next file's number and no checksum.
func isTrailer(b []byte, log uint32) bool {
	return len(b) >= walHeaderBytes && binary.LittleEndian.Uint32(b) == 0 && binary.LittleEndian.Uint16(b[4:]) == 0 &&
		b[6] == walTypeFull && binary.LittleEndian.Uint32(b[7:]) == log+1
}

// isPadding reports whether b is the zero padding at the end of a block, too short to hold a chunk.
func isPadding(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return len(b) < walSyncHeaderBytes
}

// checkWAL returns ErrDamaged if a WAL file in dir is invalid before the offset up to which it is
// known to have been synced. The directory must be locked. A missing directory counts as empty.
func checkWAL(dir string, in vfs.FS) error {
	names, err := in.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	s := &walScan{map[uint32]string{}, map[uint32]uint64{}, map[uint32]uint64{}}
	for _, name := range names {
		number, ok := parseWALNumber(name)
		if !ok {
			continue
		}
		f, err := in.Open(in.PathJoin(dir, name), vfs.SequentialReadsOption)
		if err != nil {
			return err
		}
		if err := errors.Join(s.scan(number, name, f), f.Close()); err != nil {
			return err
		}
	}
	return s.checkSyncedIsValid()
}

func (s *walScan) checkSyncedIsValid() error {
	var faults []error
	for log, name := range s.fileNames {
		if s.syncedBytes[log] > s.validBytes[log] {
			faults = append(faults, fmt.Errorf("%w: the key-value database's write-ahead log file %s was fsynced up to byte %d, but is valid only up to byte %d", ErrDamaged, name, s.syncedBytes[log], s.validBytes[log]))
		}
	}
	return errors.Join(faults...)
}

func parseWALNumber(name string) (uint32, bool) {
	number, ok := strings.CutSuffix(name, ".log")
	n, err := strconv.ParseUint(number, 10, 64)
	return uint32(n), ok && err == nil
}
