package store

import (
	"errors"
	"slices"
)

// verifiedBytesMax limits the entries that one step of a CopyVerifier reads from one view.
const verifiedBytesMax = 4 << 20

// CopyVerifier reads entries of a PartialCopy back from the store, which checks their checksums.
type CopyVerifier struct {
	keys            *Log // used only to build and parse keys
	entries, unread entrySet
}

// NewVerifier returns a verifier for the unverified entries that earlier transfers have stored, or
// nil if there are none. If includeNew is set, it also covers the entries of this transfer. All
// chunks must be committed.
func (s *StagedSnapshot) NewVerifier(includeNew bool) *CopyVerifier {
	r := s.resumed
	if r == nil {
		return nil
	}

	entries := r.kept
	if includeNew {
		entries = slices.Clone(r.partial.entries)
	}

	unread := entries.without(r.partial.verified)
	if len(unread) == 0 {
		return nil
	}

	keys := &Log{group: s.log.group}
	keys.setKeyGeneration(s.log.keyGeneration + 1)
	return &CopyVerifier{keys: keys, entries: entries, unread: unread}
}

// VerifyMore reads a limited number of further entries. It may run on any goroutine. It skips
// entries that a newer snapshot has deleted.
func (c *CopyVerifier) VerifyMore(v View) error {
	for bytesLeft := verifiedBytesMax; bytesLeft > 0 && !c.IsDone(); {
		run := &c.unread[0]

		var fault error
		err := v.Scan(c.keys.entryKeyAt(run.First), c.keys.entryKeyAt(run.End), false, func(key, value []byte) bool {
			i, err := c.keys.parseEntryIndex(key)
			run.First, fault = i+1, err
			bytesLeft -= len(key) + len(value)
			return fault == nil && bytesLeft > 0
		})
		if err := errors.Join(err, fault); err != nil {
			return err
		}

		if bytesLeft > 0 || run.First == run.End {
			c.unread = c.unread[1:]
		}
	}
	return nil
}

// IsDone reports whether all entries were read.
func (c *CopyVerifier) IsDone() bool { return len(c.unread) == 0 }

// MarkVerified records the result of a verifier that is done.
func (c *PartialCopy) MarkVerified(v *CopyVerifier) { c.verified = v.entries }

// ExpireVerification makes the next verifier read the verified entries again.
func (c *PartialCopy) ExpireVerification() { c.verified = nil }
