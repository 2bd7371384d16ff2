package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// newLargeBackup returns a backup with two restore points, each in its own file.
func newLargeBackup(t *testing.T) (dir string, m *backup.Manifest) {
	cluster := startCluster(t)
	cluster.CreateTopic("a", 1)
	for g := range 600 {
		cluster.SetConsumerGroup(&multiraftv1.DescribeConsumerGroupResponse{
			Group: fmt.Sprint(g),
			Positions: []*multiraftv1.ConsumerPosition{
				{TopicId: 1, Committed: new(int64(0)), Metadata: strings.Repeat("x", 4096)},
			},
		})
	}

	c, err := client.Open(client.Config{Addrs: cluster.Addrs(), DialOptions: dialOptions(t)})
	testkit.Must(t, err)
	defer c.Close()

	dir = filepath.Join(t.TempDir(), "backup")
	for range 2 {
		appendRecords(t, cluster, "a", 1)
		res, err := backup.Backup(t.Context(), c, backup.Options{Dir: dir, Keep: 2})
		testkit.Must(t, err)
		m = res.Manifest
	}
	return dir, m
}

func TestShowJSONHasAllPoints(t *testing.T) {
	dir, m := newLargeBackup(t)
	r, err := backup.Open(t.Context(), backup.Folder(dir))
	testkit.Must(t, err)

	var out bytes.Buffer
	var got backup.Manifest
	testkit.Must(t, printBackupJSON(t.Context(), &out, r, *m.Latest(), nil))
	testkit.Must(t, json.Unmarshal(out.Bytes(), &got))
	if got.Version != 9 || got.Topics[0].Records() != 2 || len(got.Points) != 2 {
		t.Fatalf("printBackupJSON() printed %.300s, want version 9 with 2 records and 2 points", &out)
	}

	for i, p := range got.Points {
		if !reflect.DeepEqual(p.Topics[0].Partitions, m.Points[i].Topics[0].Partitions) {
			t.Errorf("printBackupJSON() printed other partitions than restore point %d has", i)
		}
	}
}

func TestVerifyListsMissingPoints(t *testing.T) {
	dir, m := newLargeBackup(t)
	files, err := filepath.Glob(filepath.Join(dir, "point-*"))
	testkit.Must(t, err)
	for _, name := range files {
		testkit.Must(t, os.Remove(name))
	}

	summary, problems, err := verifyBackup(t.Context(), dir, backup.Folder(dir), nil)
	if err != nil || len(problems) != 2 || !errors.Is(problems[1], backup.ErrDamaged) || summary.ID != m.ID {
		t.Errorf("verifyBackup() = %+v, %v, %v, want backup %s with 2 problems", summary, problems, err, m.ID)
	}
}

func TestMaxAgeFailsForMissingFile(t *testing.T) {
	dir, _ := newLargeBackup(t)
	check := func() (string, error) {
		var out bytes.Buffer
		r, err := backup.Open(t.Context(), backup.Folder(dir))
		err = checkNoFileMissing(t.Context(), &out, r, err)
		return out.String(), err
	}
	if out, err := check(); err != nil {
		t.Fatalf("checkNoFileMissing() = %q, %v for an intact backup", out, err)
	}

	for _, pattern := range []string{"topic-1/*", "point-*", "index-*"} {
		files, err := filepath.Glob(filepath.Join(dir, pattern))
		testkit.Must(t, err)
		for _, name := range files {
			testkit.Must(t, os.Remove(name))
		}

		out, err := check()
		if !errors.Is(err, cli.ErrCheckFailed) || !strings.Contains(out, strings.TrimSuffix(pattern, "*")) {
			t.Errorf("checkNoFileMissing() without %s = %q, %v, want a failed check that names the file",
				pattern, out, err)
		}
	}
}
