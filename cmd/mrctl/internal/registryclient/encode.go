package registryclient

import (
	"context"
	"fmt"

	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// NewEncoder returns an encoder for one version of a subject. number may be registry.Latest, and
// message names a Protobuf message or is empty.
func (c *Client) NewEncoder(ctx context.Context, subject string, number int, message string) (schema.Encoder, error) {
	var version struct {
		ID      int            `json:"id"`
		RuleSet map[string]any `json:"ruleSet"`
	}
	if err := c.Get(ctx, VersionPath(subject, number), &version); err != nil {
		return nil, err
	}
	if len(version.RuleSet) > 0 {
		return nil, decoding.ErrRuleSet
	}

	// Consumers fetch the schema by its ID, so that schema is the one to write with.
	parsed, err := decoding.LookUpForWriting(ctx, c.Parsed, decoding.SchemaRef{ID: version.ID, Subject: subject})
	if err != nil {
		return nil, fmt.Errorf("schema %d: %w", version.ID, err)
	}
	return decoding.NewEncoder(version.ID, parsed, message)
}
