package registryapi

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/internal/schemarules"
	"github.com/multiraftd/multiraftd/internal/sleep"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/registry/validation"
)

const (
	// payloadTimeMax limits the time that the payloads of one batch take, apart from waiting.
	payloadTimeMax = 10 * time.Second
	// slotTimeMax is how long a batch keeps its slot before it lets other batches run.
	slotTimeMax = 10 * time.Millisecond
	// memoryBytesPerSlot covers the parsed JSON of the largest record.
	memoryBytesPerSlot = 512 << 20

	// A topic that only reports must not slow its producers much, so it has lower limits. After a wait
	// for the registry has failed, it does not wait during reportPause.
	reportWaitMax        = 250 * time.Millisecond
	reportPayloadTimeMax = time.Second
	reportPause          = 5 * time.Second

	preloadInterval = time.Second
)

var errReportPaused = errors.New("a recent read of the schema registry has failed")

// Validator checks produced batches against the schemas of the registry. It is safe for concurrent use.
type Validator struct {
	service *Service
	schemas *checkableCache
	slots   *semaphore.Weighted // limits the concurrent checks of payloads
	// reportResumesAt is the end of the latest reportPause, or nil.
	reportResumesAt atomic.Pointer[time.Time]
}

func newValidator(s *Service) *Validator {
	slots := int64(max(2, runtime.GOMAXPROCS(0)/2))
	if memory := s.topic.MemoryBytes; memory > 0 {
		slots = min(slots, max(1, memory/memoryBytesPerSlot))
	}
	return &Validator{service: s, schemas: newCheckableCache(s.parsers), slots: semaphore.NewWeighted(slots)}
}

// Validate returns the invalid records of an uncompressed batch that has passed recordbatch.Validate.
//
// A schema that is not in memory may have been registered a moment ago, so Validate then waits up to
// waitMax for the registry. If it cannot tell whether a record is valid, it returns an error. It calls
// beforeWait before it blocks.
func (v *Validator) Validate(
	ctx context.Context, topic string, rules schemarules.Rules, batch []byte, waitMax time.Duration, beforeWait func(),
) (schemarules.Result, error) {
	c := batchCheck{Validator: v, topic: topic, rules: rules, batch: batch, beforeWait: beforeWait}

	// The IDs come first, so that a new schema does not make the payloads be checked twice.
	state := v.service.reader.cached()
	result, err := c.run(ctx, state, false)
	if err == nil && result.MayChange() {
		beforeWait()
		state, result, err = c.runWithCurrentState(ctx, waitMax)
	}

	if err != nil || !rules.ChecksPayload {
		return result, err
	}
	return c.run(ctx, state, true)
}

// PreloadLoop starts to follow the registry once a topic validates schemas, so that a new leader
// need not wait for the first read. It returns then, or when ctx ends.
func (v *Validator) PreloadLoop(ctx context.Context) {
	validates := func(t *metav1.Topic) bool {
		rules := schemarules.Of(t.GetConfig().GetSettings())
		return rules.IsEnabled()
	}

	var seen *metadata.State
	for ctx.Err() == nil {
		if meta := v.service.topic.Meta(); meta != seen {
			if slices.ContainsFunc(meta.Topics(), validates) {
				v.service.startFollower()
				return
			}
			seen = meta
		}
		sleep.For(ctx, preloadInterval)
	}
}

// batchCheck is one call of Validate.
type batchCheck struct {
	*Validator
	topic      string
	rules      schemarules.Rules
	batch      []byte
	beforeWait func()

	slotTakenAt time.Time // zero without a slot
	payloadTime time.Duration
}

func (c *batchCheck) run(ctx context.Context, state snapshot, checksPayload bool) (schemarules.Result, error) {
	defer c.releaseSlot()

	check := validation.Check{
		Topic: c.topic, Rules: c.rules, State: state.State,
		Parse: func(v *registry.Version) (schema.Checkable, error) {
			return c.schemas.get(ctx, state, v, c.beforeWait)
		},
		BeforePayload: func() error { return c.takeSlot(ctx) },
	}
	check.Rules.ChecksPayload = checksPayload
	return check.Run(c.batch)
}

// runWithCurrentState checks the IDs against a state with every schema that was registered before the
// call.
func (c *batchCheck) runWithCurrentState(
	ctx context.Context, waitMax time.Duration,
) (state snapshot, result schemarules.Result, err error) {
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

// takeSlot returns when the batch may check another payload.
func (c *batchCheck) takeSlot(ctx context.Context) error {
	if !c.slotTakenAt.IsZero() && time.Since(c.slotTakenAt) < slotTimeMax {
		return nil
	}

	c.releaseSlot()
	if c.payloadTime > payloadTimeMax || c.rules.OnlyReports && c.payloadTime > reportPayloadTimeMax {
		return schemarules.ErrTooSlow
	}

	if c.payloadTime > 0 {
		c.beforeWait() // a slow batch must not hold back the batches before it
	}
	if !c.slots.TryAcquire(1) {
		c.beforeWait()
		if err := c.awaitSlot(ctx); err != nil {
			return err
		}
	}

	c.slotTakenAt = time.Now()
	return nil
}

func (c *batchCheck) awaitSlot(ctx context.Context) error {
	waitMax := payloadTimeMax
	if c.rules.OnlyReports {
		waitMax = reportWaitMax
	}

	ctx, cancel := c.service.beginRequest(ctx, waitMax)
	defer cancel()

	if c.slots.Acquire(ctx, 1) != nil {
		return errors.New("the node is busy checking the payloads of other batches")
	}
	return nil
}

func (c *batchCheck) releaseSlot() {
	if !c.slotTakenAt.IsZero() {
		c.payloadTime += time.Since(c.slotTakenAt)
		c.slotTakenAt = time.Time{}
		c.slots.Release(1)
	}
}
