package dircheck

import "encoding/binary"

// Pebble's manifest has the blocks of a WAL file, but its chunks have only a CRC, a length and a type.
const (
	manifestHeaderBytes = 7
	manifestTypeFull    = 1
	manifestTypeFirst   = 2
	manifestTypeLast    = 4
)

// A marker is an empty file whose name holds a value.
const (
	// currentManifestMarker is written by Pebble. Its value is the name of the manifest.
	currentManifestMarker = "manifest"
	// ManifestMarkerPrefix starts the name of that marker.
	ManifestMarkerPrefix = "marker." + currentManifestMarker + "."
	// SyncedManifestMarker has the value NAME.BYTES: a manifest, and how much of it is fsynced. Releases
	// before 0.5.0 ignore it. They cannot make it wrong, because Pebble never reopens a manifest for writing.
	SyncedManifestMarker = "synced"
)

// findManifestCorruption returns the end of a manifest's valid prefix, and whether the rest cannot be a
// torn tail. Pebble fsyncs the first record before it uses the file, and each further one before the
// next. syncedBytes is 0 if unknown. Then only a single flipped bit counts as damage to the last record.
func findManifestCorruption(data []byte, syncedBytes int) (at int, isCorrupt bool) {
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

	if syncedBytes > 0 {
		return at, at < syncedBytes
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
