package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// startClusterWithBackup starts a cluster with topics "a" and "b" and backs it up. It returns the
// cluster and the backup directory.
func startClusterWithBackup(t *testing.T) (*cliFixture, string) {
	c := startCluster(t, 3)
	c.mustRun("", "topic", "create", "a", "--partitions", "2", "--replicas", "3", "--retention", "168h")
	c.cluster.CreateTopic("b", 1)
	c.mustRun(numberedLines(500), "append", "a", "--key-separator", "7")
	dir := filepath.Join(t.TempDir(), "backup")
	c.mustRun("", "backup", dir)
	return c, dir
}

func TestBackupShowVerifyAndRestore(t *testing.T) {
	c, dir := startClusterWithBackup(t)
	to := startCluster(t, 1)
	for columns, args := range map[string][]string{
		"TOPIC PARTITIONS RECORDS BYTES STATUS a 2 500": {"backup", "verify",
			dir},
		"TOPIC PARTITION START-OFFSET END-OFFSET BYTES REPLICAS RETENTION RETENTION-BYTES a 0 0": {"backup", "show",
			dir},
		"b 0 0 0 0 3 unlimited unlimited": {"backup", "show",
			dir},
		"CLUSTER 6f1b0a52-6f0d-4d5e-9d6c-000000000001 BACKUP ": {"backup", "show",
			dir},
		"TOPIC RESTORED-AS PARTITIONS RECORDS WERE-THERE a a 2 500 0 b b 1 0 0": {"restore", dir,
			"--replicas", "1"},
	} {
		if out := strings.Join(strings.Fields(to.mustRun("", args...)), " "); !strings.Contains(out, columns) {
			t.Errorf("mrctl %v printed %q, want it to contain %q", args, out, columns)
		}
	}

	for _, p := range []string{"0", "1"} {
		args := []string{"read", "a", "--partition", p, "--print", "json"}
		if want, got := c.mustRun("", args...), to.mustRun("", args...); want != got || want == "" {
			t.Errorf("read of restored partition %s printed %d bytes, want the source's nonempty output (%d bytes)",
				p, len(got), len(want))
		}
	}

	out := to.mustRun("", "restore", dir, "--topic", "a", "--as", "c", "--replicas", "1", "-o", "json")
	if out !=
		`[{"topic":"a","as":"c","id":3,"partitions":2,"records":500,"were_there":0,"renumbered":[],"consumer_groups":[]}]`+"\n" {
		t.Errorf(
			"restore --topic a --as c printed %s, want a restored as c with ID 3, 2 partitions and 500 new records",
			out)
	}
}

func TestRestoreCanLeaveCompactionOff(t *testing.T) {
	from := startCluster(t, 1)
	to := startCluster(t, 1)
	c, err := client.Open(client.Config{Addrs: from.cluster.Addrs()})
	if err != nil {
		t.Fatal(err)
	}

	_, _, err = c.CreateTopicOf(t.Context(), [client.RequestIDBytes]byte{1}, client.NewTopic{
		Name:       "c",
		Partitions: 1,
		Replicas:   1,
		Settings:   map[string]string{"cleanup.policy": "compact"},
	})
	if err = errors.Join(err, c.Close()); err != nil {
		t.Fatal(err)
	}

	dir := filepath.Join(t.TempDir(), "backup")
	from.mustRun("", "backup", dir, "--no-users")
	to.mustRun("", "restore", dir, "--no-compaction")

	c, err = client.Open(client.Config{Addrs: to.cluster.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	desc, err := c.Describe(t.Context(), "c", false)
	if err = errors.Join(err, c.Close()); err != nil || desc.GetCompacting() {
		t.Errorf("Describe() after restore --no-compaction = %v, %v, want a topic without compaction", desc, err)
	}
}

func TestBackupJSONOutput(t *testing.T) {
	c, dir := startClusterWithBackup(t)
	c.mustRun("x\n", "append", "b")
	var made struct {
		Cluster string `json:"cluster_id"`
		Topics  []struct {
			Name       string
			Records    int64
			NewRecords int64 `json:"new_records"`
		}
		Notes []string
	}

	if err := json.Unmarshal([]byte(c.mustRun("", "backup", dir, "--incremental", "-o", "json")), &made); err != nil ||
		made.Cluster == "" || made.Notes == nil ||
		len(made.Topics) != 2 || made.Topics[0].Records != 500 || made.Topics[0].NewRecords != 0 ||
		made.Topics[1].NewRecords != 1 {
		t.Errorf("backup --incremental = %+v, %v, want a cluster ID, non-null notes, "+
			"500 old records in a and 1 new record in b", made, err)
	}

	out := c.mustRun("", "backup", "verify", dir, "-o", "json")
	if !strings.HasPrefix(out, `{"ok":true,"problems":[],"dir":`) {
		t.Errorf("backup verify printed %s, want ok true and no problems", out)
	}

	var shown backup.Manifest
	if err := json.Unmarshal([]byte(c.mustRun("", "backup", "show", dir, "-o", "json")), &shown); err != nil ||
		len(shown.Topics) != 2 || len(shown.Topics[0].Partitions) != 2 {
		t.Errorf("backup show = %+v, %v, want 2 topics, the first with 2 partitions", shown, err)
	}

	segments, err := filepath.Glob(filepath.Join(dir, "topic-*", "*"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("Glob(backup segments) = %v, %v, want at least one file", segments, err)
	}
	if err := os.Truncate(segments[0], 10); err != nil {
		t.Fatal(err)
	}

	r := c.run(nil, "backup", "verify", dir, "-o", "json")
	if r.exitCode != cli.ExitFailed ||
		!strings.HasPrefix(r.stdout, `{"ok":false,"problems":["the backup is corrupt: topic-`) ||
		!strings.Contains(r.stderr, "problems: 1") {
		t.Errorf("backup verify with a truncated segment = %+v, want ExitFailed and 1 corruption problem", r)
	}
}

func TestBackupErrorsAndExitCodes(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c, dir := startClusterWithBackup(t)
		for _, tt := range []struct {
			want       int
			wantStderr string
			args       []string
		}{
			{cli.ExitUsage, "mrctl backup needs DIR", []string{"backup"}},
			{cli.ExitUsage, "--as requires exactly one --topic", []string{"restore", dir, "--as", "x"}},
			{cli.ExitUsage, "--as must not be empty", []string{"restore", dir, "--topic", "a", "--as", ""}},
			{cli.ExitUsage, "--replicas must be at least 1", []string{"restore", dir, "--replicas", "0"}},
			{cli.ExitUsage, "--timeout must be positive", []string{"backup", "verify", dir, "--timeout", "0s"}},
			{cli.ExitFailed, "the backup location is not empty", []string{"backup", dir}},
			{cli.ExitFailed, "topic c does not exist in the cluster", []string{"backup", dir + "2", "--topic", "c"}},
			{cli.ExitFailed, "TOPIC_EXISTS", []string{"restore", dir}},
			{cli.ExitFailed, "no such file", []string{"restore", dir + "2"}},
			{cli.ExitFailed, "no such file", []string{"backup", "verify", dir + "2"}},
			{cli.ExitFailed, "no manifest.json found", []string{"backup", "show", t.TempDir()}},
			{cli.ExitUnreachable, "is unchanged",
				[]string{"backup", dir + "2", "--timeout", "1s", "--addr", testkit.ReserveAddr(t)}},
		} {
			r := c.run(nil, tt.args...)
			if r.exitCode != tt.want || !strings.Contains(r.stderr, tt.wantStderr) || r.stdout != "" {
				t.Errorf("mrctl %v = %+v, want exit code %d, %q in stderr and empty stdout",
					tt.args, r, tt.want, tt.wantStderr)
			}
		}

		if _, err := os.Stat(dir + "2"); err == nil {
			t.Error("a failed backup left its directory, want it removed")
		}
	})
}

func TestBackupAndRestoreStopOnInterrupt(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c, dir := startClusterWithBackup(t)
		to := startCluster(t, 3)
		for name, tt := range map[string]struct {
			c          *cliFixture
			read       bool
			wantStderr string
			args       []string
		}{
			"backup": {c, true, dir + "2 is unchanged", []string{"backup", dir + "2"}},
			"restore": {
				to,
				false,
				"To resume it, rerun the command. To undo it, run mrctl topic delete on each topic listed here. " +
					"Topics created: a b",
				[]string{"restore", dir},
			},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			writes := 0
			tt.c.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
				if !call.Read {
					writes++ // count the write requests; the first two create the topics
				}
				if call.Read == tt.read && (tt.read || writes > 2) {
					cancel()
					return clienttest.NoLeader
				}
				return clienttest.None
			})

			var out, stderr bytes.Buffer
			args := append([]string{"--addr", strings.Join(tt.c.cluster.Addrs(), ",")}, tt.args...)
			code := run(ctx, args, nil, &out, &stderr, nodes.DialOption(t))
			if code != cli.ExitFailed || !strings.Contains(stderr.String(), tt.wantStderr) || out.Len() > 0 {
				t.Errorf("interrupted %s: exit code %d, stdout %q, stderr %q, want ExitFailed, empty stdout and %q",
					name, code, out.String(), stderr.String(), tt.wantStderr)
			}
			tt.c.cluster.SetFault(nil)
		}

		if _, err := os.Stat(dir + "2"); err == nil {
			t.Error("the interrupted backup left its directory, want it removed")
		}

		to.mustRun("", "restore", dir)
		want := c.mustRun("", "read", "a", "--print", "json")
		got := to.mustRun("", "read", "a", "--print", "json")
		if want != got {
			t.Errorf("read after the resumed restore printed %d bytes that differ from the source, want its %d bytes",
				len(got), len(want))
		}
	})
}

func TestInterruptedRestoreListsCreatedTopics(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c, dir := startClusterWithBackup(t)
		ctx, cancel := context.WithCancel(t.Context())
		c.cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			cancel()
			return clienttest.BreakAfter
		})
		var out, stderr bytes.Buffer

		code := run(ctx,
			[]string{"--addr", strings.Join(c.cluster.Addrs(), ","), "restore", dir, "--topic", "a", "--as", "c"},
			nil, &out, &stderr, nodes.DialOption(t))
		if code != cli.ExitFailed || !strings.Contains(stderr.String(), "Topics created: c (possibly created)\n") {
			t.Errorf("interrupted restore: exit code %d, output %s%s, want ExitFailed and topic c listed "+
				"as possibly created", code, out.String(), stderr.String())
		}
	})
}

// This test runs on real time, because the S3 client dials a real socket.
func TestBackupRejectsInvalidFlags(t *testing.T) {
	c, dir := startClusterWithBackup(t)
	for _, name := range []string{
		"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3",
		"AWS_SHARED_CREDENTIALS_FILE", "AWS_PROFILE",
	} {
		t.Setenv(name, "")
	}

	t.Setenv("HOME", t.TempDir())
	for _, tt := range []struct {
		wantStderr string
		args       []string
	}{
		{`invalid --every "soon": the value must be a duration of at least 1s`,
			[]string{"backup", dir, "--every", "soon"}},
		{`invalid --keep "0": the number of backups to keep must be`, []string{"backup", dir, "--keep", "0"}},
		{`"s3:" has no valid bucket name; use s3://BUCKET/PATH`, []string{"backup", "s3:"}},
		{`"s3://" has no valid bucket name`, []string{"restore", "s3://"}},
		{"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", []string{"backup", "verify", "s3://b/p/"}},
		{"no such file", []string{"backup", "show", "s3://backups", "--s3-credentials", filepath.Join(dir, "no")}},
		{`--until: invalid time "soon"`, []string{"restore", dir, "--until", "soon"}},
		{"is in the future", []string{"restore", dir, "--until", "2126-01-01"}},
		{`--users must be add or none, not "all"`, []string{"restore", dir, "--users", "all"}},
	} {
		r := c.run(nil, tt.args...)
		if r.exitCode != cli.ExitUsage || !strings.Contains(r.stderr, tt.wantStderr) || r.stdout != "" {
			t.Errorf("mrctl %v = %+v, want ExitUsage, %q in stderr and empty stdout", tt.args, r, tt.wantStderr)
		}
	}

	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	if r := c.run(nil, "backup", "s3://backups", "--s3-endpoint", "localhost:8333"); r.exitCode != cli.ExitUsage ||
		!strings.Contains(r.stderr, "use https://HOST or http://HOST:PORT") {
		t.Errorf("backup with no scheme in --s3-endpoint = %+v, want ExitUsage with the valid URL forms", r)
	}

	closedEndpoint := "http://" + testkit.ReserveAddr(t)
	r := c.run(nil, "backup", "s3://backups", "--s3-endpoint", closedEndpoint, "--timeout", "4s")
	if r.exitCode != cli.ExitFailed ||
		!strings.Contains(r.stderr, "the object store at "+closedEndpoint+" is unreachable") {
		t.Errorf("backup to a closed S3 port = %+v, want ExitFailed with 'is unreachable'", r)
	}
	if _, err := os.Stat(dir); err != nil {
		t.Error(err)
	}
}

func TestBackupKeepsRestorePoints(t *testing.T) {
	c := startCluster(t, 1)
	dir := filepath.Join(t.TempDir(), "backup")
	c.cluster.CreateTopic("a", 1)
	for range 3 {
		c.mustRun(numberedLines(5), "append", "a")
		c.mustRun("", "backup", dir, "--keep", "2")
	}

	if out := strings.Join(strings.Fields(c.mustRun("", "backup", "show", dir)), " "); !strings.Contains(out,
		"POINT TOPICS RECORDS") || !strings.Contains(out, " 1 10 ") || !strings.Contains(out, " 1 15 ") {
		t.Errorf("backup show printed %q, want restore points with 10 and 15 records", out)
	}
	if out := c.mustRun("", "backup", "verify", dir, "-o", "json"); !strings.Contains(out, `"points":2`) ||
		!strings.Contains(out, `"ok":true`) {
		t.Errorf("backup verify printed %s, want ok true and 2 restore points", out)
	}

	to := startCluster(t, 1)
	if out := to.mustRun("", "restore", dir, "--replicas", "1", "-o", "json"); !strings.Contains(out, `"records":15`) {
		t.Errorf("restore printed %s, want 15 records", out)
	}
}

func TestFailedRestoreListsOnlyNewTopics(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, dir := startClusterWithBackup(t)
		to := startCluster(t, 3)
		to.mustRun("", "restore", dir, "--topic", "a")
		to.mustRun("not from the backup\n", "produce", "a")

		got := to.run(strings.NewReader(""), "restore", dir)
		if !strings.Contains(got.stderr, "is incomplete") || !strings.Contains(got.stderr, "Topics created: b\n") {
			t.Errorf("restore = %+v, want a failure without advice to delete topic a", got)
		}
	})
}
