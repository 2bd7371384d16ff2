package journal

import (
	"bytes"
	"fmt"
	"io"
	"sync"
)

// Memory is an FS in memory that forgets as a disk does: Crash keeps of what was not synced whatever it is told. It depends on
// nothing but the calls made, so that a simulated run can be repeated.
type Memory struct {
	mu     sync.Mutex
	files  map[string]*memoryFile
	synced map[string]*memoryFile // the names that are durable
	writes uint64
	fault  error
}

// NewMemory returns an empty directory.
func NewMemory() *Memory {
	return &Memory{files: map[string]*memoryFile{}, synced: map[string]*memoryFile{}}
}

type memoryFile struct {
	dir      *Memory
	data     []byte
	synced   []byte
	unsynced []memoryWrite
}

type memoryWrite struct {
	number uint64
	at     int64
	data   []byte
}

// Writes returns how many writes there have been. They have the numbers from 1 on.
func (m *Memory) Writes() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.writes
}

// Fail makes all writes and syncs fail from now on; nil ends that.
func (m *Memory) Fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fault = err
}

// Crash returns what a power loss leaves. keep is told of each write that was not synced, file by file, and says how many of its bytes
// have reached the disk.
func (m *Memory) Crash(keep func(write uint64, bytes int) int) *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	after := NewMemory()
	after.writes = m.writes
	for id := uint32(1); len(after.files) < len(m.synced); id++ { // in order: keep may draw
		f := m.synced[Name(id)]
		if f == nil {
			continue
		}
		kept := &memoryFile{dir: after, synced: bytes.Clone(f.synced)}
		for _, w := range f.unsynced {
			kept.synced = overwrite(kept.synced, w.data[:keep(w.number, len(w.data))], w.at)
		}
		kept.data = bytes.Clone(kept.synced)
		after.files[Name(id)], after.synced[Name(id)] = kept, kept
	}
	return after
}

// Flip changes a bit of a file.
func (m *Memory) Flip(name string, at int64, bit uint8) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	f := m.files[name]
	if f == nil || at >= int64(len(f.data)) {
		return fmt.Errorf("cannot simulate corruption: file %s is missing or has no byte at position %d", name, at)
	}
	f.data[at] ^= 1 << bit
	if at < int64(len(f.synced)) {
		f.synced[at] ^= 1 << bit
	}
	return nil
}

// Open is part of FS.
func (m *Memory) Open(name string) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files[name] == nil {
		m.files[name] = &memoryFile{dir: m}
	}
	return m.files[name], m.fault
}

// List is part of FS.
func (m *Memory) List() (map[string]int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := make(map[string]int64, len(m.files))
	for name, f := range m.files { // into a map: there is no order
		list[name] = int64(len(f.data))
	}
	return list, nil
}

// Remove is part of FS. Before SyncDir a crash brings the file back.
func (m *Memory) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, name)
	return m.fault
}

// SyncDir is part of FS.
func (m *Memory) SyncDir() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fault != nil {
		return m.fault
	}
	clear(m.synced)
	for name, f := range m.files { // into a map: there is no order
		m.synced[name] = f
	}
	return nil
}

func overwrite(data, part []byte, at int64) []byte {
	if need := int(at) + len(part) - len(data); need > 0 {
		data = append(data, make([]byte, need)...)
	}
	copy(data[at:], part)
	return data
}

func (f *memoryFile) ReadAt(p []byte, at int64) (int, error) {
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	if at >= int64(len(f.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.data[at:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memoryFile) WriteParts(parts [][]byte, at int64) error {
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	if f.dir.fault != nil {
		return f.dir.fault
	}
	f.dir.writes++
	w := memoryWrite{f.dir.writes, at, bytes.Join(parts, nil)}
	f.data = overwrite(f.data, w.data, at)
	f.unsynced = append(f.unsynced, w)
	return nil
}

func (f *memoryFile) Sync() error {
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	if f.dir.fault != nil {
		return f.dir.fault
	}
	for _, w := range f.unsynced {
		f.synced = overwrite(f.synced, w.data, w.at)
	}
	f.unsynced = nil
	return nil
}

func (f *memoryFile) Close() error { return nil }
