package store

import (
	"errors"
	"slices"
	"sort"

	"go.etcd.io/raft/v3"

	"github.com/multiraftd/multiraftd/raftcore"
)

// knownTerms holds the terms of the entries that a Log has appended or read, in ascending order and
// with one run per term. Terms never decrease along a log, so two entries of one term also give the
// term of every entry between them.
type knownTerms []termRun

type termRun struct {
	first, last raftcore.Index
	term        uint64
}

// search returns the position of the first run that does not end before index i.
func (t knownTerms) search(i raftcore.Index) int {
	return sort.Search(len(t), func(n int) bool { return t[n].last >= i })
}

func (t knownTerms) runAt(i raftcore.Index) (termRun, bool) {
	if n := t.search(i); n < len(t) && t[n].first <= i {
		return t[n], true
	}
	return termRun{}, false
}

func (t *knownTerms) record(i raftcore.Index, term uint64) {
	runs := *t
	switch n := runs.search(i); {
	case n < len(runs) && runs[n].term == term:
		runs[n].first = min(runs[n].first, i)
	case n > 0 && runs[n-1].term == term:
		runs[n-1].last = i
	default:
		*t = slices.Insert(runs, n, termRun{i, i, term})
	}
}

// dropFrom removes the entries from index i onward.
func (t *knownTerms) dropFrom(i raftcore.Index) {
	n := t.search(i)
	if n < len(*t) && (*t)[n].first < i {
		(*t)[n].last = i - 1
		n++
	}
	*t = (*t)[:n]
}

// dropRunsBefore removes the runs that end before index i.
func (t *knownTerms) dropRunsBefore(i raftcore.Index) { *t = slices.Delete(*t, 0, t.search(i)) }

// Term implements raft.Storage.
func (l *Log) Term(i uint64) (uint64, error) {
	at := raftcore.Index(i)
	switch {
	case at < l.appliedState.LastTruncated.Index:
		return 0, raft.ErrCompacted
	case at > l.lastIndex:
		return 0, raft.ErrUnavailable
	case at == l.appliedState.LastTruncated.Index:
		return l.appliedState.LastTruncated.Term, nil
	}

	for {
		if run, ok := l.terms.runAt(at); ok {
			return run.term, nil
		}
		if !l.lookAheadForTerms(at) {
			return l.readTerm(at)
		}
	}
}

// lookAheadForTerms halves the range of unknown terms if index i is at one of its ends, and reports
// whether it did. Raft looks for a conflict one index at a time. This makes the number of reads for such
// a walk logarithmic.
func (l *Log) lookAheadForTerms(i raftcore.Index) bool {
	first := l.appliedState.LastTruncated.Index + 1
	last := l.lastIndex
	isNextToRun := false

	n := l.terms.search(i)
	if n > 0 {
		first = max(first, l.terms[n-1].last+1)
		isNextToRun = l.terms[n-1].last == i-1
	}
	if n < len(l.terms) {
		last = l.terms[n].first - 1
		isNextToRun = isNextToRun || last == i
	}

	middle := first + (last-first)/2
	if !isNextToRun || middle == i {
		return false
	}

	_, err := l.readTerm(middle) // the caller does not depend on this entry
	return err == nil
}

func (l *Log) readTerm(i raftcore.Index) (term uint64, err error) {
	err = l.withView(func(v View) error {
		return l.EntryRange(i, i+1).scan(v, func(value []byte) (more bool, err error) {
			_, term, _, err = parseStoredEntry(value)
			return false, err
		})
	})
	if i == l.appliedState.AppliedIndex && errors.Is(err, ErrDamaged) && !errors.Is(err, ErrEntryMissing) {
		// The last applied entry is corrupt, but the applied state holds a second copy of its term.
		// Use that copy, so that the corruption does not prevent an idle replica from opening.
		term = l.appliedState.AppliedTerm
		err = nil
	}

	if err == nil {
		l.terms.record(i, term)
	}
	return term, err
}
