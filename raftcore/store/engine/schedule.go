package engine

import (
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

// The owner of a JournaledKV schedules its maintenance with the methods in this file.

// Journal returns the journal, for its positions and sizes. Only the JournaledKV may write to it.
func (k *JournaledKV) Journal() *journal.Journal { return k.journal }

// HasReplayed reports whether the index lacked some frames of the journal when it was opened.
func (k *JournaledKV) HasReplayed() bool { return k.hasReplayed }

// StopMaintenance makes maintenance stop at its next step, and reports whether this is the first call.
func (k *JournaledKV) StopMaintenance() (isFirst bool) { return !k.isClosing.Swap(true) }

// IsDiskSaturated reports whether clients need all of the disk's throughput.
func (k *JournaledKV) IsDiskSaturated() bool { return k.budget.IsSaturated() }

// SealerStatus returns the backlog up to lastSegment, and the error that keeps sealed files from being
// collected, scrubbed or removed.
func (k *JournaledKV) SealerStatus(lastSegment uint32) (sealer.Status, error) {
	status, err := k.sealing.Status(lastSegment), k.journal.RemovalError()
	for _, stored := range []*error{k.sealing.collectionErr.Load(), k.sealing.scrubErr.Load()} {
		if stored != nil {
			err = *stored
		}
	}
	return status, err
}

// GCStatus holds the facts that decide when garbage collection is due.
type GCStatus struct {
	// IsCountCheap is true once the ledger gives the live bytes without a scan of the index.
	IsCountCheap  bool
	IsUrgent      bool // the garbage is at least as large as the spare space
	HasNewDeletes bool // since the last collection
	HasBacklog    bool // the last collection has left segments to copy
}

// GCStatus reports whether a collection is needed. Only the goroutine that collects garbage may call it.
func (k *JournaledKV) GCStatus() GCStatus {
	return GCStatus{
		IsCountCheap:  k.ledger.isComplete.Load(),
		IsUrgent:      k.gcPriority() == diskbudget.Urgent,
		HasNewDeletes: k.hasNewDeletes(),
		HasBacklog:    k.lastGCScan.hasBacklog,
	}
}

// AdvanceConversion does a bounded part of the work that adds an older store's values to the ledger.
func (k *JournaledKV) AdvanceConversion() error { return k.convertToLedger(conversionStepsMax) }

// Collection is a CollectGarbage in two steps, so that the caller can time them.
type Collection struct {
	kv   *JournaledKV
	scan gcScanResult
}

// BeginCollection starts a garbage collection.
func (k *JournaledKV) BeginCollection() (*Collection, error) {
	scan, err := k.beginGCScan()
	return &Collection{k, scan}, err
}

// CountLiveBytes is the first step.
func (c *Collection) CountLiveBytes() error { return c.kv.countLiveBytes(&c.scan) }

// FreeSegments is the second step. See CollectGarbage for proceed.
func (c *Collection) FreeSegments(proceed func(bytes int) bool) error {
	return c.kv.freeSegments(c.scan, proceed)
}
