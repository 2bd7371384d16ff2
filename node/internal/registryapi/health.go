package registryapi

import (
	"context"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/registry"
)

// healthTimeout is short, because health must respond while partitions have no leader.
const healthTimeout = 300 * time.Millisecond

// HealthNotes returns the registry's health findings. None makes the cluster unhealthy, because
// the topic may belong to an external registry that works well.
func (s *Service) HealthNotes() []*multiraftv1.HealthReason {
	ctx, cancel := context.WithTimeout(s.lifetime, healthTimeout)
	defer cancel()

	return append(s.topicNotes(ctx), s.validationNotes(ctx)...)
}

func (s *Service) topicNotes(ctx context.Context) (notes []*multiraftv1.HealthReason) {
	t := s.topic.local()
	if t == nil {
		return nil
	}

	obstacle, err := s.topic.findWriteObstacle(ctx, t)
	if obstacle != nil {
		return append(notes, obstacle)
	}

	// Do not load the topic of an external registry that has another group name.
	if err == nil && (s.reader.cached().topic != nil || isCreatedByRegistry(t) || t.GetMirror() != nil) {
		_, err = s.reader.readToEnd(ctx)
	}
	if err != nil { // other findings report unavailable partitions
		s.topic.Logger.Debug("health uses the schema registry's cached state", "err", err)
	}

	state := s.reader.cached()
	if state.SkippedRecords > 0 {
		notes = append(notes, &multiraftv1.HealthReason{
			Kind: healthkind.RegistryRecordsSkipped,
			What: fmt.Sprintf("the schema registry has skipped %d records", state.SkippedRecords),
			Why:  "those records of topic _schemas are not in the registry's format",
			Try:  "find them with mrctl consume _schemas, and stop their producer",
		})
	}
	if len(state.IgnoredContexts) > 0 {
		notes = append(notes, &multiraftv1.HealthReason{
			Kind: healthkind.RegistryContextsIgnored,
			What: "the schema registry ignores schema contexts",
			Why: fmt.Sprintf("topic _schemas has subjects in the contexts %q, but only the default context is served",
				state.IgnoredContexts),
			Try: "keep an external registry for the applications that use those contexts",
		})
	}
	if state.IsImporting() && !metadata.IsFollowing(t) {
		notes = append(notes, &multiraftv1.HealthReason{
			Kind: healthkind.RegistryInImportMode,
			What: "the schema registry is in IMPORT mode",
			Why:  "an import is running or was interrupted, so producers cannot register new schemas",
			Try:  "if no import is running, " + registry.ImportModeAdvice,
		})
	}
	return append(notes, s.findAmbiguousIDs(ctx, state)...)
}

// Usage returns the registry's size when this node last read it.
func (s *Service) Usage() capacity.Usage { return s.reader.cached().Usage() }

// findWriteObstacle returns the reason why writing to t is unsafe, or nil. t may be nil.
func (c *topicClient) findWriteObstacle(ctx context.Context, t *metav1.Topic) (*multiraftv1.HealthReason, error) {
	finding := &multiraftv1.HealthReason{
		Kind: healthkind.RegistryReadOnly,
		What: "the built-in schema registry is read-only",
	}
	isExternal, err := c.hasExternalRegistry(ctx)

	switch {
	case isExternal:
		finding.Why = "consumer group " + registry.ExternalGroup + " has members, " +
			"so another registry owns topic _schemas"
		finding.Try = "keep using that registry, or stop it to switch to the built-in one"
	case len(t.GetPartitions()) > 1:
		finding.Why = fmt.Sprintf("topic _schemas has %d partitions, but must have one", len(t.GetPartitions()))
		finding.Try = "if no application uses the topic, run mrctl topic delete _schemas"
	case t != nil && metadata.CleanupPolicyOf(t.GetConfig()).Delete:
		finding.Why = "the cleanup.policy of topic _schemas includes delete, so retention could remove schemas"
		finding.Try = "to use the built-in registry, set cleanup.policy=compact with mrctl topic alter"
	default:
		return nil, err
	}
	return finding, nil
}

// OwnsTopic reports whether the built-in registry keeps its schemas in a topic. If the topic cannot
// be read, the result is based on its creator and on the cached state.
func (s *Service) OwnsTopic(id uint64) bool {
	t := s.topic.local()
	if t == nil || t.GetTopicId() != id || metadata.IsFollowing(t) {
		return false
	}

	state, err := s.reader.readToEnd(s.lifetime)
	if err != nil || state.NextOffset == 0 {
		return isCreatedByRegistry(t) || s.reader.cached().IsOwned()
	}
	return state.IsOwned()
}
