package dircheck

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

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Opening a store discards a torn tail of the WAL. But if fsynced data is corrupt, opening must
// fail, or acknowledged records would be lost silently.
//
// Pebble v2.1.7 tries to distinguish the two cases with a synced offset in its chunk headers, but
// misses some corruption. It counts only the last block of each write toward that offset
// (record/log_writer.go:727), and looks for the offset only from the next 32 KiB block on. In
// tests, Pebble mistook corruption for the end of the WAL in the last 32 KiB, or in the last
// megabyte with 100 KB entries.
//
// Each commit therefore includes a WALSyncMarker, which records how far the WAL was fsynced before
// the commit. Before Pebble is opened, CheckWAL looks for such markers after the first invalid
// chunk. A marker is written only after the fsync that it describes, so a torn tail is never
// mistaken for corruption.

// WALSyncMarker records that the first SyncedBytes bytes of a WAL file were fsynced.
type WALSyncMarker struct {
	FileNumber  uint32 // low 32 bits of the WAL file's number, as in Pebble's chunk headers
	SyncedBytes uint64
}

const (
	syncMarkerMagic = "mrsync01"
	// SyncMarkerBytes is the encoded size of a marker.
	SyncMarkerBytes = len(syncMarkerMagic) + 4 + 8
)

// Encode appends the marker to dst.
func (n WALSyncMarker) Encode(dst []byte) []byte {
	dst = append(dst, syncMarkerMagic...)
	dst = binary.LittleEndian.AppendUint32(dst, n.FileNumber)
	return binary.LittleEndian.AppendUint64(dst, n.SyncedBytes)
}

// These constants describe Pebble's WAL format (package pebble/v2/record). A WAL file consists of
// blocks, and a block holds chunks. A chunk has a CRC, a length, a type, the file number and a
// payload. Chunk types from walTypeSyncFull upward also have a synced offset. A batch starts in a
// chunk whose type is "full" or "first".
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

// parseWALChunk returns the length of the WAL chunk at the start of b, or 0 if the chunk is
// invalid. It also returns the chunk's WALSyncMarker, if it has one.
func parseWALChunk(b []byte, fileNumber uint32) (size int, marker WALSyncMarker, hasMarker bool) {
	if len(b) < walHeaderBytes || b[6] < walTypeFull || b[6] > walTypeLast ||
		binary.LittleEndian.Uint32(b[7:]) != fileNumber {
		return 0, marker, false
	}

	header := walHeaderBytes
	if b[6] >= walTypeSyncFull {
		header = walSyncHeaderBytes
	}

	size = header + int(binary.LittleEndian.Uint16(b[4:]))
	if size > len(b) || walChecksum(b[6:size]) != binary.LittleEndian.Uint32(b) {
		return 0, marker, false
	}

	payload := b[header:size]
	starts := b[6] == walTypeFull || b[6] == walTypeFirst || b[6] == walTypeSyncFull || b[6] == walTypeSyncFirst
	if !starts || len(payload) < batchHeaderBytes+2+SyncMarkerBytes {
		return size, marker, false
	}

	data := payload[batchHeaderBytes:]
	if data[0] != batchKindLogData || int(data[1]) != SyncMarkerBytes ||
		string(data[2:2+len(syncMarkerMagic)]) != syncMarkerMagic {
		return size, marker, false
	}

	data = data[2+len(syncMarkerMagic):]
	return size, WALSyncMarker{binary.LittleEndian.Uint32(data), binary.LittleEndian.Uint64(data[4:])}, true
}

// walScanResult holds the results of scanning the WAL files, by file number: how many bytes of each
// file are valid, and how many are known to have been fsynced.
type walScanResult struct {
	fileNames   map[uint32]string
	validBytes  map[uint32]uint64
	syncedBytes map[uint32]uint64
}

// scanFile reads one WAL file and records the results in s.
func (s *walScanResult) scanFile(fileNumber uint32, name string, r io.Reader) error {
	s.fileNames[fileNumber] = name
	buf := make([]byte, walBlockBytes)
	intact := true
	for base := uint64(0); ; base += walBlockBytes {
		n, err := io.ReadFull(r, buf)
		valid, closed := s.scanBlock(buf[:n], fileNumber)
		if intact {
			s.validBytes[fileNumber] = base + uint64(valid)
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

// scanBlock records the walSyncMarkers in one WAL block. It returns the length of the block's valid
// prefix, and whether the block ends a cleanly closed file. After an invalid chunk it tries every
// byte offset, because that chunk's length may be corrupt.
func (s *walScanResult) scanBlock(b []byte, fileNumber uint32) (validBytes int, closed bool) {
	intact := true
	for at := 0; at < len(b); {
		size, marker, hasMarker := parseWALChunk(b[at:], fileNumber)
		if hasMarker {
			s.syncedBytes[marker.FileNumber] = max(s.syncedBytes[marker.FileNumber], marker.SyncedBytes)
		}

		switch {
		case size > 0:
			at += size
		case intact && isWALTrailer(b[at:], fileNumber):
			return at + walHeaderBytes, true
		case intact && isWALPadding(b[at:]):
			at = len(b)
		default:
			intact = false
			at++
		}

		if intact {
			validBytes = at
		}
	}
	return validBytes, false
}

// isWALTrailer reports whether b starts with the chunk that ends a closed WAL file: an empty chunk
// with the next file's number and no checksum.
func isWALTrailer(b []byte, fileNumber uint32) bool {
	return len(b) >= walHeaderBytes && binary.LittleEndian.Uint32(b) == 0 && binary.LittleEndian.Uint16(b[4:]) == 0 &&
		b[6] == walTypeFull && binary.LittleEndian.Uint32(b[7:]) == fileNumber+1
}

// isWALPadding reports whether b is the zero padding at the end of a block, too short to hold a
// chunk.
func isWALPadding(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return len(b) < walSyncHeaderBytes
}

// CheckWAL returns ErrDamaged if any WAL file in dir has invalid data in a part that is known to
// have been fsynced. The directory must be locked. A missing directory counts as empty.
func CheckWAL(dir string, fsys vfs.FS) error {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	s := &walScanResult{map[uint32]string{}, map[uint32]uint64{}, map[uint32]uint64{}}
	for _, name := range names {
		number, ok := ParseWALNumber(name)
		if !ok {
			continue
		}

		f, err := fsys.Open(fsys.PathJoin(dir, name), vfs.SequentialReadsOption)
		if err != nil {
			return err
		}
		if err := errors.Join(s.scanFile(number, name, f), f.Close()); err != nil {
			return err
		}
	}

	return s.checkSyncedDataIsValid()
}

func (s *walScanResult) checkSyncedDataIsValid() error {
	var faults []error
	for log, name := range s.fileNames {
		if s.syncedBytes[log] > s.validBytes[log] {
			faults = append(faults, fmt.Errorf("%w: the key-value database's write-ahead log file %s was fsynced up "+
				"to byte %d, but is valid only up to byte %d",
				store.ErrDamaged, name, s.syncedBytes[log], s.validBytes[log]))
		}
	}
	return errors.Join(faults...)
}

// ParseWALNumber returns the number in the name of a WAL file.
func ParseWALNumber(name string) (uint32, bool) {
	number, ok := strings.CutSuffix(name, ".log")
	n, err := strconv.ParseUint(number, 10, 64)
	return uint32(n), ok && err == nil
}
