package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"
)

var errObjectStoreDown = errors.New("the store is away")

// inMemoryBackupLocation is an in-memory Place that behaves like an object store: it has no lock,
// and its operations can fail.
type inMemoryBackupLocation struct {
	mu                  sync.Mutex
	files               map[string][]byte
	failWhen            func(op, name string) bool // selects the operations that fail; nil means none
	failPutAfterStoring bool                       // Put stores the file but returns an error
	fileAge             func(name string) time.Duration
}

func newInMemoryBackupLocation() *inMemoryBackupLocation {
	return &inMemoryBackupLocation{files: map[string][]byte{}}
}

func (m *inMemoryBackupLocation) String() string { return "s3://memory" }

func (m *inMemoryBackupLocation) shouldFail(op, name string) bool {
	return m.failWhen != nil && m.failWhen(op, name)
}

func (m *inMemoryBackupLocation) Put(ctx context.Context, name string, content io.Reader) error {
	b, err := io.ReadAll(content)
	if err != nil {
		return err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if m.shouldFail("put", name) {
		return errObjectStoreDown
	}

	m.files[name] = b
	if m.failPutAfterStoring {
		return errObjectStoreDown
	}
	return ctx.Err()
}

func (m *inMemoryBackupLocation) Get(_ context.Context, name string) (io.ReadCloser, int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.shouldFail("get", name) {
		return nil, 0, errObjectStoreDown
	}

	b, ok := m.files[name]
	if !ok {
		return nil, 0, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(b)), int64(len(b)), nil
}

func (m *inMemoryBackupLocation) Remove(_ context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.shouldFail("remove", name) {
		return errObjectStoreDown
	}
	delete(m.files, name)
	return nil
}

func (m *inMemoryBackupLocation) List(context.Context) (all []File, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.shouldFail("list", "") {
		return nil, errObjectStoreDown
	}

	for _, name := range slices.Sorted(maps.Keys(m.files)) {
		modified := time.Now()
		if m.fileAge != nil {
			modified = modified.Add(-m.fileAge(name))
		}
		all = append(all, File{Name: name, Modified: modified, Bytes: int64(len(m.files[name]))})
	}

	return all, nil
}

func (m *inMemoryBackupLocation) cloneFiles() map[string][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.files)
}
