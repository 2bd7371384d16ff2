package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"
)

// Pebble's manifest has the blocks of a WAL file, but its chunks have only a CRC, a length and a type.
const (
	manifestHeaderBytes = 7
	manifestTypeFull    = 1
	manifestTypeFirst   = 2
	manifestTypeLast    = 4
)

// checkManifest returns ErrDamaged if the current manifest in dir is corrupt. Pebble would take the
// corrupt record for a torn tail, open an older state, and delete the newer tables.
func checkManifest(dir string, fsys vfs.FS) error {
	name, err := atomicfs.ReadMarker(fsys, dir, "manifest")
	if err != nil || name == "" {
		return err
	}

	f, err := fsys.Open(fsys.PathJoin(dir, name))
	if err != nil {
		return err
	}

	data, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if at, isCorrupt := findManifestCorruption(data); isCorrupt {
		return fmt.Errorf("%w: %s is corrupt at byte %d", ErrDamaged, name, at)
	}
	return nil
}

// findManifestCorruption returns the end of a manifest's valid prefix, and whether the rest cannot be a
// torn tail. Pebble fsyncs the first record before it uses the file, and each further one before the
// next. In the last record, only a single flipped bit can be told from a torn write.
func findManifestCorruption(data []byte) (at int, isCorrupt bool) {
	restOfBlock := func(at int) []byte { return data[at:min(len(data), at-at%walBlockBytes+walBlockBytes)] }

	hasRecord := false
	for at < len(data) {
		b := restOfBlock(at)
		size, kind := parseManifestChunk(b)
		if len(b) < manifestHeaderBytes {
			size = len(b) // padding
		}
		if size == 0 {
			break
		}
		hasRecord = hasRecord || kind == manifestTypeFull || kind == manifestTypeLast
		at += size
	}

	for next := at + 1; next < len(data); next++ {
		if _, kind := parseManifestChunk(restOfBlock(next)); kind == manifestTypeFull || kind == manifestTypeFirst {
			return at, true
		}
	}
	return at, !hasRecord || hasOneFlippedBit(restOfBlock(at))
}

// parseManifestChunk returns the length and type of the chunk at the start of b, or zeros if it is invalid.
func parseManifestChunk(b []byte) (size int, kind byte) {
	if len(b) < manifestHeaderBytes || b[6] < manifestTypeFull || b[6] > manifestTypeLast {
		return 0, 0
	}

	size = manifestHeaderBytes + int(binary.LittleEndian.Uint16(b[4:]))
	if size > len(b) || walChecksum(b[6:size]) != binary.LittleEndian.Uint32(b) {
		return 0, 0
	}
	return size, b[6]
}

// hasOneFlippedBit reports whether flipping one bit makes the chunk at the start of b valid.
func hasOneFlippedBit(b []byte) bool {
	for bit := range 8 * len(b) {
		b[bit/8] ^= 1 << (bit % 8)
		size, _ := parseManifestChunk(b)
		b[bit/8] ^= 1 << (bit % 8)
		if size > 0 {
			return true
		}
	}
	return false
}
