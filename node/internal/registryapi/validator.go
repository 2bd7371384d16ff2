package registryapi

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/registry/validation"
)

const (
	// A topic that only reports must not slow its producers much, so it waits less. After a failed wait
	// or a slow payload, it skips that step during reportPause.
	reportWaitMax = 250 * time.Millisecond
	reportPause   = 5 * time.Second

	preloadInterval = time.Second
)

var errReportPaused = errors.New("a recent read of the schema registry has failed")

// Validator checks produced batches against the schemas of the registry. It is safe for concurrent use.
type Validator struct {
	service *Service
	schemas *checkableCache
	slots   payloadSlots
	// reportResumesAt is the end of the latest reportPause after a failed wait, or nil.
	reportResumesAt atomic.Pointer[time.Time]
	// slowTopics holds the names of the topics that are in a reportPause after a slow payload.
	slowTopics sync.Map
}

func newValidator(s *Service) *Validator {
	return &Validator{service: s, schemas: newCheckableCache(s.parsers), slots: newPayloadSlots(s.topic.MemoryBytes)}
}

// Validate returns the invalid records of an uncompressed batch that has passed recordbatch.Validate.
//
// A schema that is not in memory may have been registered a moment ago, so Validate then waits up to
// waitMax for the registry. If it cannot tell whether a record is valid, it returns an error, together
// with the records that are known to be invalid. It calls beforeWait before it blocks.
func (v *Validator) Validate(
	ctx context.Context, topic string, rules topicsetting.SchemaRules, batch []byte, waitMax time.Duration,
	beforeWait func(),
) (topicsetting.ValidationResult, error) {
	c := batchCheck{Validator: v, topic: topic, rules: rules, batch: batch, beforeWait: beforeWait}

	// The IDs come first, so that a new schema does not make the payloads be checked twice.
	state := v.service.reader.cached()
	result, err := c.run(ctx, state, false)
	if err == nil && result.MayChange() {
		beforeWait()
		state, result, err = c.runWithCurrentState(ctx, waitMax)
	}

	switch {
	case err != nil:
		return topicsetting.ValidationResult{}, err
	case !rules.ChecksPayload:
		return result, nil
	}
	if _, isPaused := v.slowTopics.Load(topic); isPaused && rules.OnlyReports {
		return result, topicsetting.ErrValidationTooSlow
	}

	withPayloads, err := c.run(ctx, state, true)
	if err == nil {
		return withPayloads, nil
	}
	if rules.OnlyReports && errors.Is(err, topicsetting.ErrValidationTooSlow) {
		v.slowTopics.Store(topic, nil)
		time.AfterFunc(reportPause, func() { v.slowTopics.Delete(topic) })
	}
	return result, err
}

// PreloadLoop starts to follow the registry once a topic validates schemas, so that a new leader
// need not wait for the first read. It returns then, or when ctx ends.
func (v *Validator) PreloadLoop(ctx context.Context) {
	validates := func(t *metav1.Topic) bool {
		rules := topicsetting.SchemaRulesOf(t.GetConfig().GetSettings())
		return rules.IsEnabled()
	}

	var seen *metadata.State
	for ctx.Err() == nil {
		if meta := v.service.topic.Meta(); meta != seen {
			if meta.HasTopic(validates) {
				v.service.startFollower()
				return
			}
			seen = meta
		}
		async.Sleep(ctx, preloadInterval)
	}
}

// batchCheck is one call of Validate.
type batchCheck struct {
	*Validator
	topic      string
	rules      topicsetting.SchemaRules
	batch      []byte
	beforeWait func()

	slot        *semaphore.Weighted // nil without a slot
	slotTakenAt time.Time
	payloadTime time.Duration
}

func (c *batchCheck) run(
	ctx context.Context, state snapshot, checksPayload bool,
) (topicsetting.ValidationResult, error) {
	defer c.releaseSlot()

	check := validation.Check{
		Topic: c.topic, Rules: c.rules, State: state.State,
		Parse: func(v *registry.Version) (schema.Checkable, error) {
			return c.schemas.get(ctx, state, v, c.beforeWait)
		},
		CheckPayload: func(s schema.Checkable, payload []byte) (misfit, err error) {
			return c.checkPayload(ctx, s, payload)
		},
	}
	check.Rules.ChecksPayload = checksPayload
	return check.Run(c.batch)
}

// runWithCurrentState checks the IDs against a state with every schema that was registered before the
// call.
func (c *batchCheck) runWithCurrentState(
	ctx context.Context, waitMax time.Duration,
) (state snapshot, result topicsetting.ValidationResult, err error) {
	if c.rules.OnlyReports {
		if resumesAt := c.reportResumesAt.Load(); resumesAt != nil && time.Now().Before(*resumesAt) {
			return state, result, errReportPaused
		}
		waitMax = min(waitMax, reportWaitMax)
	}

	s := c.service
	waitCtx, cancel := s.beginRequest(ctx, waitMax)
	defer cancel()

	err = retry(waitCtx, func() (err error) {
		if state, err = s.reader.readToEnd(waitCtx); err != nil {
			return err
		}

		result, err = c.run(waitCtx, state, false)
		if err != nil || !result.MayChange() || state.topic == nil {
			return err
		}

		// The schema may be in a topic that has replaced this one, or on its way through a mirror.
		if err := s.topic.confirm(waitCtx, state.topic); err != nil {
			return err
		}
		err = s.topic.checkComplete(waitCtx, state.topic, missingSchema{})
		if registry.CodeOf(err) == registry.Unavailable {
			return errors.New(err.Error()) // without its code, so that the mirror gets time
		}
		return err
	})

	if err != nil && c.rules.OnlyReports && ctx.Err() == nil {
		c.reportResumesAt.Store(new(time.Now().Add(reportPause)))
	}
	return state, result, err
}

type missingSchema struct{}

func (missingSchema) String() string { return "the schema" }
