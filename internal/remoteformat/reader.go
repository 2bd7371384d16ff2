package remoteformat

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
)

const (
	// FileBytesMax exceeds the size of a full object that ends with the largest Raft entry. It also holds
	// a catalog of 100,000 topics.
	FileBytesMax = 256 << 20
	// concurrentScansMax limits the whole objects that a Reader holds in memory.
	concurrentScansMax = 4
)

// These files have one hexadecimal number.
const (
	// ConflictName exists from the detection of a clone of the cluster until the next claim.
	ConflictName = "conflict"
	// ConflictEndName has the time of the latest claim that ended a conflict, in Unix milliseconds.
	ConflictEndName = "conflict-end"
)

// Files gives access to the files of one cluster, by the names in the package documentation.
type Files interface {
	// List calls each for every file under a prefix that ends in a slash.
	List(prefix string, each func(name string) error) error
	// Get returns a file of at most FileBytesMax. The error matches fs.ErrNotExist if there is none.
	Get(name string) ([]byte, error)
}

// ReadFile reads and closes a file of the given size, for an implementation of Files.
func ReadFile(content io.ReadCloser, size int64) ([]byte, error) {
	if size < 0 || size > FileBytesMax {
		return nil, errors.Join(fmt.Errorf("the file has %d bytes, but may have at most %d", size, FileBytesMax),
			content.Close())
	}

	data := make([]byte, size)
	_, err := io.ReadFull(content, data)
	return data, errors.Join(err, content.Close())
}

// Damage is a reason why some records of a partition cannot be restored.
type Damage struct {
	File       string
	Start, End int64 // the affected offsets
	Problem    string
}

func (d *Damage) Error() string {
	return fmt.Sprintf("%s: %s (offsets %d to %d)", d.File, d.Problem, d.Start, d.End-1)
}

// Reader finds the objects that hold the records of partitions. It is safe for concurrent use.
type Reader struct {
	files    Files
	recovery uint64
	scans    chan struct{} // one element per object in memory

	hasConflict       bool
	conflictEndMillis int64
}

// NewReader returns a Reader for a cluster with the given recovery number.
func NewReader(files Files, recovery uint64) (*Reader, error) {
	r := &Reader{files: files, recovery: recovery, scans: make(chan struct{}, concurrentScansMax)}
	_, err := files.Get(ConflictName)
	if r.hasConflict = err == nil; err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", ConflictName, err)
	}

	text, err := files.Get(ConflictEndName)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", ConflictEndName, err)
	}

	// Without the time, no unlisted object is known to be the cluster's own.
	r.conflictEndMillis, err = strconv.ParseInt(strings.TrimSpace(string(text)), 16, 64)
	r.hasConflict = r.hasConflict || err != nil
	return r, nil
}

// Partition describes the restorable offsets [Start, End) of a partition.
type Partition struct {
	Start, End int64
	Extents    []Extent // in offset order
	// Damage is empty unless Extents lacks records. Damage inside a listed object shows only when a
	// Cursor reads that object.
	Damage []*Damage
	// Notes describes the objects that are left out because the partition may never have had their records.
	Notes []string
}

// Extent is an object that supplies the offsets from From to its end.
type Extent struct {
	File string
	ObjectName
	From int64
	// Sections is empty for a damaged object that no index lists, which only Cursor.Salvage can read.
	Sections []Section
}

// ReadPartition reads a partition's index files, and the objects that they do not list.
func (r *Reader) ReadPartition(topicID uint64, partition int) (*Partition, error) {
	l := &partitionLoader{Reader: r, prefix: PartitionPrefix(topicID, partition), byName: map[ObjectName]*candidate{}}
	if err := l.load(); err != nil {
		return nil, err
	}
	return &l.Partition, nil
}
