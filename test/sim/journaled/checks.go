package journaled

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// The checks decode the index independently of the store.
const (
	internalPrefix     = "\x00J"
	segmentUsagePrefix = internalPrefix + "C"
	pointerTag         = "\xff"
	valueOverheadBytes = 16
)

// collectionsAtRest is enough to finish a conversion, and then to free all garbage.
const collectionsAtRest = 32

type pair struct{ key, value string }

// viewOf returns nil after recording an error.
func (sc *scenario) viewOf(kv store.KV) store.View {
	v, err := kv.View()
	sc.check(err)
	return v
}

// dump returns the keys with the given prefix, and closes v.
func (sc *scenario) dump(v store.View, prefix string) (pairs []pair) {
	if sc.violation != nil {
		return nil
	}

	sc.check(v.Scan([]byte(prefix), []byte(prefix+"\xff"), false, func(key, value []byte) bool {
		pairs = append(pairs, pair{string(key), string(value)})
		return true
	}))
	sc.check(v.Close())
	return pairs
}

func (sc *scenario) dumpIndex(prefix string) []pair {
	sc.check(sc.kv.Flush())
	return sc.dump(sc.viewOf(sc.index), prefix)
}

func (sc *scenario) compare(when string, v, model store.View) {
	if got, want := sc.dump(v, ""), sc.dump(model, ""); !slices.Equal(got, want) {
		sc.failf("%s, the store's %d values differ from the %d that were committed", when, len(got), len(want))
	}
}

func (sc *scenario) checkRollbackIsPossible() {
	if keys := sc.dumpIndex(internalPrefix); len(keys) > 1 {
		sc.failf("the index has the key %q before its format allows that", keys[1].key)
	}
}

// checkAtRest checks that the counts become exact, and that deleted data leaves nothing behind.
func (sc *scenario) checkAtRest() {
	sc.releaseView()
	sc.collectAllGarbage()
	sc.checkCounts()

	b := new(store.Batch)
	b.DeleteRange(entryKey(0, 0), entryKey(logCount, 0))
	sc.commit(b, true)
	sc.crash() // closes the active segment
	sc.restart()
	if sc.violation != nil {
		return
	}

	// The replay position, the ledger's state, the scrub's cursor and the active segment's count stay.
	sc.collectAllGarbage()
	if keys := sc.dumpIndex(internalPrefix); len(keys) > 4 || sc.files.Bytes() > 0 {
		sc.failf("an empty store keeps %d bytes of segments and %d internal keys", sc.files.Bytes(), len(keys))
	}
}

func (sc *scenario) collectAllGarbage() {
	for range collectionsAtRest {
		sc.check(sc.collectGarbage())
	}
	sc.compare("at rest", sc.viewOf(sc.kv), sc.viewOf(sc.model))
}

func (sc *scenario) checkCounts() {
	counted, live := map[uint64]uint64{}, map[uint64]uint64{}
	for _, p := range sc.dumpIndex("") {
		switch value := []byte(p.value); {
		case strings.HasPrefix(p.key, segmentUsagePrefix):
			segment, n := binary.Uvarint(value[1:])
			if bytes, _ := binary.Uvarint(value[1+n:]); bytes > 0 {
				counted[segment] = bytes
			}
		case strings.HasPrefix(p.value, pointerTag):
			segment, length := binary.BigEndian.Uint32(value[1:]), binary.BigEndian.Uint32(value[9:])
			live[uint64(segment)] += uint64(int(length) + len(p.key) + valueOverheadBytes)
		}
	}

	if !maps.Equal(counted, live) {
		sc.failf("the live bytes by segment are counted as %v, but are %v", counted, live)
	}
}
