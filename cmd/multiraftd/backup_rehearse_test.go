//go:build linux

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestTrialRestoreVerifiesBackupAndCleansUp(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "kinds", 2)
	mustCreateTopic(t, ctx, cl, "bulk", 2)
	appendVariedRecords(ctx, t, cl, "kinds", 2, 300)
	appendBulkRecords(ctx, t, c, "bulk", 20_000)
	mrctlStdout(ctx, t, c, "read", "kinds", "--group", "readers", "--max", "500")

	dir := filepath.Join(t.TempDir(), "backup")
	work := t.TempDir()
	mrctlStdout(ctx, t, c, "backup", dir, "--keep", "3")
	var res struct {
		Same           bool
		Topics         []struct{ Records int64 }
		ConsumerGroups int     `json:"consumer_groups"`
		RestoreSeconds float64 `json:"restore_seconds"`
	}

	out := mrctlStdout(ctx, t, c, "backup", "rehearse", dir, "--work-dir", work, "-o", "json")
	if err := json.Unmarshal([]byte(out), &res); err != nil || !res.Same || len(res.Topics) != 2 ||
		res.Topics[0].Records+res.Topics[1].Records != 20_900 || res.ConsumerGroups != 1 || res.RestoreSeconds <= 0 {
		t.Errorf("backup rehearse printed %s (parse error %v), want a match with 2 topics, 20900 records, "+
			"1 consumer group and a restore time", out, err)
	}

	if left, err := os.ReadDir(work); err != nil || len(left) > 0 {
		t.Errorf("ReadDir(work dir) after backup rehearse = %v, %v, want no files", left, err)
	}

	segments, err := filepath.Glob(filepath.Join(dir, "topic-*", "*"))
	must(t, err)
	must(t, os.Truncate(segments[0], 100))
	if _, errOut, err := runMrctlAllowingFailure(ctx, c, "backup", "rehearse", dir, "--work-dir", work); err == nil ||
		!strings.Contains(errOut, "the backup is corrupt") {
		t.Errorf("backup rehearse with a truncated segment = %v, want a failure with 'the backup is corrupt':\n%s",
			err, errOut)
	}
}

func TestPointInTimeRestoreUsesAppendTime(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "kinds", 2)

	// These records carry timestamps that are unrelated to their append time. --until must use the
	// append time.
	appendVariedRecords(ctx, t, cl, "kinds", 2, 300)
	next := func() time.Time {
		second := time.Now().Truncate(time.Second).Add(2 * time.Second)
		testkit.Eventually(t, "another second has begun", func() bool { return time.Now().After(second) })
		return second
	}

	moment := next()
	next()
	appendVariedRecords(ctx, t, cl, "kinds", 2, 300)
	dir := filepath.Join(t.TempDir(), "backup")
	mrctlStdout(ctx, t, c, "backup", dir)
	mrctlStdout(ctx, t, c, "restore", dir, "--topic", "kinds", "--as", "before", "--until", moment.Format(time.RFC3339))

	for p := range 2 {
		got := digestRecords(ctx, t, c, "before", p, "end")
		if got != digestRecords(ctx, t, c, "kinds", p, "450") || got.lineCount != 450 {
			t.Errorf("restore --until left %d records in partition %d, want an exact copy of the source's first 450",
				got.lineCount, p)
		}
	}
}
