package store

import "pgregory.net/rapid"

// Packages engine and disk import this one, so only its external tests can use them.

// OtherKVs opens each implementation other than MemKV. implementations_test.go fills it.
var OtherKVs map[string]func(rapid.TB) *crashableKV

// CrashableKV and NewCrashableKV are for OtherKVs.
type CrashableKV = crashableKV

func NewCrashableKV(kv KV, crash func(rapid.TB) *CrashableKV) *CrashableKV {
	return &crashableKV{kv, crash}
}

// Crash returns the store after a power loss.
func Crash(t rapid.TB, kv *CrashableKV) *CrashableKV { return kv.crash(t) }

const TestGroup = testGroup

var (
	BootstrapGroup             = bootstrapGroup
	CommitAppend               = commitAppend
	CommitAppliedState         = commitAppliedState
	CreateLogForSnapshot       = createLogForSnapshot
	ForEachKV                  = forEachKV
	NewEntries                 = newEntries
	NewEntry                   = newEntry
	NewStorageAppendMsg        = newStorageAppendMsg
	OpenTestLog                = openLog
	CheckTransferPinsNoSegment = checkTransferPinsNoSegment
)

// NewSnapshotOfView returns a snapshot of a generation that has no applied state.
func NewSnapshotOfView(v View, keyPrefix []byte) *Snapshot {
	return &Snapshot{view: v, keyPrefix: keyPrefix}
}

// UnreadEntries returns the entries that r has listed but not read.
func UnreadEntries(r *ResumableSnapshot) (ranges []IndexRange) {
	for _, run := range r.unread {
		ranges = append(ranges, IndexRange{run.First, run.End})
	}
	return ranges
}
