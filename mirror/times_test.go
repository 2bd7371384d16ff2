package mirror

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// firstValueSince returns the first record of "orders" that counts as appended at or after a time.
func (c *testCluster) firstValueSince(since time.Time) string {
	c.t.Helper()
	r, err := c.NewReader(c.t.Context(), "orders", client.ReadConfig{From: client.Time(since)})
	testkit.Must(c.t, err)
	defer r.Close()

	for record, err := range r.All(c.t.Context()) {
		testkit.Must(c.t, err)
		return string(record.Value)
	}
	return ""
}

// The records' own timestamps are old, and a gap lies between them. Neither may set an append time.
func TestRecordTimesMatchSource(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, c := range map[string]struct {
		omissions clusters.Omissions
		version   raftcore.Version // 0 for the current one
		want      [2]string
	}{
		"copied":    {want: [2]string{"late", ""}},
		"given up":  {omissions: clusters.Omissions{NoRecordTimes: true}, want: [2]string{"early", "early"}},
		"upgrading": {version: raftcore.FeatureCompleteCopies.Version() - 1, want: [2]string{"early", "early"}},
	} {
		t.Run(name, func(t *testing.T) {
			withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
				s := newScene(t, old, here)
				var times [2]time.Time
				for i, value := range []string{"early", "late"} {
					_, err := old.AppendOnce(t.Context(), "orders", 0,
						client.Record{Value: []byte(value), TimestampMillis: 1000})
					testkit.Must(t, err)
					old.beginTransaction("orders", "aborted")(false)

					s.wait(5 * time.Second)
					times[i] = time.Now()
					s.wait(5 * time.Second)
				}

				if c.version != 0 {
					s.changeResponses(func(resp any) {
						if mirrors, ok := resp.(*multiraftv1.ListMirrorsResponse); ok {
							mirrors.ClusterVersion = uint32(c.version)
						}
					})
				}

				s.run(copier.Config{Omissions: c.omissions})
				here.AwaitCopyOf(old, "orders")
				if got := [2]string{here.firstValueSince(times[0]), here.firstValueSince(times[1])}; got != c.want {
					t.Errorf("first records since the two times = %q, want %q", got, c.want)
				}
			})
		})
	}
}
