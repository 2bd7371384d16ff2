package main

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/records"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// writerWithHook calls beforeWrite before each write.
type writerWithHook struct {
	written     bytes.Buffer
	beforeWrite func()
}

func (o *writerWithHook) Write(p []byte) (int, error) {
	o.beforeWrite()
	return o.written.Write(p)
}

// TestReadSeesKeyCompactedDuringRead overwrites and compacts the only key of partition 1 while
// mrctl is still printing partition 0. mrctl must print the key anyway.
func TestReadSeesKeyCompactedDuringRead(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		cluster := nodes.Start(t, 1)
		c := cluster.Client(client.Config{})
		_, _, err := c.CreateTopicOf(ctx, [client.RequestIDBytes]byte{1}, client.NewTopic{
			Name:       "t",
			Partitions: 2,
			Replicas:   1,
			Settings:   map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1"},
		})
		testkit.Must(t, err)

		put := func(partition int, value string) {
			_, err := c.AppendOnce(ctx, "t", partition, client.Record{Key: []byte("k"), Value: []byte(value)})
			testkit.Must(t, err)
		}
		large := strings.Repeat("x", 2*records.ReadBufferBytes)
		put(0, large)
		put(1, "old")

		out := &writerWithHook{beforeWrite: sync.OnceFunc(func() {
			put(1, "new")
			testkit.Eventually(t, "partition 1 is compacted", func() bool {
				desc, err := c.Describe(ctx, "t", true)
				testkit.Must(t, err)
				return desc.GetPartitions()[1].GetCleanEnd() == 2
			})
		})}

		var stderr bytes.Buffer
		code := run(ctx, []string{"--addr", cluster.Configs[1].ClientAddr, "read", "t"},
			nil, out, &stderr, nodes.DialOption(t))
		if rest := strings.TrimPrefix(out.written.String(), large); code != cli.ExitOK || rest != "\nnew\n" {
			t.Errorf("read during compaction: exit code %d, output after partition 0 %.100q, "+
				"want ExitOK and the value 'new'; stderr: %s", code, rest, &stderr)
		}
	})
}
