package store

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// PebbleOptions says where a Pebble store is and whom it tells of its end.
type PebbleOptions struct {
	// Dir is the store's directory. It is created if it is missing, and must hold nothing else.
	Dir string
	// FS is the filesystem; nil means the operating system's.
	FS vfs.FS
	// OnFatal is called once, with the first failure of a write, an fsync or a background job, on whatever
	// goroutine found it, perhaps with locks of the store held. It must end the node: nothing is durable from
	// then on. It must not call the store. When it returns, the store stays failed. nil means that only the
	// errors of Commit tell.
	OnFatal func(error)
	// CacheBytes bounds the block cache. 0 means 64 MiB. More helps readers of old records.
	CacheBytes int64
	// MemtableBytes is how much is written before it is flushed; up to four of them are in memory. 0 means 64 MiB. More
	// writes larger files less often. It must be four times what is written at once, or flushes come early.
	MemtableBytes int
	// Logf receives the errors that Pebble reports, and a notice when the journal was not closed cleanly. It may be nil.
	Logf func(format string, args ...any)
	// Counters counts; nil means a set that nobody reads.
	Counters *Counters

	// JournalDir is where Open puts the journal, beside Dir. It is created.
	JournalDir string
	// SegmentBytes is how long the journal's files get; 0 means 64 MiB. Space comes back in such pieces.
	SegmentBytes int64

	reclaimDelay time.Duration // 0 means 20 s
	// barrier makes the store an Index, without a log of its own: it is called before anything that was committed becomes durable.
	barrier func() error
	still   bool // nothing is tidied up: it is only looked at
}

const (
	memtableBytes         = 64 << 20
	blockCacheBytes       = 64 << 20
	separatedValueBytes   = 512  // values from this size on live in blob files: compaction does not move them
	batchRetainedShare    = 2    // of a memtable: a batch buffer up to this size is used again, since growing one copies it over and over
	memtablesMax          = 4    // then writes wait for a flush
	l0SublevelsStop       = 1000 // then writes wait for compaction; far off, since blobs keep tables small
	blobReferenceDepthMax = 10
	blobGarbageRatio      = 0.20
	compactionsMax        = 2
	indexMemtableShare    = 4 // of a memtable, when large values are elsewhere
	indexMemtableBytesMin = 2 << 20
	blobRewriteAge        = 5 * time.Minute
	deleteRangeFlushDelay = 10 * time.Second // so that tables that are deleted whole go on an idle store
)

// comparer is Pebble's own order of bytes under a name of ours. The name is in each manifest: Pebble refuses
// a directory with another one, and other programs refuse ours, before anything is changed.
var comparer = func() *pebble.Comparer {
	c := *pebble.DefaultComparer
	c.Name = "multiraftd.bytes.1"
	return &c
}()

func (o *PebbleOptions) setDefaults() {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = blockCacheBytes
	}
	if o.MemtableBytes == 0 {
		o.MemtableBytes = memtableBytes
	}
	if o.reclaimDelay == 0 {
		o.reclaimDelay = reclaimDelayDefault
	}
	if o.Counters == nil {
		o.Counters = new(Counters)
	}
}

// pebbleOptions is rule 7. The format is explicit, and not "the newest": unset it would be the oldest, with
// value separation silently off and a damaged last WAL that reads as its end; the newest would change under
// an update of Pebble, and an older multiraftd could not go back.
func (k *pebbleKV) pebbleOptions(o PebbleOptions) *pebble.Options {
	opts := &pebble.Options{
		FS:                          &logFS{o.FS, k},
		Comparer:                    comparer,
		FormatMajorVersion:          pebble.FormatValueSeparation,
		CacheSize:                   o.CacheBytes,
		MemTableSize:                uint64(o.MemtableBytes),
		MemTableStopWritesThreshold: memtablesMax,
		L0StopWritesThreshold:       l0SublevelsStop,
		FlushDelayDeleteRange:       deleteRangeFlushDelay,
		CompactionConcurrencyRange:  func() (int, int) { return 1, compactionsMax },
		Logger:                      k,
		EventListener: &pebble.EventListener{
			BackgroundError: k.backgroundError,
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				_ = k.fail("%w: %s: %v", ErrDamaged, info.Path, info.Details) // with %s the info has a stack
			},
			WriteStallBegin: func(pebble.WriteStallBeginInfo) { k.counters.WriteStalls.Add(1) },
		},
	}
	opts.DisableAutomaticCompactions = o.still
	if k.barrier != nil {
		opts.DisableWAL, opts.MemTableSize = true, max(opts.MemTableSize/indexMemtableShare, indexMemtableBytesMin)
	}
	opts.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{
			Enabled: true, MinimumSize: separatedValueBytes, MaxBlobReferenceDepth: blobReferenceDepthMax,
			RewriteMinimumAge: blobRewriteAge, TargetGarbageRatio: blobGarbageRatio,
		}
	}
	return opts
}
