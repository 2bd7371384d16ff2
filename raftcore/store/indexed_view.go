package store

import "github.com/multiraftd/multiraftd/raftcore/store/diskbudget"

// Viewer is the read-only part of a KV.
type Viewer interface {
	View() (View, error)
}

// IndexedView is a View that keeps large values outside its index of keys.
type IndexedView interface {
	// ScanSizes is like a forward Scan, but passes each value's length without reading the value.
	ScanSizes(lo, hi []byte, f func(key []byte, valueBytes int) bool) error
	// MeasureRange returns the size of the keys in [lo, hi) and their values. It stops once it has
	// read scanBytesMax of the index.
	MeasureRange(lo, hi []byte, scanBytesMax int) (StoredSize, error)
	// ReadPart fills dst with unverified bytes of key's value, starting bytesBeforeEnd before its end.
	// It returns false if the value is in the index, or on any error.
	ReadPart(dst, key []byte, bytesBeforeEnd int) bool
	// NewEntryLoader returns a loader for the Raft log whose keys have the prefix. See NewEntryReader.
	NewEntryLoader(prefix []byte, memory Allocator) EntryLoader
	// Unpin takes a step toward a view that can read only the keys with the prefix, and keeps no other
	// data on disk. It returns the view to read and close from now on, even on error. Every call must
	// pass the same prefix.
	Unpin(prefix []byte) (View, error)
	// SetDiskPriority makes uncached reads wait for the node's disk budget, and read ahead after a miss.
	SetDiskPriority(p diskbudget.Priority)
}

// BackgroundView returns a view whose uncached journal reads wait for the node's disk budget, and
// whose forward scans read ahead. Do not read from it in a replica's actor, or under a lock that
// writes need.
func BackgroundView(kv Viewer, p diskbudget.Priority) (View, error) {
	v, err := kv.View()
	if indexed, ok := v.(IndexedView); ok && err == nil {
		indexed.SetDiskPriority(p)
	}
	return v, err
}

// scanSizes is IndexedView.ScanSizes for any view.
func scanSizes(v View, lo, hi []byte, f func(key []byte, valueBytes int) bool) error {
	if indexed, ok := v.(IndexedView); ok {
		return indexed.ScanSizes(lo, hi, f)
	}
	return v.Scan(lo, hi, false, func(key, value []byte) bool { return f(key, len(value)) })
}
