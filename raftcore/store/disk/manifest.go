package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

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
	manifestMarkerPrefix  = "marker." + currentManifestMarker + "."
	// syncedManifestMarker has the value NAME.BYTES: a manifest, and how much of it is fsynced. Releases
	// before 0.5.0 ignore it. They cannot make it wrong, because Pebble never reopens a manifest for writing.
	syncedManifestMarker = "synced"
)

// manifestFile wraps a manifest that Pebble writes.
type manifestFile struct {
	tableFile
	name         string
	writtenBytes int
	isCurrent    bool // currentManifestMarker names this file
	synced       *atomicfs.Marker
}

func (f *blockOnErrorFS) wrapManifest(path string, file vfs.File) (vfs.File, error) {
	synced, _, err := atomicfs.LocateMarker(f, f.PathDir(path), syncedManifestMarker)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	f.kv.newestManifest = &manifestFile{tableFile: tableFile{file, f.kv}, name: f.PathBase(path), synced: synced}
	return f.kv.newestManifest, nil
}

// handleManifestCreated runs once Pebble has fsynced a new manifest and made it the current one.
func (k *pebbleKV) handleManifestCreated(info pebble.ManifestCreateInfo) {
	if info.Err != nil {
		return // Pebble also returns the error, or calls Fatalf
	}

	k.newestManifest.isCurrent = true
	if err := k.newestManifest.recordSyncedBytes(); err != nil {
		k.failAndBlockForever("record the length of %s: %w", info.Path, err)
	}
}

// Write makes new SSTables take effect. They may point into a journal, so it fsyncs the journal first.
func (f *manifestFile) Write(p []byte) (int, error) {
	if f.kv.syncJournal != nil {
		if err := f.kv.syncJournal(); err != nil {
			f.kv.failAndBlockForever(
				"cannot fsync the Raft log files before updating the Pebble database's MANIFEST file: %w", err)
		}
	}

	n, err := f.tableFile.Write(p)
	f.writtenBytes += n
	return n, err
}

// Sync records the fsynced length before it returns, and so before any file of the older state is deleted.
func (f *manifestFile) Sync() error {
	if err := f.tableFile.Sync(); err != nil || !f.isCurrent {
		return err
	}
	return f.recordSyncedBytes()
}

func (f *manifestFile) recordSyncedBytes() error {
	if err := f.synced.Move(fmt.Sprintf("%s.%d", f.name, f.writtenBytes)); err != nil {
		return err
	}
	return f.synced.RemoveObsolete()
}

func (f *manifestFile) Close() error { return errors.Join(f.File.Close(), f.synced.Close()) }

// readManifestMarkers returns the name of the current manifest, if any, and how much of it is known to be
// fsynced. It reads the markers in the reverse order of their updates, because the caller may hold no lock.
func readManifestMarkers(dir string, fsys vfs.FS) (name string, syncedBytes int, err error) {
	value, syncedErr := atomicfs.ReadMarker(fsys, dir, syncedManifestMarker)
	name, err = atomicfs.ReadMarker(fsys, dir, currentManifestMarker)
	if err := errors.Join(syncedErr, err); err != nil || name == "" || value == "" {
		return name, 0, err
	}

	var current, synced uint64
	_, err = fmt.Sscanf(name+" "+value, "MANIFEST-%d MANIFEST-%d.%d", &current, &synced, &syncedBytes)
	switch {
	case err != nil:
		return "", 0, fmt.Errorf("%w: a file marker.* has an invalid name: %w", store.ErrDamaged, err)
	case synced > current:
		return "", 0, fmt.Errorf("%w: the file marker.manifest.* names the outdated %s; if the directory is a copy, "+
			"its files are from different times", store.ErrDamaged, name)
	case synced < current:
		return name, 0, nil
	}
	return name, syncedBytes, nil
}

// checkManifest returns ErrDamaged if the current manifest in dir is corrupt or truncated. Pebble would
// take that for a torn tail, open an older state, and delete the newer tables.
func checkManifest(dir string, fsys vfs.FS) error {
	name, syncedBytes, err := readManifestMarkers(dir, fsys)
	if err != nil || name == "" {
		return err
	}

	data, err := readFile(fsys, fsys.PathJoin(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s is missing", store.ErrDamaged, name)
	}
	if err != nil {
		return err
	}

	if at, isCorrupt := findManifestCorruption(data, syncedBytes); isCorrupt {
		return fmt.Errorf("%w: %s is corrupt or truncated at byte %d", store.ErrDamaged, name, at)
	}
	return nil
}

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
