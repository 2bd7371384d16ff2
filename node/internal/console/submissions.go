package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"sync"
)

const (
	// formIDField is the hidden field that identifies one displayed form.
	formIDField = "form_id"
	// submissionBytesMax bounds the remembered results. The oldest ones are dropped first.
	submissionBytesMax = 4 << 20
	// submissionOverheadBytes estimates the memory of a result without its texts.
	submissionOverheadBytes = 400
)

// submissionID is the hash of a form's ID, URL and input. A form that was edited after a
// submission therefore counts as a new one.
type submissionID [sha256.Size]byte

// submissionIDOf returns a random ID for a request without a form ID, such as one from a script.
func submissionIDOf(r *http.Request) submissionID {
	if r.PostForm.Get(formIDField) == "" {
		return sha256.Sum256([]byte(rand.Text()))
	}
	return sha256.Sum256(fmt.Append(nil, r.URL.RequestURI(), "\n", r.PostForm.Encode()))
}

// submission is the execution of one form. nextURL and err are valid once done is closed.
type submission struct {
	user    string
	done    chan struct{}
	nextURL string
	err     *submissionError
}

// submissionError is what a page shows of an error. The error itself could hold any amount of memory.
type submissionError struct {
	message    string
	httpStatus int
}

func (e *submissionError) Error() string { return e.message }

func (s *submission) sizeBytes() int {
	size := submissionOverheadBytes + len(s.user) + len(s.nextURL)
	if s.err != nil {
		size += len(s.err.message)
	}
	return size
}

func (s *submission) awaitResult(ctx context.Context) (nextURL string, err error) {
	select {
	case <-s.done:
	case <-ctx.Done():
		return "", ctx.Err()
	}

	if s.err != nil {
		return "", s.err
	}
	return s.nextURL, nil
}

// submissionLog makes a form that is submitted twice act once. Its zero value is ready for use, and
// its methods are safe for concurrent use.
type submissionLog struct {
	mu        sync.Mutex
	byID      map[submissionID]*submission
	finished  []submissionID // oldest first
	sizeBytes int            // of the finished submissions
}

// executeOnce calls execute, unless the submission is running or has finished. It then returns the
// first result. A refusal is not remembered, because its cause can go away.
func (l *submissionLog) executeOnce(
	ctx context.Context, id submissionID, user string, execute func() (string, error),
) (nextURL string, isRepeated bool, err error) {
	s, isRepeated := l.begin(id, user)
	if s.user != user {
		return "", false, usageError("nothing was changed: another user has already submitted this form")
	}

	if !isRepeated {
		l.run(id, s, execute)
	}
	nextURL, err = s.awaitResult(ctx)
	return nextURL, isRepeated, err
}

func (l *submissionLog) begin(id submissionID, user string) (s *submission, isRepeated bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if s := l.byID[id]; s != nil {
		return s, true
	}
	if l.byID == nil {
		l.byID = map[submissionID]*submission{}
	}

	l.byID[id] = &submission{user: user, done: make(chan struct{})}
	return l.byID[id], false
}

func (l *submissionLog) run(id submissionID, s *submission, execute func() (string, error)) {
	// This error remains if execute panics.
	s.err = &submissionError{"the action failed with an internal error", http.StatusInternalServerError}
	defer l.finish(id, s)

	nextURL, err := execute()
	if err != nil {
		s.err = &submissionError{errorMessage(err), httpStatusOf(err)}
		return
	}
	s.nextURL, s.err = nextURL, nil
}

func (l *submissionLog) finish(id submissionID, s *submission) {
	l.mu.Lock()
	defer l.mu.Unlock()

	close(s.done)
	if s.err != nil && s.err.httpStatus < http.StatusInternalServerError {
		delete(l.byID, id)
		return
	}

	l.finished = append(l.finished, id)
	l.sizeBytes += s.sizeBytes()
	for l.sizeBytes > submissionBytesMax {
		l.sizeBytes -= l.byID[l.finished[0]].sizeBytes()
		delete(l.byID, l.finished[0])
		l.finished = l.finished[1:]
	}
}

// loginURLAfter returns the result of a submission that has ended its own session, such as a
// password change, and otherwise "". A repetition of that submission cannot be authenticated.
func (l *submissionLog) loginURLAfter(ctx context.Context, id submissionID) string {
	l.mu.Lock()
	s := l.byID[id]
	l.mu.Unlock()

	if s == nil {
		return ""
	}
	if nextURL, err := s.awaitResult(ctx); err == nil && strings.HasPrefix(nextURL, logInPath+"?") {
		return nextURL
	}
	return ""
}
