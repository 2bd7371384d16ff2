package share

import (
	"errors"
	"testing"
)

// startByTime begins a new epoch whose start offset is still unknown, and sends a request.
func startByTime(t *testing.T) (f *fixture, result *error) {
	f = newFixture(t, 10)
	f.delaysSearch = true
	f.sub.Epoch++
	f.sub.StartOffset = -1
	f.want(f.reserve(1, 1).IsStarting, true)

	reply, result := newReply()
	f.serve(&Describe{Reply: func(_ Description, err error) { reply(err) }})
	f.want(*result, errNoReply)
	return f, result
}

func TestStartWaitsForOffsetSearch(t *testing.T) {
	f, result := startByTime(t)
	f.finishSearch(4, nil)
	f.commit()

	f.want(*result, nil)
	f.want(f.describe().Start, 4)
}

func TestStartReportsFailedSearch(t *testing.T) {
	f, result := startByTime(t)
	errRead := errors.New("injected read error")
	f.finishSearch(0, errRead)
	f.want(*result, errRead)
}

func TestCloseFailsRequestsBehindSearch(t *testing.T) {
	f, result := startByTime(t)
	errClosed := errors.New("leadership lost")
	f.leader.Close(errClosed)
	f.want(*result, errClosed)
}

func TestDropCancelsOffsetSearch(t *testing.T) {
	f, result := startByTime(t)
	f.leader.Drop(f.sub.ID)
	f.commit()
	f.want(*result, ErrDropped)

	f.finishSearch(4, nil)
	f.want(f.leader.HasPendingWork(), false)
}
