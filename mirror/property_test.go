package mirror

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var propertyGroups = []string{"billing", "audit"}

// history applies random operations to partition 0 of a migration.
type history struct {
	*scene
	random       *rand.Rand
	values       int
	isRunning    bool
	wasCompacted bool
	// keepsOwnOffset holds the consumer groups for which a resync has announced that.
	keepsOwnOffset map[string]bool
}

// TestPromotionIsSafe checks that after every promotion without force, each consumer group reads here
// what it would read at the source. A history has several attempts, with rehearsals between them.
func TestPromotionIsSafe(t *testing.T) {
	t.Parallel()
	for i := range uint64(testkit.QuickOrLong(testkit.ShortOrFull(1, 12), 100)) {
		seed := testkit.Seed() + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
				h := &history{
					scene:          newScene(t, old, here),
					random:         rand.New(rand.NewPCG(seed, 0)),
					keepsOwnOffset: map[string]bool{},
				}
				h.play()
			})
		})
	}
}

func (h *history) play() {
	if h.random.IntN(2) == 0 {
		h.startCompaction()
	}
	h.writeSource()
	h.startCopier()
	h.wait(copier.RoundInterval)

	for range 3 {
		h.apply(8, h.writeSource, h.writeSource, h.commitAtSource, h.commitAtSource, h.deleteGroupAtSource,
			h.deleteSourceRecords, h.changeSetting, h.pass, h.toggleCopier)
		h.migrate()

		h.apply(1+h.random.IntN(3), h.writeHere, h.writeBoth, h.writeBoth, h.writeSource, h.commitHere,
			h.commitAtSource, h.goBack, h.writeAfterGoingBack, h.writeAfterGoingBack)
		h.pass()
		h.attempt()
		if h.random.IntN(3) == 0 {
			h.runResync()
		} else {
			h.startCopier()
		}
		h.wait(2 * copier.RoundInterval)
		h.attempt()
		if h.isPromoted() {
			h.runResync()
		}
	}
}

func (h *history) apply(count int, operations ...func()) {
	for range count {
		operations[h.random.IntN(len(operations))]()
	}
}

func (h *history) isPromoted() bool { return len(h.promotedTopics()) > 0 }

func (h *history) newValue() []byte {
	h.values++
	return fmt.Append(nil, h.values)
}

func (h *history) writeSource() {
	for range 1 + h.random.IntN(3) {
		key, value := fmt.Sprint("key", h.random.IntN(4)), h.newValue()
		if h.random.IntN(5) == 0 {
			value = nil
		}
		h.t.Logf("source: write %s=%s", key, value)
		h.old.put(key, value)
	}
}

func (h *history) writeHere() {
	value := h.newValue()
	h.t.Logf("here: write %s", value)
	h.here.put("local"+string(value), value)
}

// writeBoth gives one offset different records. Compaction can remove the source's.
func (h *history) writeBoth() {
	h.writeHere()
	h.t.Log("source: write one key three times")
	for range 3 {
		h.old.put("busy", h.newValue())
	}
}

func (h *history) pickOffset(c *testCluster) int64 {
	p := c.firstPartition()
	return p.GetLogStart() + h.random.Int64N(p.GetHighWatermark()-p.GetLogStart()+1)
}

func (h *history) pickGroup() string { return propertyGroups[h.random.IntN(len(propertyGroups))] }

func (h *history) commitAtSource() {
	group, offset := h.pickGroup(), h.pickOffset(h.old)
	h.t.Logf("source: %s commits %d", group, offset)
	h.old.commit(group, offset)
}

func (h *history) commitHere() {
	group, offset := h.pickGroup(), h.pickOffset(h.here)
	h.t.Logf("here: %s commits %d", group, offset)
	h.here.commit(group, offset)
}

func (h *history) deleteGroupAtSource() {
	group := h.pickGroup()
	h.t.Logf("source: delete %s", group)
	h.old.deleteGroup(group)
}

func (h *history) deleteSourceRecords() {
	offset := min(h.pickOffset(h.old), h.pickOffset(h.old))
	h.t.Logf("source: delete records before %d", offset)
	h.old.deleteRecords(offset)
}

func (h *history) changeSetting() {
	if h.random.IntN(4) == 0 {
		h.startCompaction()
		return
	}

	retention := fmt.Sprint((1 + h.random.IntN(100)) * 3_600_000)
	h.t.Logf("source: retention.ms=%s", retention)
	h.old.configureOrders(map[string]string{"retention.ms": retention})
}

func (h *history) startCompaction() {
	settings := eagerCompaction([]int{2000, 3_600_000}[h.random.IntN(2)])
	h.t.Logf("source: %v", settings)
	h.old.configureOrders(settings)
	h.wasCompacted = true
}

func (h *history) pass() {
	d := time.Duration(3+h.random.IntN(12)) * time.Second
	h.t.Logf("%v pass", d)
	h.wait(d)
}

func (h *history) startCopier() {
	h.t.Log("start the copier")
	h.run(copier.Config{Existing: true})
	h.isRunning = true
}

func (h *history) toggleCopier() {
	if !h.isRunning {
		h.startCopier()
		return
	}

	h.t.Log("stop the copier")
	h.stop()
	h.isRunning = false
}

// goBack may be refused, because the source can have other records after the cut.
func (h *history) goBack() {
	if h.isRunning {
		h.toggleCopier()
	}

	_, err := Back(h.t.Context(), h.here.withSource(h.old), nil)
	h.t.Logf("back: %v", err)
}

// writeAfterGoingBack is a producer that has not moved back with the others.
func (h *history) writeAfterGoingBack() {
	h.goBack()
	h.writeBoth()
}

func (h *history) runResync() {
	plan, _ := h.resync()
	h.t.Logf("resync: %+v", plan)
	for _, o := range plan.Offsets {
		h.keepsOwnOffset[o.Group] = o.After != nil && !o.FollowsSource
	}
}

// migrate must end with a promotion, if need be after the remedies.
func (h *history) migrate() {
	if h.attempt() {
		return
	}

	h.startCopier()
	h.wait(2 * copier.RoundInterval)
	h.runResync()
	for _, group := range propertyGroups {
		h.here.deleteGroup(group)
	}

	clear(h.keepsOwnOffset)
	if !h.attempt() {
		h.t.Fatal("the promotion fails after all remedies")
	}
}

// attempt tries a promotion, and checks the result if it succeeds.
func (h *history) attempt() bool {
	wasPromoted := h.isPromoted()
	result, err := h.promote()
	h.t.Logf("promote: %v", err)
	if _, isRefused := errors.AsType[*UnsafeError](err); isRefused {
		return false
	}
	testkit.Must(h.t, err)

	source := h.old.describe("orders")
	if cut, end := result.Topics[0].GetCut()[0], source.GetPartitions()[0].GetHighWatermark(); cut != end {
		h.t.Fatalf("unsafe promotion: the cut is %d, but the source ends at offset %d", cut, end)
	}
	if wasPromoted {
		// The topic has had a life of its own since, but no consumer group may be behind the source.
		for _, group := range propertyGroups {
			if got, want := h.here.committed(group), h.old.committed(group); got < want {
				h.t.Fatalf("unsafe promotion: %s has offset %d, want at least %d", group, got, want)
			}
		}
		return true
	}

	here := h.here.describe("orders")
	if here.GetRetentionMs() != source.GetRetentionMs() || here.GetCompacting() != source.GetCompacting() {
		h.t.Fatalf("unsafe promotion: the settings are %v, want %v", here.GetSettings(), source.GetSettings())
	}

	h.compareReads("a new consumer group")
	for _, group := range propertyGroups {
		if !h.keepsOwnOffset[group] {
			h.compareReads(group)
		}
	}
	return true
}

func (h *history) compareReads(group string) {
	if got, want := h.here.committed(group), h.old.committed(group); got != want {
		h.t.Fatalf("unsafe promotion: %s has offset %d, want %d", group, got, want)
	}
	if got, want := h.read(h.here, group), h.read(h.old, group); !slices.Equal(got, want) {
		h.t.Fatalf("unsafe promotion: %s reads %v, want %v", group, got, want)
	}
}

// read returns the records that a consumer group receives. Each cluster compacts at its own times, so
// in a compacted topic only the last record of a key counts, unless it is a tombstone.
func (h *history) read(c *testCluster, group string) (records []string) {
	from := max(c.committed(group), c.firstPartition().GetLogStart())
	r, err := c.NewReader(h.t.Context(), "orders", client.ReadConfig{From: client.Offset(from)})
	testkit.Must(h.t, err)
	defer r.Close()

	latest := map[string]string{}
	for record, err := range r.All(h.t.Context()) {
		testkit.Must(h.t, err)
		text := fmt.Sprintf("%d@%d:%s=%s", record.Offset, record.TimestampMillis, record.Key, record.Value)
		records = append(records, text)

		latest[string(record.Key)] = text
		if record.Value == nil {
			delete(latest, string(record.Key))
		}
	}

	if h.wasCompacted {
		return slices.Sorted(maps.Values(latest))
	}
	return records
}
