package dircheck

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func readFile(fsys vfs.FS, path string) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}

	data, err := io.ReadAll(f)
	return data, errors.Join(err, f.Close())
}

// readChecksummedFile is for files on which no data depends. It returns nil if the file is missing or corrupt.
func readChecksummedFile(fsys vfs.FS, path string) ([]byte, error) {
	data, err := readFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return removeChecksum(data), err
}

// addChecksum returns a copy of content that ends with its CRC-32C.
func addChecksum(content []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(content), crc32.Checksum(content, walCRCTable))
}

// removeChecksum returns nil if the checksum does not match.
func removeChecksum(data []byte) []byte {
	n := len(data) - crc32.Size
	if n < 0 || crc32.Checksum(data[:n], walCRCTable) != binary.BigEndian.Uint32(data[n:]) {
		return nil
	}
	return data[:n]
}

func replaceFileDurably(fsys vfs.FS, dir, name string, data []byte) error {
	path := fsys.PathJoin(dir, name)
	f, err := fsys.Create(path+".new", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}

	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := fsys.Rename(path+".new", path); err != nil {
		return err
	}
	return SyncDir(fsys, dir)
}

// createMarker creates an empty file whose name is prefix and value. Unlike Pebble's markers, it needs
// no fsync, and listMarkers also returns those that a copy has left behind.
func createMarker(fsys vfs.FS, dir, prefix, value string) error {
	f, err := fsys.Create(fsys.PathJoin(dir, prefix+value), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return f.Close()
}

func listMarkers(fsys vfs.FS, dir, prefix string) ([]string, error) {
	names, err := fsys.List(dir)
	return markerValues(names, prefix), err
}

func markerValues(names []string, prefix string) (values []string) {
	for _, name := range names {
		if value, ok := strings.CutPrefix(name, prefix); ok {
			values = append(values, value)
		}
	}
	return values
}

// fileNumbers returns the numbers of the files whose name is prefix and a decimal number.
func fileNumbers(names []string, prefix string) (numbers []uint64) {
	for _, value := range markerValues(names, prefix) {
		if n, err := strconv.ParseUint(value, 10, 64); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func removeMarkers(fsys vfs.FS, dir, prefix string) error {
	values, err := listMarkers(fsys, dir, prefix)
	for _, value := range values {
		err = errors.Join(err, fsys.Remove(fsys.PathJoin(dir, prefix+value)))
	}
	return err
}

// SyncDir fsyncs a directory.
func SyncDir(fsys vfs.FS, name string) error {
	d, err := fsys.OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
