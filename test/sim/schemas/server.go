package schemas

import (
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/registry"
)

const (
	pauseMax     = 200 * time.Millisecond
	longPauseMax = 6 * time.Second // long enough to miss a tombstone
	// Racing clients move on to a new subject after this many registrations.
	registrationsPerSubject = 2
)

// server is one lifetime of a node's registry. Its appends can still arrive after it has exited.
type server struct {
	*Workload
	state     *registry.State
	hasExited bool
}

func (s *server) after(d time.Duration, f func()) {
	s.After(d, func() {
		if !s.hasExited {
			f()
		}
	})
}

func (s *server) startNextRequest() {
	pause := pauseMax
	if s.shouldInjectFault() {
		pause = longPauseMax
	}

	s.after(s.randomDuration(pause), func() {
		temporary := fmt.Sprint("temporary-", s.rnd.IntN(2))
		switch percent := s.rnd.IntN(100); {
		case percent < 20 && len(s.keptIDs) > 0:
			s.lookUp(max(0, len(s.keptIDs)-1-s.rnd.IntN(3)), false)
		case percent < 45:
			s.register(fmt.Sprint("kept-", len(s.keptIDs)/registrationsPerSubject), true)
		case percent < 70:
			s.register(temporary, false)
		default:
			s.delete(temporary, s.rnd.IntN(3), false)
		}
	})
}

// lookUp requests the schema of keptIDs[i].
func (s *server) lookUp(i int, isCurrent bool) {
	v, err := s.state.Schema(s.keptIDs[i], "", isCurrent)
	switch {
	case errors.Is(err, registry.ErrMayBeStale):
		s.CountEvent(StaleLookup)
		s.readToEnd(func() { s.lookUp(i, true) })
		return
	case err == nil:
		s.checkMeaning(v.ID, v.Text)
	case i < s.keptBeforeRecovery:
		s.CountEvent(RecoveryLostSchema)
	default:
		s.Failf("a registered schema is not found", "at offset %d: %v", s.state.NextOffset, err)
	}

	s.startNextRequest()
}

func (s *server) register(subject string, isKept bool) {
	text := fmt.Sprintf("%c%d", 'a'+s.rnd.IntN(2), s.rnd.IntN(50))
	wasAccepted := false

	var v *registry.Version
	s.write(func() (c registry.Change, err error) {
		v, c, err = s.state.Register(subject, registry.Request{Text: text}, s.writer, parse)
		s.countIf(wasAccepted && registry.CodeOf(err) == registry.Incompatible, RaceLost)
		wasAccepted = err == nil
		return c, err
	}, func() {
		s.Logf("schema %s is version %d of %s, with ID %d", text, v.Number, subject, v.ID)
		s.CountEvent(Registered)
		s.Registrations++

		if isKept {
			s.checkFamily(subject, text)
			s.keptIDs = append(s.keptIDs, v.ID)
		}
		s.checkMeaning(v.ID, text)
		s.startNextRequest()
	})
}

// delete deletes a version, or with the number 0 the subject. Most soft deletions become permanent.
func (s *server) delete(subject string, number int, isPermanent bool) {
	s.write(func() (c registry.Change, err error) {
		if number == 0 {
			_, c, err = s.state.DeleteSubject(subject, isPermanent)
		} else {
			_, c, err = s.state.DeleteVersion(subject, number, isPermanent)
		}
		return c, err
	}, func() {
		if isPermanent || s.rnd.IntN(4) == 0 {
			s.startNextRequest()
			return
		}
		s.delete(subject, number, true)
	})
}

// write reads, decides and appends until the request succeeds or is rejected.
func (s *server) write(decide func() (registry.Change, error), onSuccess func()) {
	s.readToEnd(func() { s.decideAndAppend(decide, onSuccess) })
}

func (s *server) decideAndAppend(decide func() (registry.Change, error), onSuccess func()) {
	retry := func() { s.write(decide, onSuccess) }
	change, err := decide()
	switch {
	case registry.IsNotFound(err) || registry.CodeOf(err) == registry.Incompatible:
		s.startNextRequest()
	case err != nil:
		s.Failf("a valid request is rejected", "%v", err)
	case change.IsEmpty():
		onSuccess()
	case change.IsReservation():
		s.append(change, func(a registry.Append) {
			s.state = s.state.AfterReservation(a)
			s.decideAndAppend(decide, onSuccess)
		}, retry)
	default:
		s.append(change, func(registry.Append) { onSuccess() }, retry)
	}
}
