package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// Index keeps the keys of a JournaledKV. What it commits may be lost in a crash, from the newest on, until Flush; what is not lost
// must be synced in the journal: whoever opens both gives the index a way to ask for that.
type Index interface {
	KV
	// Apply is a commit that is not synced, and not counted: the JournaledKV counts its own.
	Apply(b *Batch) error
	// Flush makes durable what was committed before.
	Flush() error
}

// JournaledKV is a KV that writes each batch once, to a journal. Large values stay there. An Index has the keys, the small values,
// and where the large ones lie; after a crash it is brought up to date from the journal.
//
// The index gets commits many at once, or when somebody takes a view (gatherer).
// It may be ahead of what is synced, as long as it is in memory: so a view can show what is not durable yet, as with any KV.
//
// It starts no goroutine. Somebody has to call Vouch when it is idle, and Flush, Collect, Clean and Scrub now and then.
type JournaledKV struct {
	index    gatherer
	journal  *journal.Journal
	counters *Counters
	onFatal  func(error)
	failure  atomic.Pointer[error]

	mu     sync.RWMutex // held for writing by Close, for reading by everything else
	closed bool

	writing   sync.Mutex // guards what follows: commits, and Collect, which moves values
	frame     frameEncoder
	pointed   pointerBatch
	unflushed uint64

	deletions atomic.Uint64
	collected collected // of the goroutine that collects
	scrubbed  []byte    // key up to which it has, of the goroutine that scrubs
	onDamage  atomic.Pointer[func(*DamageError)]
}

// JournalOptions say what a JournaledKV works with.
type JournalOptions struct {
	// Segments is the journal's directory, and SegmentBytes how long its files get; 0 = 64 MiB.
	Segments     journal.FS
	SegmentBytes int64
	// ValueBytesMin is from which size on values stay in the journal; 0 = 512. Less makes the index smaller, and reads slower.
	ValueBytesMin int
	// OnFatal and Counters are those of PebbleOptions.
	OnFatal  func(error)
	Counters *Counters
	// OnCut is that of journal.Options.
	OnCut func(end journal.Position)
}

// OpenJournaled brings index up to date from the journal. It closes neither when it fails.
func OpenJournaled(index Index, o JournalOptions) (*JournaledKV, error) {
	k := &JournaledKV{index: gatherer{index: index}, counters: o.Counters, onFatal: o.OnFatal}
	if k.counters == nil {
		k.counters = new(Counters)
	}
	k.frame.bytesMin = cmp.Or(o.ValueBytesMin, journaledValueBytes)
	k.pointed.bytesMin = k.frame.bytesMin
	from, err := IndexedPosition(index)
	if err == nil {
		k.journal, err = journal.Open(journal.Options{FS: o.Segments, SegmentBytes: o.SegmentBytes, OnCut: o.OnCut}, from, k.replay)
	}
	if err == nil {
		err = k.index.catchUp()
	}
	switch {
	case errors.Is(err, journal.ErrDamaged):
		return nil, fmt.Errorf("%w: cannot open the journal: %w", ErrDamaged, err)
	case errors.Is(err, journal.ErrForeign):
		return nil, fmt.Errorf("%w: cannot open the journal: %w", ErrForeign, err)
	}
	return k, err
}

// replay makes the index of a frame what it was before the crash. Doing it twice makes no difference: these are plain operations in
// their order.
func (k *JournaledKV) replay(f *journal.Frame) error {
	if err := k.pointed.decode(f); err != nil {
		return err
	}
	k.unflushed += uint64(len(f.Ops))
	return k.index.add(&k.pointed.batch)
}

// View is part of KV.
func (k *JournaledKV) View() (View, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if err := k.usable(); err != nil {
		return nil, err
	}
	return k.view()
}

// view pins the journal before it looks at the index: what the index shows then is there.
func (k *JournaledKV) view() (*journaledView, error) {
	pin := k.journal.Pin()
	v, err := k.index.View()
	if err != nil {
		k.journal.Unpin(pin)
		return nil, err
	}
	return &journaledView{View: v, kv: k, pin: pin}, nil
}

// Commit is part of KV.
func (k *JournaledKV) Commit(b *Batch, sync bool) error {
	k.mu.RLock()
	defer k.mu.RUnlock()
	err := k.usable()
	if err == nil {
		k.writing.Lock()
		err = k.write(b, sync)
		k.writing.Unlock()
	}
	k.counters.committed(b, sync, err)
	return err
}

// write is a commit.
func (k *JournaledKV) write(b *Batch, sync bool) error {
	if err := k.append(b); err != nil || !sync {
		return err
	}
	if err := k.journal.Sync(); err != nil {
		return k.fail("sync the journal: %w", err)
	}
	return nil
}

// append writes the batch to the journal, and tells the index where its values lie.
func (k *JournaledKV) append(b *Batch) error {
	if len(b.Ops()) == 0 {
		return nil
	}
	spans, err := k.journal.Append(k.frame.encode(b))
	if err != nil {
		return k.fail("append to the journal: %w", err)
	}
	k.frame.free()
	k.pointed.fill(b, spans, k.journal.End())
	k.unflushed += uint64(min(b.Bytes(), k.pointed.batch.Bytes()+journal.WindowBytes))
	if err := k.index.add(&k.pointed.batch); err != nil {
		return k.fail("update the journal index: %w", err)
	}
	if deletes(b) {
		k.deletions.Add(1)
	}
	return nil
}

func deletes(b *Batch) bool {
	for _, op := range b.Ops() {
		if op.Kind != Set {
			return true
		}
	}
	return false
}

// Close is part of KV.
func (k *JournaledKV) Close() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return nil
	}
	if err := k.failed(); err != nil {
		return err
	}
	k.closed = true
	return errors.Join(k.journal.Sync(), k.index.Flush(), k.index.Close(), k.journal.Close())
}

// fail ends the store, with the first failure that somebody has found. It returns that.
func (k *JournaledKV) fail(format string, args ...any) error {
	err := fmt.Errorf("%w: %w", ErrFailed, fmt.Errorf(format, args...))
	if k.failure.CompareAndSwap(nil, &err) && k.onFatal != nil {
		k.onFatal(err)
	}
	return k.failed()
}

func (k *JournaledKV) failed() error {
	if err := k.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (k *JournaledKV) usable() error {
	if k.closed {
		return ErrClosed
	}
	return k.failed()
}

// End returns up to where the journal has what was committed.
func (k *JournaledKV) End() journal.Position { return k.journal.End() }
