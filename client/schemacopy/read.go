package schemacopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry"
)

// Read returns the registry of a cluster, which is empty if the cluster has no topic _schemas.
func Read(ctx context.Context, c *client.Client) (*registry.State, error) {
	state, _, err := readTopic(ctx, c, registry.NewState())
	return state, err
}

// readTopic applies the records that follow state. The topic is nil if it does not exist.
func readTopic(
	ctx context.Context, c *client.Client, state *registry.State,
) (*registry.State, *multiraftv1.TopicSummary, error) {
	topics, err := c.ListTopicsFromLeader(ctx)
	if err != nil {
		return nil, nil, err
	}

	// The list omits a topic that the user may not describe, so only Describe shows that there is none.
	i := slices.IndexFunc(topics, func(t *multiraftv1.TopicSummary) bool { return t.GetName() == registry.Topic })
	if i < 0 {
		if _, err := c.Describe(ctx, registry.Topic, false); err != nil && !errors.Is(err, client.UnknownTopic) {
			return nil, nil, err
		}
		return registry.NewState(), nil, nil
	}

	next, err := replay(ctx, c, state)
	if errors.Is(err, registry.ErrMissedTombstones) {
		next, err = replay(ctx, c, registry.NewState())
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read topic %s: %w", registry.Topic, err)
	}
	return next, topics[i], nil
}

func replay(ctx context.Context, c *client.Client, state *registry.State) (*registry.State, error) {
	cfg := client.ReadConfig{To: client.End()}
	if state.NextOffset > 0 {
		cfg.From = client.Offset(state.NextOffset)
	}

	r, err := c.NewReader(ctx, registry.Topic, cfg)
	if err != nil {
		return nil, err
	}
	defer r.Close()

	for {
		batch, err := r.NextBatch(ctx)
		if errors.Is(err, io.EOF) {
			return state.Advance(nil, r.Offset(), r.Compaction().GetPurgedEnd())
		}
		if err == nil {
			state, err = state.Advance([][]byte{batch}, r.Offset(), r.Compaction().GetPurgedEnd())
		}
		if err != nil {
			return nil, err
		}
	}
}
