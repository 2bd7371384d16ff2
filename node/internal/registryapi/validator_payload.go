package registryapi

import (
	"context"
	"errors"
	"runtime"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	// payloadTimeMax limits the time that the payloads of one batch take, apart from waiting.
	payloadTimeMax       = 10 * time.Second
	reportPayloadTimeMax = time.Second

	// slotTimeMax is how long a batch keeps its slot before it lets other batches run.
	slotTimeMax = 10 * time.Millisecond
	// A payload that needs more than quickTimeMax starts again in the slow slot, so that it does not
	// delay other topics.
	quickTimeMax = 100 * time.Millisecond
	slowTimeMax  = 5 * time.Second

	// memoryBytesPerSlot covers the parsed JSON of the largest record.
	memoryBytesPerSlot = 512 << 20
)

// payloadSlots limits the concurrent checks of payloads.
type payloadSlots struct{ quick, slow *semaphore.Weighted }

func newPayloadSlots(memoryBytes int64) payloadSlots {
	count := int64(max(2, runtime.GOMAXPROCS(0)/2))
	if memoryBytes > 0 {
		count = min(count, max(1, memoryBytes/memoryBytesPerSlot))
	}
	return payloadSlots{quick: semaphore.NewWeighted(count), slow: semaphore.NewWeighted(1)}
}

// checkPayload implements validation.Check.CheckPayload.
func (c *batchCheck) checkPayload(ctx context.Context, s schema.Checkable, payload []byte) (misfit, err error) {
	if c.slot != c.slots.quick || time.Since(c.slotTakenAt) > slotTimeMax {
		if err := c.takeSlot(ctx, c.slots.quick); err != nil {
			return nil, err
		}
	}

	misfit = s.Check(payload, quickTimeMax)
	switch {
	case !errors.Is(misfit, schema.ErrTimeLimit):
		return misfit, nil
	case c.rules.OnlyReports:
		return nil, topicsetting.ErrValidationTooSlow
	}

	if err := c.takeSlot(ctx, c.slots.slow); err != nil {
		return nil, err
	}
	return s.Check(payload, slowTimeMax), nil
}

// takeSlot releases the batch's slot, and waits for the next one.
func (c *batchCheck) takeSlot(ctx context.Context, slots *semaphore.Weighted) error {
	c.releaseSlot()
	timeMax, waitMax := payloadTimeMax, payloadTimeMax
	if c.rules.OnlyReports {
		timeMax, waitMax = reportPayloadTimeMax, reportWaitMax
	}
	if c.payloadTime > timeMax {
		return topicsetting.ErrValidationTooSlow
	}

	if c.payloadTime > 0 {
		c.beforeWait() // a slow batch must not hold back the batches before it
	}
	if !slots.TryAcquire(1) {
		c.beforeWait()
		ctx, cancel := c.service.beginRequest(ctx, waitMax)
		defer cancel()

		if slots.Acquire(ctx, 1) != nil {
			return errors.New("the node is busy checking the payloads of other batches")
		}
	}

	c.slot, c.slotTakenAt = slots, time.Now()
	return nil
}

func (c *batchCheck) releaseSlot() {
	if c.slot != nil {
		c.payloadTime += time.Since(c.slotTakenAt)
		c.slot.Release(1)
		c.slot = nil
	}
}
