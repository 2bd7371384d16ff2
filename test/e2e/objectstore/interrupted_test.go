package objectstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/internal/objstore"
	"github.com/multiraftd/multiraftd/internal/objstore/s3"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	stormPartitions = 3
	stormTimeout    = time.Minute
)

func TestStoreInMemory(t *testing.T) {
	testkit.Integration(t)
	for _, needsBareETag := range []bool{false, true} {
		t.Run(fmt.Sprint("needsBareETag=", needsBareETag), func(t *testing.T) {
			testStore(t, startMemoryStore(t, needsBareETag), testkit.QuickOrLong(15, 100), true)
		})
	}
}

func TestStoreCeph(t *testing.T) { testStore(t, startCeph(t), 100, true) }

// MinIO lists the uploads of only one key at a time, and removes old ones by itself.
func TestStoreMinIO(t *testing.T) { testStore(t, startMinIO(t), 100, false) }

func testStore(t *testing.T, endpoint string, runs int, listsUploads bool) {
	unit := minio.DefaultRetryUnit
	minio.DefaultRetryUnit = time.Millisecond
	t.Cleanup(func() { minio.DefaultRetryUnit = unit })

	t.Run("Swap", func(t *testing.T) { testSwap(t, openBucket(t, endpoint, "swap")) })
	t.Run("InterruptedBackups", func(t *testing.T) { testInterruptedBackups(t, endpoint, runs) })
	if listsUploads {
		t.Run("AbortUploads", func(t *testing.T) { testAbortUploads(t, endpoint) })
	}
}

func openBucket(t *testing.T, endpoint, path string) *s3.Bucket {
	b, err := s3.Open(s3.Config{
		URL: "s3://" + bucket + "/" + path, Endpoint: endpoint, AccessKey: accessKey, SecretKey: secretKey,
		RetryTimeout: stormTimeout,
	})
	testkit.Must(t, err)
	return b
}

// Of the concurrent writers that have read the same content, exactly one must succeed.
func testSwap(t *testing.T, b *s3.Bucket) {
	const writers = 4
	var old []byte
	for round := range 20 {
		winners := make(chan []byte, writers)
		for writer := range writers {
			go func() {
				content := fmt.Append(nil, round, writer)
				err := b.Swap(t.Context(), "file", old, content)
				if err != nil && !errors.Is(err, objstore.ErrChanged) {
					t.Errorf("Swap() = %v, want nil or ErrChanged", err)
				}
				if err != nil {
					content = nil
				}
				winners <- content
			}()
		}

		var stored [][]byte
		for range writers {
			if content := <-winners; content != nil {
				stored = append(stored, content)
			}
		}
		if len(stored) != 1 {
			t.Fatalf("round %d: Swap() succeeded for %q, want one writer", round, stored)
		}
		old = stored[0]
	}
}

func testAbortUploads(t *testing.T, endpoint string) {
	core, err := minio.NewCore(strings.TrimPrefix(endpoint, "http://"), &minio.Options{
		Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Region: "us-east-1",
	})
	testkit.Must(t, err)
	for _, key := range []string{"uploads/old", "uploads/new"} {
		_, err := core.NewMultipartUpload(t.Context(), bucket, key, minio.PutObjectOptions{})
		testkit.Must(t, err)
	}

	for _, want := range []int{2, 1} {
		found := 0
		testkit.Must(t, openBucket(t, endpoint, "uploads").AbortUploads(t.Context(), func(f objstore.File) bool {
			if f.Name == "old" || f.Name == "new" {
				found++
			}
			return f.Name == "old" && time.Since(f.Modified) < time.Hour
		}))
		if found != want {
			t.Errorf("AbortUploads() found %d uploads, want %d", found, want)
		}
	}
}

func startFakeCluster(t *testing.T) (*clienttest.Cluster, *client.Client) {
	cluster, err := clienttest.Start(1)
	testkit.Must(t, err)
	t.Cleanup(cluster.Close)

	c, err := client.Open(client.Config{Addrs: cluster.Addrs()})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	return cluster, c
}

// storm makes backups of a cluster through a faultProxy.
type storm struct {
	*testing.T
	random  *rand.Rand
	cluster *clienttest.Cluster
	client  *client.Client
	proxy   *faultProxy
	direct  *s3.Bucket
}

// testInterruptedBackups stops the given number of backup runs, and lets some others finish. No manifest
// may ever need a missing file, and the last restore point must have every record.
func testInterruptedBackups(t *testing.T, endpoint string, stoppedRuns int) {
	s := &storm{T: t, random: testkit.Rand(), direct: openBucket(t, endpoint, "storm")}
	s.cluster, s.client = startFakeCluster(t)
	s.cluster.CreateTopic("orders", stormPartitions)
	s.proxy = &faultProxy{
		t: t, host: strings.TrimPrefix(endpoint, "http://"), transport: &http.Transport{DisableCompression: true},
		random: rand.New(rand.NewPCG(testkit.Seed(), 1)), counts: map[fault]int{},
	}
	defer s.proxy.transport.CloseIdleConnections()

	runs, stopped, succeeded := 0, 0, 0
	for ; stopped < stoppedRuns; runs++ {
		s.produce(runs%40 == 3)
		run := &proxiedRun{stopAt: 1 + s.random.IntN(30), isKill: s.random.IntN(2) == 0}
		if s.random.IntN(2) == 0 {
			run.stopAt, run.stopAtManifest = 0, s.random.IntN(3)
		}

		err := s.backUp(run)
		switch {
		case run.isStopped:
			stopped++
		case err == nil:
			succeeded++
		case !errors.Is(err, backup.ErrChanged): // the late manifest of an earlier run causes that error
			t.Fatalf("run %d: Backup() = %v, want it to outlast temporary faults", runs, err)
		}
		s.wantNoFileMissing()
	}

	for len(s.proxy.late) > 0 {
		s.proxy.applyLateWrite()
		s.wantNoFileMissing()
	}
	testkit.Must(t, s.backUp(&proxiedRun{}))

	records := s.restoreAndCompare()
	t.Logf("seed %d: %d runs, %d stopped, %d others succeeded; restored %d records; requests by fault: %v",
		testkit.Seed(), runs, stopped, succeeded, records, s.proxy.counts)
	for _, f := range []fault{lostRequest, lostResponse, cutResponse, lateWrite, lateManifest, throttling} {
		if s.proxy.counts[f] == 0 {
			t.Errorf("no request had the fault %q", f)
		}
	}
}

// produce appends to every partition. If isLarge is true, the next run needs a multipart upload.
func (s *storm) produce(isLarge bool) {
	appendBatch := func(partition, valueBytes int) {
		records := make([]client.Record, 1+s.random.IntN(9))
		for i := range records {
			records[i].Value = fmt.Appendf(make([]byte, valueBytes/len(records)), "%d", s.random.Uint64())
		}

		batch, err := recordbatch.Encode(nil, recordbatch.None, records)
		testkit.Must(s, err)
		testkit.Must(s, s.cluster.Append("orders", partition, batch))
	}

	for partition := range stormPartitions {
		appendBatch(partition, 100)
	}
	for i := 0; isLarge && i < 18; i++ {
		appendBatch(0, 512<<10)
	}
}

// through calls use with a location whose requests go through run.
func (s *storm) through(run *proxiedRun, use func(context.Context, backup.Place) error) error {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()

	run.faultProxy, run.stop = s.proxy, cancel
	server := httptest.NewServer(run)
	defer server.Close()
	return use(ctx, openBucket(s.T, server.URL, "storm"))
}

func (s *storm) backUp(run *proxiedRun) error {
	return s.through(run, func(ctx context.Context, p backup.Place) error {
		options := backup.Options{Place: p, Keep: 5, Timeout: stormTimeout, NoManifest: true}
		res, err := backup.Backup(ctx, s.client, options)
		// A run that copies a missing file again would hide that an earlier run has deleted it.
		if res != nil && !run.isStopped && len(res.Notes) > 0 {
			s.Errorf("Backup() warned %q, want no warning", res.Notes)
		}
		return err
	})
}

func (s *storm) wantNoFileMissing() {
	s.Helper()
	r, err := backup.Open(s.Context(), s.direct)
	if backup.IsNone(err) {
		return
	}
	testkit.Must(s, err)

	if problems, err := r.MissingFiles(s.Context()); err != nil || len(problems) > 0 {
		s.Fatalf("MissingFiles() = %v, %v, want none", problems, err)
	}
}

func (s *storm) restoreAndCompare() (records int) {
	target, c := startFakeCluster(s.T)
	testkit.Must(s, s.through(&proxiedRun{}, func(ctx context.Context, p backup.Place) error {
		_, problems, err := backup.VerifyIn(ctx, p, nil)
		if err = errors.Join(append(problems, err)...); err != nil {
			return err
		}

		_, err = backup.Restore(ctx, c, backup.RestoreOptions{Place: p, Timeout: stormTimeout})
		return err
	}))

	for partition := range stormPartitions {
		want, err := s.cluster.Records("orders", partition)
		testkit.Must(s, err)
		got, err := target.Records("orders", partition)
		testkit.Must(s, err)

		if !reflect.DeepEqual(got, want) {
			s.Errorf("partition %d: the %d restored records differ from the source's %d",
				partition, len(got), len(want))
		}
		records += len(got)
	}
	return records
}
