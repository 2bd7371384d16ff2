package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture bundles a test with an in-memory cluster and a client for it.
type fixture struct {
	*testing.T
	cluster *clienttest.Cluster
	client  *client.Client
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	addrs := []string{testkit.ReserveAddr(t), testkit.ReserveAddr(t), testkit.ReserveAddr(t)}
	cluster, err := clienttest.StartOn(testkit.NetworkOf(t).Listen, clienttest.DefaultClusterID, addrs...)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(cluster.Close)
	r := &fixture{T: t, cluster: cluster}
	r.openNewClient()
	return r
}

// openNewClient replaces the fixture's client with a new one.
func (r *fixture) openNewClient(options ...grpc.DialOption) {
	r.Helper()
	dialer := grpc.WithContextDialer(testkit.NetworkOf(r.T).Dial)
	c, err := client.Open(client.Config{Addrs: r.cluster.Addrs(), DialOptions: append(options, dialer)})
	r.must(err)
	r.client = c
	r.Cleanup(func() { r.must(c.Close()) })
}

func (r *fixture) ctx() context.Context {
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	r.Cleanup(cancel)
	return ctx
}

func (r *fixture) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// variedRecords returns n records with nil, empty and binary keys and values, with headers, and
// with unusual timestamps.
func variedRecords(n, seed int) (rs []client.Record) {
	for i := range n {
		x := seed + i
		rs = append(rs, []client.Record{
			{Value: fmt.Appendf(nil, "value %d", x), TimestampMillis: int64(1_700_000_000_000 + x)},
			{Key: []byte{}, Value: []byte{}, TimestampMillis: 0},
			{Key: fmt.Appendf(nil, "key %d", x), TimestampMillis: -5},
			{
				Key:             []byte{0, 0xff, byte(x)},
				Value:           []byte("\x00\n"),
				TimestampMillis: 1 << 60,
				Headers: []client.Header{
					{Key: "h", Value: nil},
					{Key: "", Value: []byte{}},
					{Key: "h", Value: []byte("x")},
				},
			},
			{Value: []byte(strings.Repeat("long ", x%1000)), TimestampMillis: int64(x)},
		}[x%5])
	}
	return rs
}

// appendBatches appends one batch to a partition for each of the given record counts.
func (r *fixture) appendBatches(topic string, partition int, recordCounts ...int) {
	r.Helper()
	p, err := r.client.NewProducer(r.ctx(), topic, client.ProducerConfig{})
	r.must(err)
	for i, n := range recordCounts {
		b, err := recordbatch.Encode(nil, recordbatch.None, variedRecords(n, 100*i))
		r.must(err)
		_, err = p.AppendBatch(r.ctx(), partition, b)
		r.must(err)
	}
	r.must(p.Close(r.ctx()))
}

// newFixtureWithRecords returns a fixture with two topics: "a" with three partitions, one of them
// empty, and "b" with one partition.
func newFixtureWithRecords(t *testing.T) *fixture {
	r := newFixture(t)
	r.cluster.CreateTopic("a", 3)
	r.cluster.CreateTopic("b", 1)
	r.appendBatches("a", 0, 1, 1, 1, 7, 1, 300, 2)
	r.appendBatches("a", 2, 40)
	r.appendBatches("b", 0, 5, 5, 5)
	return r
}

func (r *fixture) mustBackUp(dir string, topics ...string) *Result {
	r.Helper()
	res, err := Backup(r.ctx(), r.client, Options{Dir: dir, Topics: topics, Timeout: 10 * time.Second})
	r.must(err)
	return res
}

func (r *fixture) backupIncremental(dir string) (*Result, error) {
	r.Helper()
	return Backup(r.ctx(), r.client, Options{Dir: dir, Incremental: true, Timeout: 10 * time.Second})
}

func (r *fixture) mustRestore(dir string) []Restored {
	r.Helper()
	restored, err := Restore(r.ctx(), r.client, RestoreOptions{Dir: dir, Timeout: 10 * time.Second})
	r.must(err)
	return restored
}

// mustVerify fails the test unless the backup in dir is intact, and returns its manifest.
func mustVerify(t *testing.T, dir string) *Manifest {
	t.Helper()
	m, problems, err := Verify(t.Context(), dir, nil)
	if err != nil || len(problems) > 0 {
		t.Fatalf("Verify() = %v, %v, want no problems", problems, err)
	}
	return m
}

func (r *fixture) storedRecords(topic string, partition int) []recordbatch.Record {
	r.Helper()
	rs, err := r.cluster.Records(topic, partition)
	r.must(err)
	return rs
}

// wantSameRecords checks that a partition of topic has the same records and offsets as the same
// partition of sourceTopic in the source cluster.
func (r *fixture) wantSameRecords(topic string, partition int, source *fixture, sourceTopic string) {
	r.Helper()
	got := r.storedRecords(topic, partition)
	want := source.storedRecords(sourceTopic, partition)
	if len(want) == 0 && len(got) == 0 {
		return
	}

	if !reflect.DeepEqual(got, want) {
		for i := range min(len(got), len(want)) {
			if !reflect.DeepEqual(got[i], want[i]) {
				r.Fatalf("%s/%d: record %d is %+v, want %+v", topic, partition, i, got[i], want[i])
			}
		}
		r.Fatalf("%s/%d has %d records, want %d", topic, partition, len(got), len(want))
	}
}

func wantError(t *testing.T, err, want error, wantText ...string) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}

	for _, s := range wantText {
		if !strings.Contains(err.Error(), s) {
			t.Errorf("error does not contain %q: %v", s, err)
		}
	}
}

// newBackupDir returns the path of a directory that does not exist yet.
func newBackupDir(t *testing.T) string { return filepath.Join(t.TempDir(), "backup") }

func wantNotExist(t *testing.T, path string) {
	t.Helper()
	if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Lstat(%q) = %v, want os.ErrNotExist", path, err)
	}
}

// readAllFiles returns the contents of all files below dir, by path.
func readAllFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		files[strings.TrimPrefix(path, dir)] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// encode sets m.Checksum and returns the contents of a manifest file below format version 9.
func (m *Manifest) encode() ([]byte, error) { return encodeWithChecksum(m, &m.Checksum) }

// convertToSingleFile rewrites the backup at p in the lowest format version that can hold it, as
// releases up to 0.6.0 wrote it. It returns the new manifest.
func convertToSingleFile(t testing.TB, p Place) *Manifest {
	t.Helper()
	ctx := context.Background()
	m, err := LoadFrom(ctx, p)
	testkit.Must(t, err)

	for name := range m.listedFiles() { // the order does not matter
		if stateNamePattern.MatchString(name) {
			testkit.Must(t, p.Remove(ctx, name))
		}
	}

	m.Unused = slices.DeleteFunc(m.Unused, func(u Unused) bool { return stateNamePattern.MatchString(u.File) })
	for i := range m.Points {
		m.Points[i].file = nil
	}
	m.Version, m.index = m.requiredFormatVersion(), fileRef{}

	content, err := m.encode()
	testkit.Must(t, err)
	testkit.Must(t, p.Put(ctx, manifestName, bytes.NewReader(content)))
	return m
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
