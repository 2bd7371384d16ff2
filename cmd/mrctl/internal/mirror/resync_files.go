package mirror

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/internal/recordtext"
	"github.com/multiraftd/multiraftd/mirror"
)

// recordFile holds the saved records. It is created with the first one, and never replaces a file.
type recordFile struct {
	path   string
	exists bool
	file   *os.File // nil unless the file is open
	buffer *bufio.Writer
}

func (f *recordFile) choosePath(topic string) (err error) {
	if f.path == "" {
		f.path = filepath.Base(topic) + time.Now().UTC().Format("-20060102T150405Z") + ".jsonl"
	}

	f.path, err = cliutil.ExpandHome(f.path)
	if _, statErr := os.Lstat(f.path); err == nil && statErr == nil {
		return fmt.Errorf("%s already exists, and may hold the records of an earlier attempt; choose another name",
			f.path)
	}
	return err
}

func (f *recordFile) write(partition uint32, record *client.Record) (err error) {
	if !f.exists {
		f.file, err = os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return fmt.Errorf("%w; choose a file with --save", err)
		}
		f.exists, f.buffer = true, bufio.NewWriter(f.file)
	}
	return recordtext.WriteJSON(f.buffer, partition, record)
}

// close makes the file and its name durable.
func (f *recordFile) close() error {
	if f.file == nil {
		return nil
	}

	err := errors.Join(f.buffer.Flush(), f.file.Sync(), f.file.Close())
	f.file = nil
	if err != nil {
		return err
	}
	return portable.SyncDir(filepath.Dir(f.path))
}

func (f *recordFile) remove() (err error) {
	if f.file != nil {
		err = f.file.Close()
	}
	if f.exists {
		err = errors.Join(err, os.Remove(f.path))
	}
	return err
}

// pendingFile is the path of a file that implements mirror.PendingStore.
type pendingFile string

// newPendingFile chooses a name that a second attempt finds, although its --save has another name.
func newPendingFile(topic, savePath string) pendingFile {
	return pendingFile(filepath.Join(filepath.Dir(savePath), filepath.Base(topic)+".resync"))
}

func (f pendingFile) Load() (*mirror.PendingOffsets, error) {
	data, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	pending := &mirror.PendingOffsets{}
	if err := json.Unmarshal(data, pending); err != nil {
		return nil, fmt.Errorf("%s is not the file of an interrupted resync, so move it away: %w", f, err)
	}
	return pending, nil
}

func (f pendingFile) Store(pending *mirror.PendingOffsets) error {
	file, err := os.CreateTemp(filepath.Dir(string(f)), ".resync")
	if err != nil {
		return fmt.Errorf("%w; choose a writable directory with --save", err)
	}

	err = errors.Join(json.NewEncoder(file).Encode(pending), file.Sync(), file.Close())
	if err == nil {
		err = os.Rename(file.Name(), string(f))
	}
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return portable.SyncDir(filepath.Dir(string(f)))
}

func (f pendingFile) Clear() error {
	if err := os.Remove(string(f)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
