package disk

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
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
	synced, _, err := atomicfs.LocateMarker(f, f.PathDir(path), dircheck.SyncedManifestMarker)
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
