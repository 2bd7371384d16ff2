package clients

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	clientCount   = 500
	killCount     = 3
	retryInterval = 100 * time.Millisecond
)

// workload registers schemas from many clients, and records the acknowledged IDs.
type workload struct {
	acknowledged, retries atomic.Int64

	mu       sync.Mutex
	idByText map[string]int
}

func TestIDsSurviveKillsAndRestore(t *testing.T) {
	c := startCluster(t, false)
	w := &workload{idByText: map[string]int{}}
	for round := range killCount {
		w.runWithLeaderKill(t, c, round)
	}

	w.checkIDs(t, c)
	t.Logf("%d registrations of %d schemas, %d retries", w.acknowledged.Load(), len(w.idByText), w.retries.Load())

	backup := t.TempDir()
	c.mrctl(t, "backup", backup)
	lostID := c.register(t, "lost", schema{Text: `"int"`})
	testkit.Must(t, c.Close())

	restored := startCluster(t, false)
	restored.mrctl(t, "restore", backup)
	w.checkIDs(t, restored)

	highest := max(lostID, slices.Max(slices.Collect(maps.Values(w.idByText))))
	id := restored.register(t, "new", schema{Text: `"long"`})
	if id <= highest {
		t.Errorf("first ID after the restore = %d, want more than %d", id, highest)
	}
}

// runWithLeaderKill starts all clients together, and kills the leader of _schemas while they run.
func (w *workload) runWithLeaderKill(t *testing.T, c *cluster, round int) {
	var clients sync.WaitGroup
	defer clients.Wait()

	ctx, cancel := context.WithCancel(testkit.Context(t))
	defer cancel()

	var isKilled atomic.Bool
	acknowledged, retries := w.acknowledged.Load(), w.retries.Load()
	for i := range clientCount {
		clients.Go(func() {
			client := restClient{transport: &http.Transport{}}
			defer client.transport.CloseIdleConnections()

			for n := 0; !isKilled.Load(); n++ {
				// Two clients race to register each schema, through different nodes.
				err := w.register(ctx, c, client, i, fmt.Sprintf("s%d_%d_%d", round, i/2, n))
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}

	testkit.Eventually(t, "the clients have registered schemas", func() bool {
		return w.acknowledged.Load() >= acknowledged+clientCount
	})
	leader, _, err := c.Leader(ctx, "_schemas", 0)
	testkit.Must(t, err)
	_, err = c.Kill(leader)
	testkit.Must(t, err)

	isKilled.Store(true)
	clients.Wait()
	if w.retries.Load() == retries {
		t.Error("the kill interrupted no request")
	}

	testkit.Must(t, c.Start(leader))
	testkit.Must(t, c.WaitHealthy(ctx))
}

// register registers a schema, and immediately reads its ID through the next node.
func (w *workload) register(ctx context.Context, c *cluster, client restClient, node int, name string) error {
	s := schema{Text: fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, name)}
	err := w.failOver(ctx, node, func(node int) error {
		result, err := client.register(ctx, c.url(node), name, s)
		s.ID = result.ID
		return err
	})
	if err != nil {
		return err
	}

	w.acknowledged.Add(1)
	w.mu.Lock()
	earlier, ok := w.idByText[s.Text]
	w.idByText[s.Text] = s.ID
	w.mu.Unlock()
	if ok && earlier != s.ID {
		return fmt.Errorf("schema %s has the IDs %d and %d", name, earlier, s.ID)
	}

	return w.failOver(ctx, node+1, func(node int) error { return client.checkID(ctx, c.url(node), s) })
}

// failOver tries the next node while nodes are unavailable, as a client with several URLs does.
func (w *workload) failOver(ctx context.Context, node int, send func(node int) error) error {
	for ; ; node++ {
		err := send(node)
		if !errors.Is(err, errUnavailable) {
			return err
		}

		w.retries.Add(1)
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryInterval):
		}
	}
}

func (w *workload) checkIDs(t *testing.T, c *cluster) {
	ctx, client := testkit.Context(t), restClient{transport: c.transport}
	for text, id := range w.idByText {
		for node := range nodeCount {
			testkit.Must(t, client.checkID(ctx, c.url(node), schema{ID: id, Text: text}))
		}
	}
}
