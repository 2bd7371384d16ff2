package dircheck

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// Dirs locates a store.
type Dirs struct {
	FS         vfs.FS
	Dir        string // the index, and the markers
	JournalDir string // empty for a store that is only Pebble
}

// Facts holds everything that Validate needs to know about a store's files.
type Facts struct {
	// IsJournaled is true if the index is opened for a journal.
	IsJournaled bool

	hasJournalDir bool
	// manifestMarkerPath is the path of the manifest's markers without their values, for a message.
	manifestMarkerPath string
	indexFiles         []string
	segmentFiles       []string
	openHistory        []byte // nil if it is missing or corrupt
	// continuesAfterRecovery is true if a segment has frames after the end that a recovery has recorded.
	continuesAfterRecovery bool

	// manifestName and syncedManifest are the values of the manifest's two markers.
	manifestName, syncedManifest string
	manifest                     []byte
	hasManifest                  bool
}

// Read collects the facts for Validate. It must run before the index is opened, which deletes the files
// that its state does not use.
func Read(o Dirs) (f Facts, err error) {
	f.hasJournalDir = o.JournalDir != ""
	f.manifestMarkerPath = o.FS.PathJoin(o.Dir, ManifestMarkerPrefix)
	if f.indexFiles, err = o.FS.List(o.Dir); err != nil {
		return f, err
	}
	if f.openHistory, err = readOpenHistory(o); err != nil {
		return f, err
	}
	if err := f.readJournal(o); err != nil {
		return f, err
	}
	err = f.readManifest(o)
	return f, err
}

func (f *Facts) readJournal(o Dirs) error {
	if !f.hasJournalDir {
		return nil
	}

	names, err := o.FS.List(o.JournalDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f.segmentFiles = slices.DeleteFunc(slices.DeleteFunc(names, portable.IsFinderFile), journal.IsSpareFileName)

	for _, end := range fileNumbers(f.indexFiles, recoveredEndMarkerPrefix) {
		continues, err := segmentContinuesAt(o, journal.Position(end))
		if err != nil {
			return err
		}
		f.continuesAfterRecovery = f.continuesAfterRecovery || continues
	}
	return nil
}

// readManifest reads the markers in the reverse order of their updates, because the caller may hold no lock.
func (f *Facts) readManifest(o Dirs) (err error) {
	var syncedErr error
	f.syncedManifest, syncedErr = atomicfs.ReadMarker(o.FS, o.Dir, SyncedManifestMarker)
	f.manifestName, err = atomicfs.ReadMarker(o.FS, o.Dir, currentManifestMarker)
	if err := errors.Join(syncedErr, err); err != nil || f.manifestName == "" {
		return err
	}

	f.manifest, err = readFile(o.FS, o.FS.PathJoin(o.Dir, f.manifestName))
	f.hasManifest = err == nil
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// LegacyManifest returns the manifest if a release before 0.5.0 has written it. Validate must have accepted f.
func (f *Facts) LegacyManifest() (manifest []byte, isLegacy bool) {
	syncedBytes, err := f.syncedManifestBytes()
	return f.manifest, err == nil && f.manifestName != "" && syncedBytes == 0
}
