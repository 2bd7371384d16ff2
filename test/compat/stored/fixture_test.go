package stored

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The names in a fixture's archive, besides the data directories node1 to node3.
const (
	manifestFile = "fixture.json"
	backupDir    = "backup"
	remoteDir    = "remote"
)

const (
	nodeCount = 3
	// remoteLocation is the location of tiered storage that the fixtures' metadata holds. It is an
	// absolute path that does not depend on where a fixture was written.
	remoteLocation = "/proc/self/cwd/" + remoteDir
	queueName      = "mailer"
	schemasTopic   = "_schemas"
)

// fixture is the manifest of a release's archive.
type fixture struct {
	ClusterVersion raftcore.Version
	KilledAt       time.Time
	Addrs          map[raftcore.NodeID]nodeAddrs
	// Data is what the data directories hold. Backup is the earlier state that the backup holds.
	Data, Backup contents

	dir string // where the archive is extracted
}

type nodeAddrs struct{ Client, Peer, HTTP, Kafka string }

// contents lists what was written to a cluster. The fields of features that a release lacks are empty.
type contents struct {
	Topics        map[string]*topic
	DeletedTopics map[string]*topic
	// Offsets holds each consumer group's committed offset in partition 0 of the topic "plain".
	Offsets map[string]int64
	// Sequences holds each idempotent producer's last sequence number in the topic "compressed".
	Sequences        map[int64]int32
	OpenTransactions []string
	Users            map[string]user
	ACLs             []string // in the format of describeACL
	ClientQuotas     map[string]float64
	Defaults         map[string]string
	Schemas          map[int]string
	Queue            *queue
}

type topic struct {
	Settings   map[string]string
	Compacting bool
	// Partitions holds the records that a read-committed consumer receives.
	Partitions [][]record
	// Uncommitted holds the records of aborted and open transactions in partition 0.
	Uncommitted []record
	// Unacknowledged is the value of a record that each partition may have after the others.
	Unacknowledged string
}

type record struct {
	Offset    int64
	Key       string `json:",omitempty"`
	Value     string `json:",omitempty"`
	Tombstone bool   `json:",omitempty"`
	Headers   string `json:",omitempty"`
	// TimestampMillis is 0 if the producer did not report the timestamp.
	TimestampMillis int64 `json:",omitempty"`
}

type user struct {
	Password         string
	Groups           []string
	AppendBytesQuota uint64
}

type queue struct{ Waiting, Dead int64 }

func archivePath(v raftcore.Version) string { return fmt.Sprintf("testdata/v%d.tar.zst", v) }

func (f *fixture) dataDir(id raftcore.NodeID) string {
	return filepath.Join(f.dir, fmt.Sprint("node", id))
}

// extractFixture extracts a release's archive into a temporary directory.
func extractFixture(t *testing.T, v raftcore.Version) *fixture {
	t.Helper()
	compressed, err := os.ReadFile(archivePath(v))
	testkit.Must(t, err)
	decoder, err := zstd.NewReader(bytes.NewReader(compressed), zstd.WithDecoderConcurrency(1))
	testkit.Must(t, err)
	defer decoder.Close()

	f := &fixture{dir: t.TempDir()}
	archive := tar.NewReader(decoder)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		testkit.Must(t, err)

		path := filepath.Join(f.dir, header.Name)
		if header.Typeflag == tar.TypeDir {
			testkit.Must(t, os.Mkdir(path, 0o700))
		} else {
			testkit.Must(t, writeSparseFile(path, archive, header.Size))
		}
	}

	manifest, err := os.ReadFile(filepath.Join(f.dir, manifestFile))
	testkit.Must(t, err)
	testkit.Must(t, json.Unmarshal(manifest, f))
	return f
}

// writeSparseFile skips blocks of zeros, which make up most of a preallocated journal segment.
func writeSparseFile(path string, from io.Reader, size int64) (err error) {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	const blockBytes = 64 << 10
	buffer, zeros := make([]byte, blockBytes), make([]byte, blockBytes)
	for offset := int64(0); offset < size; offset += blockBytes {
		block := buffer[:min(blockBytes, size-offset)]
		if _, err := io.ReadFull(from, block); err != nil {
			return err
		}
		if bytes.Equal(block, zeros[:len(block)]) {
			continue
		}
		if _, err := file.WriteAt(block, offset); err != nil {
			return err
		}
	}
	return file.Truncate(size)
}

// archiveDir returns the compressed archive of dir, without owners and times. It omits the nodes'
// logs and their reserve files, which hold no data. It replaces the path of dir in the nodes'
// saved settings, and fails if any other file contains that path.
func archiveDir(t *testing.T, dir string) []byte {
	var compressed bytes.Buffer
	encoder, err := zstd.NewWriter(&compressed, zstd.WithEncoderLevel(zstd.SpeedBetterCompression))
	testkit.Must(t, err)
	archive := tar.NewWriter(encoder)

	files := os.DirFS(dir)
	testkit.Must(t, fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." || entry.Name() == "reserve" || filepath.Dir(name) == "." &&
			filepath.Ext(name) == ".log" {
			return err
		}
		if entry.IsDir() {
			return archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o700})
		}

		data, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		if entry.Name() == "last-start.json" {
			data = bytes.ReplaceAll(data, []byte(dir), []byte("/var/lib/multiraftd"))
		}
		if bytes.Contains(data, []byte(dir)) {
			return fmt.Errorf("file %s contains the local path %s", name, dir)
		}

		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))}); err != nil {
			return err
		}
		_, err = archive.Write(data)
		return err
	}))

	testkit.Must(t, errors.Join(archive.Close(), encoder.Close()))
	return compressed.Bytes()
}
