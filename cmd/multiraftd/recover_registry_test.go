package main

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Records can carry the ID of a registration that a recovery has lost, so no other schema may get
// that ID.
func TestRecoverNeverReusesSchemaID(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t)
	awaitCoordinatorRaftGroups(ctx, t, c)

	through := func(node int) *sr.Client {
		registry, err := sr.NewClient(sr.URLs("http://"+c.HTTPAddr(node)+"/registry"),
			sr.HTTPClient(http.DefaultClient))
		must(t, err)
		return registry
	}

	textByID := map[int]string{}
	register := func(node int, names ...string) (ids []int) {
		for _, name := range names {
			text := fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, name)
			id, err := through(node).RegisterSchema(ctx, name, sr.Schema{Schema: text}, -1, -1)
			must(t, err)
			if other, ok := textByID[id]; ok && other != text {
				t.Fatalf("ID %d means both %s and %s", id, other, text)
			}

			textByID[id] = text
			ids = append(ids, id)
		}
		return ids
	}

	register(1, "kept")
	cl := openClusterClient(t, c)
	testkit.Eventually(t, "node 1 has the first schema", func() error {
		topic, err := cl.Describe(ctx, "_schemas", false)
		if err != nil {
			return err
		}

		g, err := cl.DescribeGroup(ctx, topic.GetPartitions()[0].GetGroupId())
		hasSchema := func(r *multiraftv1.ReplicaStatus) bool { return r.GetNodeId() == 1 && r.GetHighWatermark() > 0 }
		if err == nil && !slices.ContainsFunc(g.GetReplicas(), hasSchema) {
			return fmt.Errorf("the Raft group is %v", g)
		}
		return err
	})

	_, err := c.Stop(1)
	must(t, err)
	lost := register(2, "lost1", "lost2", "lost3")

	must(t, errors.Join(killNode(c, 2), killNode(c, 3)))
	runRecover(ctx, t, c, 0, "--data-dir", c.DataDir(1), "--lost", "2,3", "--apply")
	must(t, c.Start(1))
	testkit.Eventually(t, "node 1 serves the registry", func() error {
		_, err := through(1).Subjects(ctx)
		return err
	})

	register(1, "new1", "lost3", "new2", "kept")
	for id, text := range textByID { // the order does not matter
		got, err := through(1).SchemaTextByID(ctx, id)
		response, _ := errors.AsType[*sr.ResponseError](err)
		switch isLost := slices.Contains(lost, id); {
		case isLost && (response == nil || response.StatusCode != http.StatusNotFound):
			t.Errorf("SchemaTextByID(lost ID %d) = %s, %v, want status 404", id, got, err)
		case !isLost && got != text:
			t.Errorf("SchemaTextByID(%d) = %s, %v, want %s", id, got, err, text)
		}
	}
}
